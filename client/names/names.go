package names

import (
	"context"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// Backend is what names need from the client.
type Backend interface {
	idempotency.Caller
	// Snapshot returns the snapshot that ctx carries, or nil.
	Snapshot(ctx context.Context) *past.Heap
	// Repeatable reports whether another process may send the same request numbers, as under an idempotency key.
	Repeatable() bool
	// ParentNames returns the NameClient of the Heap that this one was derived from, or the zero value.
	ParentNames() NameClient

	// These are the methods of client.Heap.
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
}

// NameClient holds the name methods of client.Heap.
type NameClient struct {
	b     Backend
	hints *hints
}

// New returns a NameClient that sends through b.
func New(b Backend) NameClient {
	if parent := b.ParentNames(); parent.hints != nil { // a derived client shares its parent's hints
		return NameClient{b, parent.hints}
	}
	return NameClient{b, new(hints)}
}

// Name names the allocation that starts at a. The cluster keeps the name until the allocation is freed. Taken means that the
// name is in use or the allocation has another name. Unsupported means that the cluster's format has no names and needs an upgrade.
func (nc NameClient) Name(ctx context.Context, name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	if named, ok := byname.From(ctx).Checkable(a); ok { // this command got a by looking up another name
		return rename(named, name, a) // answers without a request
	}

	// In a format with tags, the company checks the address when it issues the tag. Without them, the client has to.
	hasTags := directory.HasTags(nc.b.Directory())
	if !hasTags {
		hasTags = directory.HasTags(rpc.CurrentDirectory(ctx, nc.b)) // the cluster may have been upgraded
	}
	if !hasTags {
		x, err := nc.b.Lookup(ctx, a)
		if err != nil {
			return err
		}
		if x.Address != a {
			return errNotStart(a, x.Address)
		}
	}
	const remove = false
	return Set(ctx, nc, message.Name{Name: name, Address: a}, remove)
}

// rename answers a request to name an address that was found by looking up a name. The allocation already had a name at that lookup,
// so the answer is known. Sending the request could only name another allocation that has reused the address since.
func rename(named message.Reference, name string, a message.Addr) error {
	switch {
	case a != named.Address:
		return errNotStart(a, named.Address)
	case name != named.Name:
		return message.Errorf(message.Taken, "%s already has the name %s; run `name rm %[2]s` first", a, named.Name)
	}
	return nil
}

func errNotStart(a, start message.Addr) error {
	return message.Errorf(message.InvalidArgument, "%s is inside the allocation at %s; only a whole allocation can have a name", a, start)
}

// Unname removes a name, but not its allocation. NotAllocated means that nothing has this name.
func (nc NameClient) Unname(ctx context.Context, name string) error {
	const remove = true
	return Set(ctx, nc, message.Name{Name: name}, remove)
}

// Set adds a name to the directory. A cluster of format 5 does not check that the allocation exists. With remove, Set removes
// the name instead, provided that it refers to n.Address or n.Address is 0.
func Set(ctx context.Context, nc NameClient, n message.Name, remove bool) error {
	m := message.New(message.NAME)
	m.Data = message.JSON(n)
	m.Size = message.KnowsIndex // unlike older clients, this one does not expect Directory.Names to list all names
	if remove {
		m.Value = message.NameRemove
		byname.From(ctx).ForgetName(n.Name)
	}
	if err := nc.b.Commit(ctx, m); err != nil {
		return err
	}

	// In format 5, a company's leader has to remove the name when the allocation is freed, so it must know of the name. A FREE
	// carries the epoch of the client's directory, which tells the leader to catch up. Refresh the cached directory for that.
	if !directory.HasTags(nc.b.Directory()) {
		rpc.CurrentDirectory(ctx, idempotency.Unkeyed(nc.b))
	}
	return nil
}

// Refusal wraps the directory's refusal of a name. Trying another company would not help, even if the code is OutOfMemory.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }

// Unwrap returns the refusal, so that message.CodeOf finds its code.
func (r Refusal) Unwrap() error { return r.Err }

// Finish completes the naming of a new allocation, given the reply that created it. The reply has a tag if the company has
// already registered the name. An empty name needs nothing.
func Finish(
	ctx context.Context, nc NameClient, x message.Allocation, name string, answer *message.Message,
) (message.Allocation, error) {
	if name == "" || answer.AllocReply().Tag != 0 {
		return x, nil
	}
	x, err := nc.nameAfterwards(ctx, x, name)
	if err != nil {
		err = Refusal{err}
	}
	return x, err
}
