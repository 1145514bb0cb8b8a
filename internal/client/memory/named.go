package memory

import (
	"cmp"
	"context"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// checkName refuses a name that an allocation cannot get. Its lookup reports a taken name even in a full heap. A keyed request must
// skip that: the name may be that of its first attempt.
func (mc *Client) checkName(ctx context.Context, name string) error {
	if err := message.CheckName(name); err != nil || mc.Repeatable() {
		return err
	}

	a, err := mc.Names.Named(ctx, name)
	switch message.CodeOf(err) {
	case message.Done:
		return NameTaken(name, a)
	case message.NotAllocated:
		return nil
	}
	return err
}

// NameTaken returns the error for an allocation whose name already refers to a.
func NameTaken(name string, a message.Addr) error {
	return message.Errorf(message.Taken, "name %s already refers to %s; choose another name, or run `name rm %[1]s` first", name, a)
}

// nameRefusal is the directory's refusal of a name. Trying another company would not help, even if the code is OutOfMemory.
type nameRefusal struct{ error }

func (r nameRefusal) Unwrap() error { return r.error }

func isNameRefusal(err error) bool {
	_, ok := err.(nameRefusal)
	return ok
}

// setName adds the name, if there is one, to a MALLOC or COMMIT.
func (o Options) setName(m *message.Message, d *message.Directory) {
	if o.Name != "" {
		m.Data = []byte(o.Name)
		m.Epoch = d.Epoch // the version of the directory that the client knows
	}
}

// MallocIn allocates a named block in a given company. It does not try another one, even if that company is full or unavailable.
func (mc *Client) MallocIn(ctx context.Context, c message.CompanyID, size uint64, name string) (message.Allocation, error) {
	if err := cmp.Or(scope.Refuse(ctx), message.CheckName(name)); err != nil {
		return message.Allocation{}, err
	}
	return mc.mallocAt(ctx, c, size, Options{Name: name})
}

// MakeBlock implements client.Heap.MakeBlock.
func (mc *Client) MakeBlock(ctx context.Context, size uint64, o Options) (x message.Allocation, created bool, err error) {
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
		round := mc.Subkey("make block") // under an idempotency key, each round has its own client ID
		a, err := round.Names.Named(ctx, o.Name)
		switch {
		case err != nil && message.CodeOf(err) != message.NotAllocated:
			return message.Allocation{}, false, err
		case refusal != nil && a == previous: // the name is unchanged, so no other client has caused the refusal
			return message.Allocation{}, false, refusal
		case err == nil: // the name is in use
			x, err = round.existingBlock(ctx, a, size, o)
		default: // the name is free
			x, err = round.Malloc(ctx, size, o)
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
func (mc *Client) existingBlock(ctx context.Context, a message.Addr, size uint64, o Options) (message.Allocation, error) {
	x, err := mc.PinAllocation(ctx, a)
	switch {
	case err != nil:
	case x.Address != a || x.Size != size:
		err = message.Errorf(message.Taken, "block %s already exists with %d bytes, not %d; use that size, or run `f %[1]s` first", o.Name, x.Size, size)
	case o.Acks != message.AcksDefault && x.Acks != o.Acks:
		err = message.Errorf(message.Taken, "block %s already exists, but not with acks %s; omit that option, or run `f %[1]s` first", o.Name, o.Acks)
	}
	return x, err
}
