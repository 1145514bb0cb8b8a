package client

import (
	"cmp"
	"context"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/scope"
	"dmalloc/client/names"
	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// MallocNamed is Malloc for an allocation with a name. The allocation and its name come into existence together, or not at all.
// Taken means that another allocation has the name.
func (h *Heap) MallocNamed(ctx context.Context, size uint64, name string) (message.Allocation, error) {
	if err := message.CheckName(name); err != nil { // to MallocWith, the empty name means none
		return message.Allocation{}, err
	}
	return h.MallocWith(ctx, size, MallocOptions{Name: name})
}

// MakeBlock allocates a block with the name o.Name unless one exists, and reports whether it has created it. Concurrent callers get
// the same block, and an existing one keeps its contents. Taken means that it has another size, or lacks the Acks that o specifies.
// Like MakeTable, it cannot be part of a transaction.
func (h *Heap) MakeBlock(ctx context.Context, size uint64, o MallocOptions) (x message.Allocation, created bool, err error) {
	if err := cmp.Or(scope.Refuse(ctx), message.CheckName(o.Name)); err != nil {
		return x, false, err
	}

	// Each round looks up the name. If the name is in use, the round checks the existing block. If it is free, the lookup returns
	// the address 0, and the round allocates a new block.
	//
	// Other clients may create or free the block between these two steps, so a refusal of the second step is not returned at
	// once. The next round's lookup decides. If it finds another address, some client has interfered, and the round goes on with
	// that address. If it finds the same one, the refusal is final.
	//
	// For example, the check of the block at address A fails because that has another size. If the next lookup finds A again,
	// MakeBlock returns that error. If it finds the name free, MakeBlock allocates a block.
	var previous message.Addr // the result of the last round's lookup
	var refusal error         // why that round failed; nil if there is no refusal to confirm
	for {
		round := idempotency.Subkey(caller{h}, "make block").h // under an idempotency key, each round has its own client ID
		a, err := round.Named(ctx, o.Name)
		switch {
		case err != nil && message.CodeOf(err) != message.NotAllocated:
			return message.Allocation{}, false, err
		case refusal != nil && a == previous: // the name is unchanged, so no other client has caused the refusal
			return message.Allocation{}, false, refusal
		case err == nil: // the name is in use
			x, err = existingBlock(ctx, round, a, size, o)
		default: // the name is free
			x, err = round.MallocWith(ctx, size, o)
		}

		code := message.CodeOf(err)
		if err == nil || !idempotency.IsCertain(err) { // success, or an unknown outcome
			created = err == nil && a == 0
			return x, created, err
		}

		// The round was refused. Look the name up again, because another client may have interfered.
		previous = a
		refusal = err
		// Two refusals prove by themselves that another client has interfered. They never become final, even if the next lookup
		// returns the same address, which may have been freed and used again:
		//
		//   - The name was in use, but its block is gone. A name ends with its allocation, so the block was freed just now.
		//   - The name was free, but the allocation found it taken.
		freed := code == message.NotAllocated || code == message.AlreadyFree
		createdByOther := a == 0 && code == message.Taken
		if freed || createdByOther {
			refusal = nil
		}
	}
}

// existingBlock returns the allocation at a if it is what MakeBlock was asked for.
func existingBlock(ctx context.Context, h *Heap, a message.Addr, size uint64, o MallocOptions) (message.Allocation, error) {
	x, err := ForNodes{h}.PinAllocation(ctx, a) // Lookup, with the same result in every repetition of a keyed request
	switch {
	case err != nil:
	case x.Address != a || x.Size != size:
		err = message.Errorf(message.Taken, "block %s already exists with %d bytes, not %d; use that size, or run `f %[1]s` first", o.Name, x.Size, size)
	case o.Acks != message.AcksDefault && x.Acks != o.Acks:
		err = message.Errorf(message.Taken, "block %s already exists, but not with acks %s; omit that option, or run `f %[1]s` first", o.Name, o.Acks)
	}
	return x, err
}

// WithRestoreFence returns a context for one operation that looks up names and then uses their addresses. It keeps the operation from
// reaching another allocation at those addresses:
//
//   - If a named allocation is freed or loses its name in between, every read, change and transaction on its bytes fails with
//     NotAllocated.
//   - If the heap is restored in between, the requests fail with Unavailable.
//
// A request that fails in this way changes nothing.
func WithRestoreFence(ctx context.Context) context.Context { return byname.Begin(ctx) }

// allocateNamed is allocateWith for an allocation with a name.
func allocateNamed(ctx context.Context, h *Heap, size uint64, o MallocOptions) (message.Allocation, error) {
	if err := message.CheckName(o.Name); err != nil {
		return message.Allocation{}, err
	}

	// The lookup reports a taken name even in a full heap. A keyed request must skip it: the name may be that of its first attempt.
	if !h.seqs.Keyed {
		a, err := h.Named(ctx, o.Name)
		switch message.CodeOf(err) {
		case message.Done:
			return message.Allocation{}, message.Errorf(message.Taken,
				"name %s already refers to %s; choose another name, or run `name rm %s` first", o.Name, a, o.Name)
		case message.NotAllocated: // the name is free
		default:
			return message.Allocation{}, err
		}
	}

	x, err := h.allocateWith(ctx, size, o)
	if refusal, ok := err.(names.Refusal); ok { // the wrapper only tells allocateWith not to try another company
		err = refusal.Err
	}
	return x, err
}

// setName adds the name, if there is one, to a MALLOC or COMMIT.
func (o MallocOptions) setName(m *message.Message, d *message.Directory) {
	if o.Name != "" {
		m.Data = []byte(o.Name)
		m.Epoch = d.Epoch // the version of the directory that the client knows
	}
}

// SetName adds a name to the directory. If remove is set, SetName removes the name instead, provided that it has the given
// address or that address is 0.
func (f ForNodes) SetName(ctx context.Context, n message.Name, remove bool) error {
	return names.Set(ctx, f.h.NameClient, n, remove)
}

// EndedNames returns those of the names in d whose allocations no longer exist. See [names.Ended].
func (f ForNodes) EndedNames(ctx context.Context, d *message.Directory, all []message.Name) (ended []message.Name, err error) {
	return names.Ended(ctx, f.h.NameClient, d, all)
}

// The methods of caller below implement names.Backend, which documents them.

func (c caller) Snapshot(ctx context.Context) *Past { return snapshotOf(ctx) }

func (c caller) ParentNames() (parent names.NameClient) {
	if c.h.parent != nil {
		parent = c.h.parent.NameClient
	}
	return parent
}

func (c caller) NamesOf(ctx context.Context, addresses []message.Addr) (map[message.Addr]string, error) {
	return c.h.NamesOf(ctx, addresses)
}

func (c caller) Catalog(ctx context.Context) (*message.Directory, error) { return c.h.catalog(ctx) }
