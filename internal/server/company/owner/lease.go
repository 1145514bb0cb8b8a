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

// This file serves reads on a leader. A leader may have been replaced without knowing it, so a read needs one of two proofs:
//
//   - A ReadIndex (confirmLeadership) costs a round trip to a majority. When it succeeds, it also grants a lease.
//   - A lease costs only a look at the clock. That look comes after the data was read, because the process may pause in between.
//
// A lease is renewed by another ReadIndex, which renewLoop runs in the background once half of the lease has passed. Normally only
// a read triggers that, so an idle leader lets its lease expire. If the majority is far away, the next read would then wait for a
// slow round trip, so such a leader keeps renewing for a while.

// leaderLease allows a leader to serve reads without contacting a majority. leaseguard.go explains why that is safe.
type leaderLease struct {
	leadership    *leadership   // the leadership for which it was granted
	memberChanges uint64        // Replica.memberChanges when the ReadIndex began; a later change ends the lease (OWNER22)
	until         time.Duration // when it expires, by Host.clock
	length        time.Duration // its full duration
	used          atomic.Bool   // renewIfDue has already told renewLoop of a read under this lease
}

// keepLeaseFor is how long a leader keeps renewing its lease after the last read, if its majority is far away. Without a lease,
// the next read would wait for a slow round trip.
const keepLeaseFor = 10 * time.Second

// maxInlineRead is the size of the largest read that the receiving goroutine serves itself, provided that the leader holds a
// lease and no entry is being applied. A larger read would delay the requests that arrive after it.
const maxInlineRead = message.ShortData

// hasLease reports whether this replica holds a lease, so that no other replica can have become the leader yet. If it does,
// any data that the caller read before the call was current at the time of that read.
func (r *Replica) hasLease() bool { return r.leaseRemaining(r.lease.Load()) > 0 }

// leaseRemaining returns the time until a lease expires. The result is not positive if the lease is nil, expired or revoked, or
// belongs to an earlier leadership or membership.
func (r *Replica) leaseRemaining(lease *leaderLease) time.Duration {
	if lease == nil || lease.leadership != r.lead.Load() || !lease.leadership.mine {
		return 0
	}
	// A leadership has a global term, which includes the company's generation. revokedTerm is a plain Raft term.
	revoked := raftTerm(lease.leadership.term) <= r.revokedTerm.Load()
	if revoked || lease.memberChanges != r.memberChanges.Load() {
		return 0
	}
	return lease.until - r.host.clock.Now()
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
		if r.leaseRemaining(old) > 0 && old.until >= next.until {
			return
		}
		if r.lease.CompareAndSwap(old, next) {
			return
		}
	}
}

// revokeLease permanently revokes the leases of a Raft term and of all earlier terms, including any that are granted later.
func (r *Replica) revokeLease(term uint64) {
	for {
		old := r.revokedTerm.Load()
		if old >= term {
			return
		}
		if r.revokedTerm.CompareAndSwap(old, term) {
			return
		}
	}
}

// revokeLease calls Replica.revokeLease on this node's replica of a shard.
func (h *Host) revokeLease(shard, term uint64) {
	if r := h.replicaOfShard(shard); r != nil {
		r.revokeLease(term)
	}
}

// isSmallRead reports whether a read is quick enough to run in the goroutine that received it.
func isSmallRead(m *message.Message) bool {
	switch m.Op {
	case message.READ, message.GET:
		return m.Size <= maxInlineRead
	case message.NAMES:
		return m.Value == 1 // the number of names that are requested
	case message.TAGS:
		return len(m.Data) <= 64 // only a few names to check
	}
	return false
}

// tryInlineRead serves a read under the lease, without blocking. It returns nil if the read has to be queued.
func (r *Replica) tryInlineRead(m *message.Message) *message.Message {
	lease := r.lease.Load()
	if lease == nil || !isSmallRead(m) || needsConfirmation(m) {
		return nil
	}

	a := r.tryBriefRead(m)
	if a == nil {
		return nil
	}
	if m.Op == message.GET && company.Deadline(a) != 0 { // the key has a TTL and may be overdue; a queued read checks that
		return nil
	}

	left := r.leaseRemaining(lease) // the lease existed before the read, so one look at the clock after it is enough
	if left <= 0 {
		return nil
	}
	r.renewIfDue(left)
	a.Term = lease.leadership.term
	r.host.tracer.Read(r.ID, a.Term, m, trace.UnderLease)
	return a
}

// tryBriefRead reads the state, unless an entry is being applied or a GET finds a long value that its sender wants. It then returns
// nil. Thousands of connections may read at once, so only a read worker may copy such a value.
func (r *Replica) tryBriefRead(m *message.Message) *message.Message {
	if m.Op != message.GET || m.WantsBrief() {
		return r.machine.tryRead(m)
	}

	m.Flags |= message.Brief
	a := r.machine.tryRead(m)
	m.Flags &^= message.Brief
	if a != nil && a.Omitted() {
		m.Size = a.Size // a GET has no other use for the field, and the queue needs to know
		return nil
	}
	return a
}

// renewIfDue is called after a read under the lease. left is the time until the lease expires. If that is less than half of the
// lease, renewIfDue makes renewLoop renew it. If the majority is far away, it also tells renewLoop about the first read under
// each lease, so that the loop keeps renewing.
func (r *Replica) renewIfDue(left time.Duration) {
	lease := r.lease.Load()
	expiresSoon := left < lease.length/2
	if expiresSoon || (!lease.used.Load() && r.host.scheduler.majorityIsFar()) {
		lease.used.Store(true)
		wait.Signal(r.renewal) // does nothing if a signal is already pending
	}
}

// renewLoop renews the lease when half of it is left, until the replica stops. If the majority is near, it does so only when a read
// asks for it. Otherwise it keeps renewing for keepLeaseFor after the last read.
func (r *Replica) renewLoop() {
	var lastRead time.Time
	var due <-chan time.Time
	untilDue := func() time.Duration { // the time until half of the lease is left
		lease := r.lease.Load()
		return r.leaseRemaining(lease) - lease.length/2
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
		leased := untilDue() > 0 // more than half of the lease is left
		if !leased {
			leased = r.confirmLeadership(r.lead.Load())
		}
		if leased && r.host.scheduler.majorityIsFar() && time.Since(lastRead) < keepLeaseFor {
			due = time.After(max(untilDue(), minDistance)) // minDistance, 5 ms, only keeps the loop from spinning
		}
	}
}

// confirmLeadership runs a ReadIndex, and extends the lease if it succeeds. A result of true means that this replica has applied
// every change that was acknowledged before the call.
func (r *Replica) confirmLeadership(l *leadership) bool {
	if !l.mine {
		return false
	}
	// The channel holdBegins is closed if the fault `raft hold` begins. It is loaded first, so that no beginning is missed.
	holdBegins := *r.holdBegins.Load()
	if r.Held() {
		return r.confirmHeld(r.host.ctx, l) // asks the owners directly, and grants no lease
	}

	begin := r.host.clock.Now() // the lease counts from before the followers make their promises
	memberChanges := r.memberChanges.Load()
	// The followers' replies may offer a longer lease than the configured one, r.host.lease. stopOffers ends their collection, and
	// returns the shortest offer (OWNER20). It may be called twice.
	stopOffers := r.offers.collect(r.host.guard.wanted(r.shard()))
	defer stopOffers()

	r.beginRequest()          // an idle replica gets no ticks, which the request needs
	defer r.endRequest(false) // false: the request is not heavy, so the replica need not stay active for longer
	state, err := r.host.nh.ReadIndex(r.shard(), r.host.scheduler.timeout(entryTimeout))
	if err != nil {
		return false
	}

	select {
	case res := <-state.ResultC():
		ok := res.Completed() && !r.machine.withdrawn() // a withdrawn replica only pretends to apply entries
		state.Release()
		if ok {
			length := max(r.host.lease, stopOffers())
			r.extendLease(&leaderLease{
				leadership:    l,
				memberChanges: memberChanges,
				until:         begin + length,
				length:        length,
			})
			r.host.observeReadIndex(r.host.clock.Now() - begin)
		}
		return ok
	case <-l.over: // the leadership has changed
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
	batch = r.readUnderLease(l, batch)
	if len(batch) == 0 {
		return
	}

	begin := time.Now()
	confirmed := plantedStale || r.confirmLeadership(l) // plantedStale is an injected bug, and false in a normal build
	end := time.Now()
	if r.lease.Load() != nil && r.host.scheduler.majorityIsFar() {
		wait.Signal(r.renewal) // tells renewLoop about the read, so that it keeps the lease
	}

	r.host.cfg.BatchReplies(func() {
		for _, q := range batch {
			r.host.observeStages(q, begin, end)
			switch {
			case confirmed:
				a, now := r.readNow(q.m) // a is nil if the read has met an overdue key; answerRead then delays it
				r.host.tracer.Read(r.ID, l.term, q.m, trace.Confirmed)
				r.answerRead(l, q, a, now)
			case !l.mine:
				q.reply(r.notLeader(q.m, l))
			case r.Held() && !l.begun.Load():
				text := "the new leader of company " + r.ID.String() + " cannot read until it has committed its first entries"
				q.reply(q.m.Answer(message.Retry, text))
			default:
				q.reply(q.m.Answer(message.Retry, "company "+r.ID.String()+" could not confirm its leader"))
			}
		}
	})
}

// maxHeldReplies limits the bytes of the replies that a read worker holds until it has checked the lease. The last reply may
// exceed it. Without a limit, a batch of short requests could take gigabytes.
const maxHeldReplies = message.MaxData

// readUnderLease serves the first reads of a batch without a ReadIndex, for as long as the lease lasts. It returns the others.
func (r *Replica) readUnderLease(l *leadership, batch []request) (left []request) {
	if slices.ContainsFunc(batch, func(q request) bool { return needsConfirmation(q.m) }) {
		return batch
	}

	type answer struct {
		reply *message.Message
		now   uint64
	}
	answers := make([]answer, 0, len(batch))
	for len(batch) > 0 && r.hasLease() {
		// Read first, and reply only if the lease has outlasted the reads.
		for held := 0; held < maxHeldReplies && len(answers) < len(batch); {
			reply, now := r.readNow(batch[len(answers)].m)
			answers = append(answers, answer{reply, now})
			if reply != nil {
				held += len(reply.Data)
			}
		}
		if !r.hasLease() { // the lease ended during the reads, so another leader may have changed the data
			break
		}

		r.host.cfg.BatchReplies(func() {
			for i, a := range answers {
				r.host.tracer.Read(r.ID, l.term, batch[i].m, trace.UnderLease)
				r.answerRead(l, batch[i], a.reply, a.now)
			}
		})
		r.renewIfDue(r.leaseRemaining(r.lease.Load()))

		batch = batch[len(answers):]
		clear(answers)
		answers = answers[:0]
	}
	return batch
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
