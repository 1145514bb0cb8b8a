package owner

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// hold is a leader's leave to answer reads by itself (ballot.go says why it may).
type leaderLease struct {
	leadership *leadership
	until      time.Duration
}

// inlineRead is up to how many bytes a read is answered where it arrives, if the leader holds a lease and nothing is
// being applied. Larger ones would keep those waiting that arrive behind them.
const maxInlineRead = 64 << 10

// leads says whether nobody else can have led the company until this moment. What was read before is then what the
// company held while it was being read.
func (r *Replica) hasLease() bool { return r.leaseRemaining(r.lease.Load()) > 0 }

// left is how much longer a hold lasts; no more than 0 where it is over.
func (r *Replica) leaseRemaining(h *leaderLease) time.Duration {
	if h == nil || h.leadership != r.lead.Load() || !h.leadership.mine || raftTerm(h.leadership.term) <= r.revokedTerm.Load() {
		return 0
	}
	return h.until - r.host.clock.Now()
}

// Confirmed waits until this owner has applied all that was acknowledged before the call. The leader has, while it holds its lease.
func (r *Replica) Confirmed(ctx context.Context) error {
	if r.hasLease() {
		return nil
	}
	return r.CatchUp(ctx)
}

// confirmed takes in that a majority has acknowledged the leader since begin.
func (r *Replica) extendLease(l *leadership, begin time.Duration) {
	until := begin + r.host.lease
	for {
		old := r.lease.Load()
		if old != nil && old.leadership == l && old.until >= until {
			return
		}
		if r.lease.CompareAndSwap(old, &leaderLease{l, until}) {
			return
		}
	}
}

// bar ends every lease in a term of Raft, and in those before it, for ever.
func (r *Replica) revokeLease(term uint64) {
	for {
		old := r.revokedTerm.Load()
		if old >= term || r.revokedTerm.CompareAndSwap(old, term) {
			return
		}
	}
}

// barLease is bar for the replica of a shard here.
func (h *Host) revokeLease(shard, term uint64) {
	id, _ := splitShard(shard)
	if r := h.Replica(id); r != nil && r.shard() == shard {
		r.revokeLease(term)
	}
}

// brief reports whether a read is quick enough for the goroutine that received it.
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

// readAtOnce answers a read here and now, or not at all.
func (r *Replica) tryInlineRead(m *message.Message) *message.Message {
	h := r.lease.Load()
	if h == nil || !isSmallRead(m) || needsConfirmation(m) {
		return nil
	}
	a := r.machine.tryRead(m)
	if a == nil || m.Op == message.GET && a.Token != 0 { // a key with a deadline may be overdue, which readNow checks
		return nil
	}
	left := r.leaseRemaining(h) // a hold that was there before the read, and is not over behind it: the clock is read once
	if left <= 0 {
		return nil
	}
	r.renewIfDue(left)
	a.Term = h.leadership.term
	return a
}

// renew has a lease that lasts for so much longer confirmed anew, once half of it is over. It does not wait.
func (r *Replica) renewIfDue(left time.Duration) {
	if left < r.host.lease/2 {
		wait.Signal(r.renewal) // it is under way
	}
}

// renewals confirms the leader whenever renew asks for it, until the replica ends.
func (r *Replica) renewLoop() {
	for {
		select {
		case <-r.renewal:
			r.confirmLeadership(r.lead.Load())
		case <-r.stopped:
			return
		}
	}
}

// index has a majority confirm that this replica leads, and says whether it did: everything that was acknowledged
// before the call is applied here then.
func (r *Replica) confirmLeadership(l *leadership) bool {
	if !l.mine {
		return false
	}
	begin := r.host.clock.Now()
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
			r.extendLease(l, begin)
			r.host.observeReadIndex(r.host.clock.Now() - begin)
		}
		return ok
	case <-l.over:
	case <-r.stopped:
	}
	return false
}

// confirm says whether a majority has to confirm the leader for this very read: who asks trusts no clock.
func needsConfirmation(m *message.Message) bool { return m.Flags&message.Confirm != 0 }

// readTogether answers all reads that wait, under the leader's lease or, if one of them is to be confirmed, with one
// ReadIndex.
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
		if r.hasLease() { // still: nobody else can have changed what was read
			r.host.cfg.Together(func() {
				for i, q := range batch {
					r.answerRead(l, q, answers[i].reply, answers[i].now)
				}
			})
			r.renewIfDue(r.leaseRemaining(r.lease.Load()))
			return
		}
	}
	ok := plantedStale || r.confirmLeadership(l)
	r.host.cfg.Together(func() {
		for _, q := range batch {
			switch {
			case ok:
				a, now := r.readNow(q.m)
				r.answerRead(l, q, a, now)
			case !l.mine:
				q.reply(r.notLeader(q.m, l))
			default:
				q.reply(q.m.Answer(message.Retry, "company "+r.ID.String()+" could not confirm its leader"))
			}
		}
	})
}

// Holds says whether nobody else can have led the company until this moment, as readAtOnce has to know it, and has the lease renewed in
// time. A leader that nobody has asked for a while has none; any Read gives it one.
func (r *Replica) Holds() bool {
	left := r.leaseRemaining(r.lease.Load())
	if left <= 0 {
		return false
	}
	r.renewIfDue(left)
	return true
}
