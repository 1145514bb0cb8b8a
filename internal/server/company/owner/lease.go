package owner

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// leaderLease allows a leader to serve reads without contacting a majority. leaseguard.go explains why that is safe.
type leaderLease struct {
	leadership    *leadership
	memberChanges uint64 // as in Replica, when the ReadIndex began
	until         time.Duration
	length        time.Duration
	used          atomic.Bool // a read has relied on it
}

// keepLeaseFor is how long after the last read a leader whose majority is far away goes on renewing its lease.
const keepLeaseFor = 10 * time.Second

// maxInlineRead is the size of the largest read that the receiving goroutine serves itself, provided that the leader holds a
// lease and no entry is being applied. A larger read would delay the requests that arrive after it.
const maxInlineRead = 64 << 10

// hasLease reports whether this replica holds a lease, so that no other replica can have become the leader yet. If so, whatever
// it read before the call was current when it was read.
func (r *Replica) hasLease() bool { return r.leaseRemaining(r.lease.Load()) > 0 }

// leaseRemaining returns the time until a lease expires. The result is not positive if the lease is nil, expired or revoked, or
// belongs to an earlier leadership or membership.
func (r *Replica) leaseRemaining(h *leaderLease) time.Duration {
	if h == nil || h.leadership != r.lead.Load() || !h.leadership.mine || raftTerm(h.leadership.term) <= r.revokedTerm.Load() ||
		h.memberChanges != r.memberChanges.Load() {
		return 0
	}
	return h.until - r.host.clock.Now()
}

// AwaitFresh waits until this owner has applied every change that was acknowledged before the call. A leader that holds a lease
// returns at once.
func (r *Replica) AwaitFresh(ctx context.Context) error {
	if r.hasLease() {
		return nil
	}
	return r.CatchUp(ctx)
}

// extendLease replaces the lease, unless the present one lasts longer.
func (r *Replica) extendLease(next *leaderLease) {
	for {
		old := r.lease.Load()
		if r.leaseRemaining(old) > 0 && old.until >= next.until || r.lease.CompareAndSwap(old, next) {
			return
		}
	}
}

// revokeLease permanently revokes the leases of a Raft term and of all earlier terms, including any that are granted later.
func (r *Replica) revokeLease(term uint64) {
	for {
		old := r.revokedTerm.Load()
		if old >= term || r.revokedTerm.CompareAndSwap(old, term) {
			return
		}
	}
}

// revokeLease calls Replica.revokeLease on this node's replica of a shard.
func (h *Host) revokeLease(shard, term uint64) {
	id, _ := splitShard(shard)
	if r := h.Replica(id); r != nil && r.shard() == shard {
		r.revokeLease(term)
	}
}

// isSmallRead reports whether a read is quick enough to run in the goroutine that received it.
func isSmallRead(m *message.Message) bool {
	switch m.Op {
	case message.READ, message.GET:
		return m.Size <= maxInlineRead
	case message.NAMES:
		return m.Value == 1
	case message.TAGS:
		return len(m.Data) <= 64
	}
	return false
}

// tryInlineRead serves a read under the lease, without blocking. It returns nil if the read has to be queued.
func (r *Replica) tryInlineRead(m *message.Message) *message.Message {
	h := r.lease.Load()
	if h == nil || !isSmallRead(m) || needsConfirmation(m) {
		return nil
	}
	a := r.machine.tryRead(m)
	if a == nil || m.Op == message.GET && company.Deadline(a) != 0 { // a key with a deadline may be overdue, which readNow checks
		return nil
	}
	left := r.leaseRemaining(h) // the lease existed before the read, so one look at the clock after it is enough
	if left <= 0 {
		return nil
	}
	r.renewIfDue(left)
	a.Term = h.leadership.term
	r.host.tracer.Read(r.ID, a.Term, m, trace.UnderLease)
	return a
}

// renewIfDue records a read, and starts a renewal in the background if less than half of the lease is left.
func (r *Replica) renewIfDue(left time.Duration) {
	if h := r.lease.Load(); left < h.length/2 || !h.used.Load() && r.host.pacer.roundTrip() >= minDistance {
		h.used.Store(true)
		wait.Signal(r.renewal) // does nothing if a signal is already pending
	}
}

// renewLoop renews the lease when half of it is left, until the replica stops. Where a round trip is cheap, only a read causes that.
func (r *Replica) renewLoop() {
	var lastRead time.Time
	var due <-chan time.Time
	untilDue := func() time.Duration {
		h := r.lease.Load()
		return r.leaseRemaining(h) - h.length/2
	}
	for {
		select {
		case <-r.renewal:
			lastRead = time.Now()
		case <-due:
		case <-r.stopped:
			return
		}
		due = nil
		held := untilDue() > 0 || r.confirmLeadership(r.lead.Load())
		if held && r.host.pacer.roundTrip() >= minDistance && time.Since(lastRead) < keepLeaseFor {
			due = time.After(max(untilDue(), minDistance))
		}
	}
}

// confirmLeadership runs a ReadIndex, and extends the lease if it succeeds. A result of true means that this replica has applied
// every change that was acknowledged before the call.
func (r *Replica) confirmLeadership(l *leadership) bool {
	if !l.mine {
		return false
	}
	holdBegins := *r.holdBegins.Load()
	if r.Held() {
		return r.confirmHeld(r.host.ctx, l)
	}
	begin, memberChanges := r.host.clock.Now(), r.memberChanges.Load()
	offered := r.offers.collect(r.host.guard.wanted(r.shard()))
	defer offered()
	r.beginRequest()
	defer r.endRequest(false)
	state, err := r.host.nh.ReadIndex(r.shard(), r.host.pacer.timeout(entryTimeout))
	if err != nil {
		return false
	}
	select {
	case res := <-state.ResultC():
		ok := res.Completed()
		state.Release()
		if ok {
			length := max(r.host.lease, offered())
			r.extendLease(&leaderLease{leadership: l, memberChanges: memberChanges, until: begin + length, length: length})
			r.host.observeReadIndex(r.host.clock.Now() - begin)
		}
		return ok
	case <-l.over:
	case <-holdBegins: // without ticks, the ReadIndex would not time out
	case <-r.stopped:
	}
	return false
}

// needsConfirmation reports whether a read requires a ReadIndex even under a lease, because its client does not trust clocks.
func needsConfirmation(m *message.Message) bool { return m.Flags&message.Confirm != 0 }

// readBatch serves a batch of reads under the lease. If there is no lease, or if any of the reads needs confirmation, they all
// share one ReadIndex.
func (r *Replica) readBatch(batch []request) {
	l := r.lead.Load()
	if !slices.ContainsFunc(batch, func(q request) bool { return needsConfirmation(q.m) }) && r.hasLease() {
		answers := make([]struct {
			reply *message.Message
			now   uint64
		}, len(batch))
		for i, q := range batch {
			answers[i].reply, answers[i].now = r.readNow(q.m)
		}
		if r.hasLease() { // the lease outlasted the reads, so no other leader can have changed the data
			r.host.cfg.BatchReplies(func() {
				for i, q := range batch {
					r.host.tracer.Read(r.ID, l.term, q.m, trace.UnderLease)
					r.answerRead(l, q, answers[i].reply, answers[i].now)
				}
			})
			r.renewIfDue(r.leaseRemaining(r.lease.Load()))
			return
		}
	}
	begin := time.Now()
	ok := plantedStale || r.confirmLeadership(l)
	end := time.Now()
	if r.lease.Load() != nil && r.host.pacer.roundTrip() >= minDistance {
		wait.Signal(r.renewal)
	}
	r.host.cfg.BatchReplies(func() {
		for _, q := range batch {
			r.host.observeStages(q, begin, end)
			switch {
			case ok:
				a, now := r.readNow(q.m)
				r.host.tracer.Read(r.ID, l.term, q.m, trace.Confirmed)
				r.answerRead(l, q, a, now)
			case !l.mine:
				q.reply(r.notLeader(q.m, l))
			case r.Held() && !l.begun.Load():
				q.reply(q.m.Answer(message.Retry, "the new leader of company "+r.ID.String()+" cannot read until it has committed its first entries"))
			default:
				q.reply(q.m.Answer(message.Retry, "company "+r.ID.String()+" could not confirm its leader"))
			}
		}
	})
}

// HoldsLease reports whether this replica holds a leader lease, and renews the lease when that is due. It gives other readers the
// check that tryInlineRead makes. A leader that has served no reads for a while has no lease. Any Read acquires one.
func (r *Replica) HoldsLease() bool {
	left := r.leaseRemaining(r.lease.Load())
	if left <= 0 {
		return false
	}
	r.renewIfDue(left)
	return true
}
