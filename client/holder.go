package client

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/client/leases"
	"dmalloc/message"
)

// holder is the node that leases for this client: the user's, or the one that is connected.
func (h *Heap) holder() message.NodeID {
	if h.cfg.Home != message.NoNode {
		return h.cfg.Home
	}
	best, at := message.NodeID(0), time.Time{}
	for _, n := range h.directory().Nodes {
		if heard := h.cfg.Carrier.Heard(n.ID); heard.After(at) {
			best, at = n.ID, heard
		}
	}
	return best
}

// askHolder sends a message to the node that holds leases for this client, and to no other one, until it
// answers or ctx ends. The answer may be a refusal.
func (h *Heap) askHolder(ctx context.Context, holder message.NodeID, c message.CompanyID, m *message.Message) (*message.Message, error) {
	if m.Op.Logged() {
		h.assignSeq(m)
		defer h.seqs.End(m.Seq)
	}
	r := h.request(c, m)
	defer r.close()
	r.only = holder
	return r.run(ctx).answer()
}

// byHolder asks the node that holds a lease over what the request touches. Nil without an error means that the leader
// is to be asked, under the same number.
//
//	LEASE RELEASE SYNC ──▶ holder only ──Forward──▶ leader     without a token and with nobody in final
//	READ WRITE CAS ADD FREE inside a lease ──▶ holder ─ ─▶ leader
//
// A WRITE with the flag WriteBack may be absorbed by the holder, whose answer then has the flag, too. A READ has the flag
// under such a lease: the holder shows what it has absorbed to nobody else.
func (r *request) tryHolder(ctx context.Context, l leases.Held) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	// A write that the holder would absorb is known by its number to nobody else: asked again elsewhere it
	// could be done twice, also when the lease is over, for it may have been written back before. So once the holder
	// may have it, only its answer counts. A keyed one is asked again anywhere, and one with a
	// receipt is to be proved, so both always go through the log.
	absorb := l.WriteBack && r.m.Op == message.WRITE && !r.h.seqs.Pinned && r.m.Flags&message.Receipt == 0
	if absorb {
		value := r.m.Value
		r.m.Flags, r.m.Value = r.m.Flags|message.WriteBack, l.Session
		defer func() { r.m.Flags, r.m.Value = r.m.Flags&^message.WriteBack, value }()
	} else if l.WriteBack && r.m.Op == message.READ { // who reads elsewhere is not shown what is only there
		r.m.Flags |= message.WriteBack
		defer func() { r.m.Flags &^= message.WriteBack }()
	}
	r.lease, r.redirected = &l, false
	defer r.leaveHolder(l)
	for round := 0; ; round++ {
		if a, _ := r.ask(ctx, l.Node); a != nil {
			return a, nil
		}
		maybeCached := absorb && (r.sent || r.hasInFlight()) // and only its holder can tell
		if r.redirected || ctx.Err() != nil || message.CodeOf(r.lastErr) == message.Busy && !maybeCached {
			return nil, nil
		}
		if r.silent[l.Node] != nil {
			r.h.leases.Skip(l, time.Now().Add(4*r.h.cfg.Attempt))
		}
		switch {
		case !maybeCached:
			return nil, nil
		case r.sessionChanged || !time.Now().Before(l.Until):
			return nil, message.Errorf(message.Timeout, "the write at %s may still be cached on node %s, which held a lease on it and is now unreachable; the outcome is unknown; read the data, and write it again if it is missing", r.m.Address, l.Node)
		}
		if a, over := r.backoff(ctx, round); a != nil || over || r.redirected {
			return a, nil
		}
	}
}

// leave turns from the holder to the leader. What the holder says from now on does not count: it would not be
// known any more what of it the leader has done, too.
func (r *request) leaveHolder(l leases.Held) {
	r.lease = nil
	r.inFlight = slices.DeleteFunc(r.inFlight, func(t *attempt) bool {
		if t.to == l.Node {
			r.h.cfg.Carrier.Forget(t.id)
		}
		return t.to == l.Node
	})
	delete(r.silent, l.Node)
}

// judgeHolder says what a holder's answer means: it ends the request, or sends it to the leader, or neither. A refusal
// to absorb that names the session is the last word of the holder that may have: it knows the write by its number.
// Any other speaks for one copy only, and one that was sent before may have been absorbed by an older session.
func (r *request) handleHolderReply(l leases.Held, a *message.Message) *message.Message {
	redirect := func() {
		if r.m.Flags&message.WriteBack == 0 || !r.sent && !r.hasInFlight() || a.Value == l.Session {
			r.redirected = true
		} else {
			r.sessionChanged = a.Status == message.Fenced
		}
	}
	switch a.Status {
	case message.NotLeader, message.Stale, message.Fenced: // it has no such lease, or not any more
		r.h.leases.Remove(l)
		if a.Status == message.NotLeader && a.Final != message.NoNode {
			r.h.leaders.Learn(r.company, a.Final, a.Term)
		}
		redirect()
	case message.Busy, message.Unavailable, message.Unsupported, message.Leased:
		redirect()
	case message.Retry:
		r.sent = true
	default:
		return a
	}
	return nil
}

// giveUpHolder is giveUp for what only one node could be asked.
func (r *request) giveUpHolder(ctx context.Context, outcome string) error {
	switch {
	case len(r.silent) > 0:
		return message.Errorf(message.Unavailable, "node %s, the lease holder for this request, is unreachable; %s; %s", r.only, outcome,
			r.h.remedy(ctx, []message.NodeID{r.only}, "`revive` it, or connect to another node"))
	case r.lastRefusal == message.Done:
		return rpc.Expired(ctx, "waiting for node "+r.only.String(), outcome)
	}
	why := "it was busy"
	if r.lastErr != nil {
		why = r.lastErr.Error()
	}
	return message.Errorf(message.Unavailable, "node %s refused the request: %s; %s; try again", r.only, why, outcome)
}

// leasedText is for who has waited for leases in vain: who holds them, and for how long at most.
func leasedText(company message.CompanyID, m *message.Message, all []message.Lease, outcome string) string {
	what := fmt.Sprintf("company %s", company)
	if m.Address != 0 {
		what = m.Address.String()
	}
	if len(all) == 0 {
		return fmt.Sprintf("%s is leased by another node, which did not release it in time; %s; run `leases` to see the holder", what, outcome)
	}
	if l := all[0]; l.Mapped {
		return fmt.Sprintf("programs have mapped the allocation at %s, and its home node, %s, did not recall their pages in time; %s; run `maps` to list the programs, or `faults` to check for cut links", l.Address, l.Holder, outcome)
	}
	const maxListed = 3
	var words []string
	for i, l := range all {
		if i == maxListed {
			words = append(words, fmt.Sprintf("%d more", len(all)-maxListed))
			break
		}
		doing := "for reading"
		if l.Mode == "w" {
			doing = "for writing"
		}
		words = append(words, fmt.Sprintf("node %s holds %s at %s %s (token %d, expires within %v)", l.Holder, message.SizeText(l.Size), l.Address, doing, l.Token, time.Duration(l.LeftMS)*time.Millisecond))
	}
	return fmt.Sprintf("%s is leased and was not released in time: %s; %s; try again after the lease expires, or run `release` on the holder", what, strings.Join(words, ", "), outcome)
}

// touched is how many bytes at its address an operation needs, and whether it changes them. False are those
// that no holder does.
func accessedBytes(m *message.Message) (n uint64, write, ok bool) {
	switch m.Op {
	case message.READ:
		return m.Size, false, true
	case message.WRITE:
		return uint64(len(m.Data)), true, true
	case message.CAS, message.ADD:
		return 8, true, true
	case message.FREE:
		return 1, true, true // its size is not known here
	}
	return 0, false, false
}
