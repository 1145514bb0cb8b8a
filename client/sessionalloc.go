package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has the allocations of a Session. They are reservations (reservations.go) until it commits, with two exceptions:
//
//   - Only an allocated block can have a name. So Commit first allocates and names such blocks, and frees them if it then fails.
//   - Before message.RenewableFormat, a leader may ignore renewals. Malloc then allocates at once.

// newBlock is a block that a session has reserved or allocated.
type newBlock struct {
	message.Allocation
	reservation message.Txn // zero if Malloc has allocated it at once
	name        string      // the name that Commit must give it; "" if there is none
	allocated   bool        // it is no longer a reservation, so it must be freed unless the session commits
	freed       bool        // the session has freed it again, so the commit omits it
}

// onlyItself returns a context in which the block's address reaches no other allocation.
func (b *newBlock) onlyItself(ctx context.Context) context.Context {
	ctx, _ = WithHandles(ctx, b.Handle) // only several handles can conflict
	return ctx
}

// Malloc allocates size bytes in one company when the transaction commits. Until then they are reserved, and other clients see
// neither the allocation nor its name. If the program dies, or cannot reach the company for 30 seconds, the reservation lapses.
func (s *Session) Malloc(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	if _, err := s.Tx(ctx); err != nil {
		return message.Allocation{}, err
	}
	return s.malloc(scope.Without(ctx), size, o)
}

func (s *Session) malloc(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	if size == 0 || s.h.RPC.Directory().Format() < message.RenewableFormat { // MallocWith also words the refusal of 0 bytes
		x, err := s.h.MallocWith(ctx, size, o)
		if err == nil {
			s.blocks[x.Address] = &newBlock{Allocation: x, allocated: true}
		}
		return x, err
	}

	reserve := s.tx.reserved.Block
	if o.Name != "" {
		if err := s.checkNameIsFree(ctx, o.Name); err != nil {
			return message.Allocation{}, err
		}
		reserve = s.tx.reserved.SeparateBlock // assignNames allocates it before the others
	}
	reserved, err := reserve(ctx, size, o.Acks)
	if err != nil {
		return message.Allocation{}, err
	}
	if s.hasBlockIn(reserved.Address, reserved.Size) {
		return message.Allocation{}, message.Errorf(message.Aborted,
			"cannot allocate: the transaction's earlier reservations have lapsed, because their company was out of reach for %v; "+
				"nothing was changed; abort the transaction, and start it again", message.ReservationTTL)
	}
	s.tx.take(reserved)

	b := &newBlock{Allocation: reserved.Allocation, reservation: reserved.Txn, name: o.Name}
	s.blocks[b.Address] = b
	if o.Name != "" {
		s.named[o.Name] = b
	}
	return b.Allocation, nil
}

// hasBlockIn reports whether one of the session's reserved blocks overlaps the size bytes at a.
func (s *Session) hasBlockIn(a message.Addr, size uint64) bool {
	return slices.ContainsFunc(s.tx.blocksNear(a, a+message.Addr(size)), func(i int) bool {
		b := s.blocks[s.tx.items[i].at]
		return b != nil && b.Address+message.Addr(b.Size) > a
	})
}

// checkNameIsFree refuses a name immediately if the commit could not assign it.
func (s *Session) checkNameIsFree(ctx context.Context, name string) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	a, err := s.Named(ctx, name)
	switch message.CodeOf(err) {
	case message.NotAllocated:
		return nil
	case message.Done:
		return memory.NameTaken(name, a)
	}
	return err
}

// Lookup is Heap.Lookup, but also finds the transaction's own allocations.
func (s *Session) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	ctx, err := s.unscoped(ctx)
	if err != nil {
		return message.Allocation{}, err
	}
	if x := s.tx.reservationAt(a); x != nil && !s.ended && x.reachedBy(ctx, a) {
		return s.blocks[x.at].Allocation, nil
	}
	return s.h.Lookup(ctx, a)
}

// Named is Heap.Named, but also finds the names of the transaction's own allocations.
func (s *Session) Named(ctx context.Context, name string) (message.Addr, error) {
	ctx, err := s.unscoped(ctx)
	if err != nil {
		return 0, err
	}
	if b := s.named[name]; b != nil && !s.ended {
		return b.Address, byname.From(ctx).Hold(b.Handle) // which confines the offsets from the name to the block
	}
	return s.h.Named(ctx, name)
}

// freeReserved frees a block that the session has reserved. A company refuses a commit that allocates and frees the same block, so
// its item only stays to make later accesses fail, and commitItems omits it.
func (s *Session) freeReserved(x *txItem) {
	x.Kind = message.FreeBlock
	b := s.blocks[x.at]
	b.freed = true
	delete(s.named, b.name)
}

// commitItems returns the checks and changes that the commit sends.
func (s *Session) commitItems() []txItem {
	return slices.DeleteFunc(slices.Clone(s.tx.items), func(x txItem) bool {
		if x.company != 0 || len(s.blocks) == 0 { // a key, or memory that is not new
			return false
		}
		if x.Kind == message.TakeBlock {
			return s.blocks[x.at].allocated
		}
		return slices.ContainsFunc(s.tx.blocksNear(x.at, x.at+1), func(i int) bool {
			b := s.blocks[s.tx.items[i].at]
			return b != nil && b.freed && b.Address <= x.at && uint64(x.at-b.Address) < b.Size
		})
	})
}

// assignNames allocates the reserved blocks that need a name, and names them.
func (s *Session) assignNames(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(s.named)) {
		b := s.named[name]
		if b.allocated { // by an earlier call of Commit
			continue
		}

		_, err := s.h.commitOnce(ctx, rpc.NewID(), rpc.RetrySince(time.Now(), false), func(tx *Tx) error {
			tx.steps.ReservedEarlier = true
			tx.add(message.Item{Kind: message.TakeBlock, Of: b.reservation, Size: b.Size}, b.Address)
			return nil
		})
		b.allocated = err == nil || commit.OutcomeUnknown(err)
		if err == nil {
			err = s.h.Name(b.onlyItself(ctx), name, b.Address)
		}
		if err != nil {
			return message.Errorf(message.Aborted, "the transaction was aborted, because %s could not be allocated: %v", message.Quote(name), err)
		}
		wait.Renew(ctx, 0)
	}
	return nil
}

// countBlocks adds the session's allocations to the description of its commit.
func (s *Session) countBlocks(done *Committed) {
	for _, b := range s.blocks {
		if b.reservation.IsZero() || b.freed { // its allocation has no item
			done.Changes++
		}
		for _, part := range b.Blocks {
			done.Companies = append(done.Companies, part.Company)
		}
	}
	slices.Sort(done.Companies)
	done.Companies = slices.Compact(done.Companies)
}

const sessionCleanupTimeout = 2 * time.Second

// releaseBlocks gives back the blocks of a session that has ended. If it has committed, those are only the ones that it has freed.
func (s *Session) releaseBlocks(ctx context.Context, committed bool) error {
	taken := map[message.Txn]bool{} // the reservations that the commit has ended
	var allocated []*newBlock
	for _, b := range s.blocks {
		switch {
		case committed && !b.freed:
			taken[b.reservation] = true
		case b.allocated:
			allocated = append(allocated, b)
		default:
			s.h.Memory.NoteFreed(b.Blocks[0].Company, b.Size)
		}
	}
	s.tx.reserved.Release(ctx, taken)

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sessionCleanupTimeout)
	defer cancel()
	return wait.Each(allocated, func(b *newBlock) error {
		err := s.h.Free(b.onlyItself(ctx), b.Address)
		switch message.CodeOf(err) {
		case message.Done, message.AlreadyFree, message.NotAllocated:
			return nil
		}
		return fmt.Errorf("%s is still allocated: %w", b.Address, err)
	})
}
