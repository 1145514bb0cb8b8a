package registers

import (
	"math"
	"slices"

	"dmalloc/message"
)

// This file decides which replicas a phase of an Operation asks, which of their replies count, and how many it needs.
// o.planted and the methods whose names begin with "wrong" are test hooks (variant.go), and have no effect in production.

// The indexes in Call.Groups during a membership change.
const (
	oldGroup = 0
	newGroup = 1
)

// expects reports whether a reply counts in the current phase. It must not be a rejection, must match the phase and epoch, and
// must be the first reply from a replica that was asked (REGISTER5).
func (o *Operation) expects(r Reply) bool {
	running := o.kind != 0 && !o.done
	if !running || r.Rejected {
		return false
	}
	if r.Register != o.call.Register || r.Epoch != o.call.Epoch {
		return false
	}
	if r.ID != o.call.ID && !o.wrongID(r.ID) {
		return false
	}

	if !slices.Contains(o.targets(), r.From) {
		return false
	}
	if o.replied(r.From) && !o.planted.has(countDuplicates) {
		return false
	}

	// o.needValues is set when a read repeats its Get, because the replicas with the newest tag had omitted the value. A replica
	// that has a tag must then send the value. Otherwise the read would repeat its Get forever.
	owesValue := o.kind == Get && o.needValues && !r.Tag.IsZero()
	return r.HasValue || !owesValue
}

func (o *Operation) replied(m message.Member) bool {
	for i := range o.replies {
		if o.replies[i].From == m {
			return true
		}
	}
	return false
}

// targets returns the replicas that take part in the current phase.
func (o *Operation) targets() []message.Member {
	if o.purpose != copying {
		return o.call.Groups.Members()
	}

	// A copy reads from the old replicas and writes to the new ones.
	if o.kind == Put {
		return o.call.Groups[newGroup]
	}
	return o.call.Groups[oldGroup]
}

// missing returns the minimum number of further replies that a phase of kind k needs, considering only the replies for which
// counts returns true. Each group needs its own quorum, but a replica may be in both, so the result is the larger shortfall.
func (o *Operation) missing(k Kind, counts func(*Reply) bool) int {
	maxMissing := 0
	for i, group := range o.call.Groups {
		need := o.need(k, i)
		for j := range o.replies {
			r := &o.replies[j]
			if slices.Contains(group, r.From) && counts(r) {
				need--
			}
		}
		maxMissing = max(maxMissing, need)
	}
	return maxMissing
}

// anyReply is the filter for missing that accepts every reply.
func anyReply(*Reply) bool { return true }

// need returns the number of replies that a phase of kind k needs from the group with the given index.
func (o *Operation) need(k Kind, group int) int {
	n := len(o.call.Groups[group])
	if o.planted != 0 {
		if need, planted := o.wrongNeed(k, group, n); planted {
			return need
		}
	}

	switch {
	case o.purpose == copying:
		return needOfCopy(k, group, n)
	case o.call.WriteAll && k != GetTag:
		// With WriteAll, a Put needs every replica. So does the Get of a read, because the read cannot return its value until
		// every replica has it anyway.
		return n
	}
	return Quorum(n)
}

// needOfCopy is need for a copy, which reads from enough old replicas to intersect every quorum, and writes to a quorum of the
// new ones.
func needOfCopy(k Kind, group, n int) int {
	switch {
	case group == oldGroup && k == Get:
		return IntersectionSize(n)
	case group == newGroup && k == Put:
		return Quorum(n)
	}
	return 0
}

// requests returns the current phase's requests for the replicas that have not replied.
func (o *Operation) requests() []Request {
	asked := o.targets()
	out := make([]Request, 0, len(asked))
	for _, m := range asked {
		if o.replied(m) {
			continue
		}
		q := Request{Kind: o.kind, To: m, Register: o.call.Register, Epoch: o.call.Epoch, ID: o.call.ID}
		switch o.kind {
		case Get:
			q.MaxValueSize = o.valueLimit(m)
		case Put:
			q.Tag = o.tag
			q.Value = o.value
		}
		out = append(out, q)
	}
	return out
}

// valueLimit returns the size of the largest value that replica m may include in its reply. To save bandwidth, the caller may
// have chosen only some replicas (Call.Values) to send a value of more than Call.Inline bytes.
func (o *Operation) valueLimit(m message.Member) uint64 {
	if o.needValues || o.call.Values == nil || slices.Contains(o.call.Values, m) {
		return math.MaxUint64
	}
	return o.call.Inline
}
