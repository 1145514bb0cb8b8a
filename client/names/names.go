package names

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Backend is what names need from the client.
type Backend interface {
	idempotency.Caller
	// Catalog returns a directory with the names of the snapshot in ctx or, if there is none, the current names.
	Catalog(ctx context.Context) (*message.Directory, error)
	// Repeatable reports whether another process may send the same request numbers, as under an idempotency key.
	Repeatable() bool

	// These are the methods of client.Heap.
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
}

// NameClient holds the name methods of client.Heap.
type NameClient struct{ b Backend }

// New returns a NameClient that sends through b.
func New(b Backend) NameClient { return NameClient{b} }

// Name names the allocation that starts at a. The cluster keeps the name until the allocation is freed. Taken means that the
// name is in use or the allocation has another name. Unsupported means that the cluster's format has no names and needs an upgrade.
func (nc NameClient) Name(ctx context.Context, name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	if !directory.HasTags(nc.b.Directory()) && !directory.HasTags(rpc.CurrentDirectory(ctx, nc.b)) { // otherwise the company checks this when it issues the tag
		x, err := nc.b.Lookup(ctx, a)
		if err != nil {
			return err
		}
		if x.Address != a {
			return message.Errorf(message.InvalidArgument, "%s is inside the allocation at %s; only a whole allocation can have a name", a, x.Address)
		}
	}
	return Set(ctx, nc, message.Name{Name: name, Address: a}, false)
}

// Unname removes a name, but not its allocation. NotAllocated means that nothing has this name.
func (nc NameClient) Unname(ctx context.Context, name string) error {
	return Set(ctx, nc, message.Name{Name: name}, true)
}

// Set adds a name to the directory. A cluster of format 5 does not check that the allocation exists. With remove, Set removes
// the name instead, provided that it refers to n.Address or n.Address is 0.
func Set(ctx context.Context, nc NameClient, n message.Name, remove bool) error {
	m := message.New(message.NAME)
	m.Data = message.JSON(n)
	if remove {
		m.Value = message.NameRemove
	}
	if err := nc.b.Commit(ctx, m); err != nil {
		return err
	}
	nc.refreshNames(ctx)
	return nil
}

// refreshNames updates the cached directory after a name has changed. A FREE carries the cached epoch, and so tells the
// company's leader of the name.
func (nc NameClient) refreshNames(ctx context.Context) {
	rpc.CurrentDirectory(ctx, idempotency.Unkeyed(nc.b))
}

// Named returns the address of the allocation with a name. The lookup is linearizable, because an outdated address could
// belong to another allocation. NotAllocated means that nothing has this name. Under an idempotency key, retries get the first
// result, or TooOld if the allocation's company has been restored or recovered since.
func (nc NameClient) Named(ctx context.Context, name string) (message.Addr, error) {
	return idempotency.PinLookup(ctx, nc.b, "name "+name, func() (message.Addr, *message.Company, error) {
		found, d, err := nc.liveNames(ctx, func(n message.Name) bool { return n.Name == name }, false)
		if err != nil {
			return 0, nil, fmt.Errorf("look up the name %s: %w", message.Quote(name), err)
		}
		if len(found) == 0 {
			return 0, nil, message.Errorf(message.NotAllocated, "name %s does not exist; run `name ls` to list the names", message.Quote(name))
		}
		return found[0].Address, rpc.CompanyIn(d, found[0].Address), nil
	})
}

// Names lists the names in alphabetical order. For a company that does not answer, it lists the names that the directory has.
func (nc NameClient) Names(ctx context.Context) ([]message.Name, error) {
	names, _, err := nc.liveNames(ctx, func(message.Name) bool { return true }, true)
	return names, err
}

// listTimeout is how long Names waits for a company.
const listTimeout = 2 * time.Second

// liveNames returns the selected names whose allocations exist, and the directory that has them. If lenient, it also returns
// those that it cannot check.
func (nc NameClient) liveNames(ctx context.Context, selected func(message.Name) bool, lenient bool) ([]message.Name, *message.Directory, error) {
	for {
		d, err := nc.b.Catalog(ctx)
		if err != nil {
			return nil, nil, err
		}
		names := slices.DeleteFunc(append([]message.Name{}, d.Names...), func(n message.Name) bool { return !selected(n) })
		check, cancel := ctx, func() {}
		if lenient {
			check, cancel = context.WithTimeout(ctx, listTimeout)
		}
		ended, err := Ended(scope.Without(check), nc, d, names)
		cancel()
		if message.CodeOf(err) == message.Stale && wait.Sleep(ctx, maxPollInterval) {
			continue
		}
		if err != nil && !lenient {
			return nil, nil, err
		}
		names = namesExcept(names, ended)
		for i := range names {
			names[i].Tag = 0
		}
		return names, d, nil
	}
}

// Refusal wraps the directory's refusal of a name. Trying another company would not help, even if the code is OutOfMemory.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }

// Unwrap returns the refusal, so that message.CodeOf finds its code.
func (r Refusal) Unwrap() error { return r.Err }

// Finish completes the naming of a new allocation, given the reply that created it. The reply has a tag if the company has
// already registered the name. An empty name needs nothing.
func Finish(ctx context.Context, nc NameClient, x message.Allocation, name string, answer *message.Message) (message.Allocation, error) {
	switch {
	case name == "":
	case answer.Token != 0:
		nc.refreshNames(ctx)
	default:
		x, err := nc.nameAfterwards(ctx, x, name)
		if err != nil {
			err = Refusal{err}
		}
		return x, err
	}
	return x, nil
}
