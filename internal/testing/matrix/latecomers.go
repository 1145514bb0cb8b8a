package matrix

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/message"
)

// latecomers are objects that were created after a snapshot, so its restore must remove them. The workloads do not cover that:
// they create their registers at the start, and a restore ends their scenarios.
type latecomers struct {
	register uint64             // 0 if there is none
	block    message.Allocation // zero if there is none
}

// latecomerSize is a size that the workloads do not use, so they rarely take the block's address.
const latecomerSize = 40 << 10

// createLatecomers is called before a restore, whose end expectUndone must follow.
func (r *run) createLatecomers() (late latecomers) {
	format := r.directory().Format()
	if format >= message.SerialsFormat {
		late.block = r.allocateUnlessFull(latecomerSize)
	}
	if format >= registers.FirstErasingFormat { // in an earlier format, the restore would be refused
		late.register = ownRegisters + 1 + r.dice.Uint64N(1<<32)
		r.writeRegister(late.register, "newer than the snapshot")
	}
	return late
}

// expectUndone checks that a restore has removed the latecomers.
func (r *run) expectUndone(late latecomers) {
	if late.register != 0 {
		r.expectUnwritten(late.register)
	}
	if late.block.Address != 0 {
		r.expectStaleHandle(late.block)
	}
}

// expectUnwritten records a finding if a register has a value.
func (r *run) expectUnwritten(register uint64) {
	r.await("read a register", func(ctx context.Context) error {
		x, err := r.admin.ReadRegister(ctx, register)
		if err == nil {
			r.fail(history.Restoring, "register %d was first written after the snapshot, but has the value %q after its restore",
				register, x.Value)
		}
		if message.CodeOf(err) == message.NotWritten {
			return nil
		}
		return err
	})
}

// expectStaleHandle checks that the handle of an allocation that a restore has removed reaches no other one. It first allocates
// blocks like it, until one has its address. A restored company hands out the same addresses again, so that takes only a few.
func (r *run) expectStaleHandle(removed message.Allocation) {
	for range 2 * len(r.directory().Companies) {
		a := r.allocateUnlessFull(removed.Size)
		if a.Address == 0 {
			break
		}
		defer r.freeIfAllocated(a)
		if a.Address <= removed.Address && removed.Address < a.Address+message.Addr(a.Size) {
			break
		}
	}

	choice := r.dice.Int()
	r.await("use a stale handle", func(ctx context.Context) error {
		reached, err := workload.UseStaleHandle(ctx, r.admin.Heap, removed, choice)
		if reached {
			r.fail(history.Restoring, "a handle reached %s after a restore had removed its allocation", removed.Address)
		}
		return err
	})
}

// allocateUnlessFull returns a new allocation, or zero if the heap has no space for it.
func (r *run) allocateUnlessFull(size uint64) (a message.Allocation) {
	r.await("allocate", func(ctx context.Context) (err error) {
		a, err = r.admin.Malloc(ctx, size)
		if message.CodeOf(err) == message.OutOfMemory {
			return nil
		}
		return err
	})
	return a
}

// freeIfAllocated frees an allocation by its handle, so an attempt cannot free the block that follows an earlier one's success.
func (r *run) freeIfAllocated(a message.Allocation) {
	r.await("free "+a.Address.String(), func(ctx context.Context) error {
		ctx, err := client.WithHandles(ctx, a.Handle)
		if err != nil {
			return err
		}
		if err := r.admin.Free(ctx, a.Address); message.CodeOf(err) != message.AlreadyFree {
			return err
		}
		return nil
	})
}
