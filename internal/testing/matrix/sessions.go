package matrix

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// A session is a transaction that lasts across calls, like that of a shell. What it allocates must exist in the end if and only
// if it has committed, whether or not its client has survived.

const (
	// sessionCollection is how long the allocation of a dead client's transaction may remain in a healthy cluster.
	sessionCollection = time.Minute
	// abandonedSize is far more than the workloads allocate in that time.
	abandonedSize = 1 << 20
)

// sessions are three transactions that have each allocated a block.
type sessions struct {
	abandoned message.Allocation // its client has died before the commit
	committed message.Allocation // its client has died after the commit
	pending   message.Allocation // its client lives, and has yet to commit
	open      *client.Session    // the transaction of pending
	occupied  uint64             // the bytes of all blocks, when the client died
}

// abandonSessions starts the transactions, and kills the client of two. It returns nil if the cluster's format is too old.
func (r *run) abandonSessions() *sessions {
	if r.directory().Format() < message.RenewableFormat {
		return nil
	}
	host := r.Network.NewHost()
	options := r.Options()
	options.Dial = host.Dial
	doomed := r.DialWith(r.Address(r.running()[0]), options)

	const size = 30_001 // no workload uses such a size, which tells a block from a later one at its address
	all := new(sessions)
	_, all.abandoned = r.beginAndAllocate(doomed, abandonedSize)
	all.open, all.pending = r.beginAndAllocate(r.Dial(r.running()[0]), size)
	for committed := false; !committed; {
		var s *client.Session
		s, all.committed = r.beginAndAllocate(doomed, size+2)
		committed = r.commit(s)
	}

	all.occupied = r.bytesInBlocks()
	r.fault("the client of an open transaction is killed")
	host.Kill()
	_ = doomed.Close() // ends its goroutines; nothing reaches the cluster
	return all
}

// beginAndAllocate begins a transaction that allocates a block.
func (r *run) beginAndAllocate(conn *client.Conn, size uint64) (s *client.Session, a message.Allocation) {
	r.await("allocate in a transaction", func(ctx context.Context) (err error) {
		if s, err = conn.Begin(ctx); err != nil {
			return err
		}
		if a, err = s.Malloc(ctx, size, client.MallocOptions{}); err != nil {
			_ = s.Abort(ctx) // otherwise its client would keep it open
		}
		return err
	})
	return s, a
}

// commit ends a transaction, and reports whether it has committed. A fault may have made the nodes give up on it.
func (r *run) commit(s *client.Session) (committed bool) {
	r.await("commit a transaction", func(ctx context.Context) error {
		_, err := s.Commit(ctx)
		committed = err == nil
		if !s.Over() {
			return err
		}
		if err != nil {
			r.note("the transaction has failed: %v", err)
		}
		return nil
	})
	return committed
}

// checkSessions commits the open transaction, and checks that exactly the blocks of committed transactions exist. It frees those.
func (r *run) checkSessions(all *sessions) {
	if all == nil {
		return
	}
	if r.bytesInBlocks()+abandonedSize/2 > all.occupied { // no listing would show a block that is only reserved
		r.fail(history.Leak, "%s still takes space, although the client of its transaction died over %v ago",
			all.abandoned.Address, sessionCollection)
	}

	kept := []message.Allocation{all.committed}
	if r.commit(all.open) {
		kept = append(kept, all.pending)
	} else if r.exists(all.pending) {
		r.fail(history.Leak, "%s is still allocated, although its transaction has failed", all.pending.Address)
	}
	for _, a := range kept {
		if r.exists(a) {
			r.free(a.Address)
		} else {
			r.fail(history.Lost, "%s is not allocated, although its transaction has committed", a.Address)
		}
	}
}

// exists reports whether the heap has an allocation with the address and the size of a.
func (r *run) exists(a message.Allocation) bool {
	var listed []message.Allocation
	r.await("list the allocations", func(ctx context.Context) (err error) {
		listed, err = r.admin.Table(ctx, a.Address, 1)
		return err
	})
	return slices.ContainsFunc(listed, func(x message.Allocation) bool { return x.Address == a.Address && x.Size == a.Size })
}

// bytesInBlocks returns the size of all allocations and reservations.
func (r *run) bytesInBlocks() (sum uint64) {
	for _, c := range r.companies() {
		sum += c.Stored - c.InTables
	}
	return sum
}
