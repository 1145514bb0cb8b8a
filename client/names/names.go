package names

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// NameClient holds the name methods of client.Heap.
type NameClient struct {
	rpc   *rpc.Client
	hints *hints
}

// New returns a NameClient that sends through cl.
func New(cl *rpc.Client) NameClient { return NameClient{cl, new(hints)} }

// Derive returns a NameClient that sends through cl, and shares the hints of nc.
func Derive(nc NameClient, cl *rpc.Client) NameClient { return NameClient{cl, nc.hints} }

// Name names the allocation that starts at a. The cluster keeps the name until the allocation is freed. Taken means that the
// name is in use or the allocation has another name.
func (nc NameClient) Name(ctx context.Context, name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	if named, _ := byname.From(ctx).At(a); named.Tag != 0 { // this command got a by looking up another name
		return rename(named, name, a) // answers without a request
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

// Set adds a name to the directory. With remove, Set removes the name instead, provided that it refers to n.Address or
// n.Address is 0.
func Set(ctx context.Context, nc NameClient, n message.Name, remove bool) error {
	m := message.New(message.NAME)
	m.Data = message.JSON(n)
	m.Size = message.KnowsIndex // declares that this client does not expect Directory.Names to list all names
	if remove {
		m.Value = message.NameRemove
		byname.From(ctx).ForgetName(n.Name)
	} else if handle, _ := byname.From(ctx).At(n.Address); handle.Serial != 0 {
		m.NameChecks = []message.NameCheck{handle.NameCheck}
	}
	return nc.rpc.ChangeDirectory(ctx, m)
}
