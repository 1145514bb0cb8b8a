package trace

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Each node records its events by its own clock, so sorting by time alone could show a message arriving before it was sent. This
// file estimates the differences between the clocks (Clock), and then merges the lanes, which are the events of each node, by
// cause and by time (order).
//
// A message has up to two events: its sending, and its outcome, which is its receipt or its loss to an injected fault.

// Clock bounds the difference between the shell's clock and a node's, from the times of requests and replies (Cristian's
// algorithm).
type Clock struct {
	low, high int64 // bounds on the shell's time minus the node's, in microseconds
	known     bool
}

// Observe narrows the bounds with one request. sent and answered are times on the shell's clock, and node is the time on the
// node's clock at which it served the request.
func (c *Clock) Observe(sent, node, answered int64) {
	low, high := sent-node, answered-node          // the node served the request between sent and answered
	if c.known && low <= c.high && high >= c.low { // otherwise the clocks have drifted, and the newest bounds win
		low, high = max(low, c.low), min(high, c.high)
	}
	*c = Clock{low, high, true}
}

// Offset returns what to add to the node's times, and by how much the result may be wrong. A node on the shell's machine shares its
// clock, unless the bounds show otherwise.
func (c Clock) Offset(sameMachine bool) (offset, uncertainty int64) {
	if sameMachine && c.low <= 1 && c.high >= -1 { // times are rounded to a microsecond
		return 0, 0
	}
	return (c.low + c.high) / 2, (c.high-c.low)/2 + 1
}

// Lane is what one node, or the shell, has recorded.
type Lane struct {
	Node          message.NodeID
	Events        []Event // in the order of recording, with times converted to microseconds since the command began
	UncertaintyUS int64   // of that conversion
	// Live is set if the node answered at the end, and has been recording since SinceUS.
	Live    bool
	SinceUS int64
}

// linked is an event with its place in the causal order.
type linked struct {
	Event
	send    *linked // in an outcome: the sending, or nil if that event is missing. link sets this and the next field
	outcome *linked // in a sending: the outcome, or nil if none was recorded
	placed  bool    // order has added it to the sequence
	ignored bool    // a vote request that got no reply
}

// order merges the lanes into one sequence in which every message is sent before it arrives (TRACE2). It first pairs the events
// of each message, and then repeatedly takes the earliest event that is not waiting for its sender's event. If a message seems
// to arrive before it was sent, the receiver's clock is behind, so order shifts the rest of that lane.
func order(lanes []Lane) []*linked {
	queues := make([][]*linked, len(lanes)) // the events of each lane that are not placed yet
	var slack int64                         // how far the times of two nodes can differ
	for i, l := range lanes {
		for _, e := range l.Events {
			queues[i] = append(queues[i], &linked{Event: e})
		}
		hoistCauses(queues[i]) // corrects the order of recording within the lane
		markIgnored(queues[i]) // marks the vote requests without a reply
		slack = max(slack, 2*l.UncertaintyUS)
	}
	link(slices.Concat(queues...), slack)

	var all []*linked
	shift := make([]int64, len(lanes)) // by how much a lane's clock has turned out to be behind
	var now int64                      // the time of the previous event; times never decrease
	last := 0                          // the lane of the previous event
	for {
		next := nextLane(queues, shift, last)
		if next < 0 {
			return all
		}

		e := queues[next][0]
		if e.send != nil && e.send.placed { // a receipt must not be earlier than its sending
			shift[next] = max(shift[next], e.send.US-e.US)
		}
		now = max(now, e.US+shift[next])
		e.US = now
		e.placed = true

		all = append(all, e)
		queues[next] = queues[next][1:]
		last = next
	}
}

// nextLane returns the lane whose first event comes next, or -1 if all are empty. That is the earliest event that is not the
// receipt of a message whose sending is still unplaced. If all first events are such receipts, link has confused a message with
// its retransmission, and the earliest of them comes next.
func nextLane(queues [][]*linked, shift []int64, last int) int {
	firstUS := func(lane int) int64 { return queues[lane][0].US + shift[lane] }
	next, nextWaits := -1, false
	for j := range queues {
		i := (last + j) % len(queues) // start at the previous event's lane, so that simultaneous events stay on one node
		if len(queues[i]) == 0 {
			continue
		}

		e := queues[i][0]
		waits := e.send != nil && !e.send.placed
		// Prefer an event that does not wait for its sending. Between two that are alike in that, prefer the earlier one.
		switch {
		case next < 0, nextWaits && !waits, nextWaits == waits && firstUS(i) < firstUS(next):
			next, nextWaits = i, waits
		}
	}
	return next
}

// link pairs each receipt or loss of a message with its sending. A retransmitted message has several sendings, or copies, and
// link takes the latest that had been sent by then. slack is how far the times of two nodes can be off.
func link(all []*linked, slack int64) {
	sends := map[MessageKey][]*linked{} // the copies of each message that have no outcome yet, oldest first
	var outcomes []*linked
	for _, e := range all {
		switch e.Way {
		case Sent:
			sends[e.Message()] = append(sends[e.Message()], e)
		case Received, Dropped:
			outcomes = append(outcomes, e)
		}
	}

	slices.SortStableFunc(outcomes, func(a, b *linked) int { return cmp.Compare(a.US, b.US) })
	for _, e := range outcomes {
		key := e.Message()
		copies := sends[key]

		// Find the latest copy that was sent by then, or the first of several with the same time. The search returns the
		// position of the first copy that was sent later.
		i, _ := slices.BinarySearchFunc(copies, e.US+1, func(s *linked, us int64) int { return cmp.Compare(s.US, us) })
		i = max(i-1, 0)
		for i > 0 && copies[i-1].US == copies[i].US {
			i--
		}

		// If none was sent by then, i is the first copy. It still counts if the clocks can explain the difference.
		if i < len(copies) && copies[i].US <= e.US+slack+1 {
			e.send = copies[i]
			copies[i].outcome = e
			sends[key] = slices.Delete(copies, i, i+1)
		}
	}
}

// maxLateness is the most events that a node can record between an effect and its cause.
const maxLateness = 64

// hoistCauses moves the event of a commit or of a won election before its effects on the same node. They can be recorded in the
// wrong order, because Dragonboat, the Raft library, acts on both in other goroutines before it reports them.
func hoistCauses(lane []*linked) {
	for i, cause := range lane {
		if cause.Kind != Commit && !cause.won() {
			continue
		}
		// Find the first effect of the cause among the preceding events, and move the cause in front of it.
		for j := max(0, i-maxLateness); j < i; j++ {
			if e := lane[j]; e.Company == cause.Company && cause.causes(&e.Event) {
				cause.US = e.US
				copy(lane[j+1:i+1], lane[j:i])
				lane[j] = cause
				break
			}
		}
	}
}

// won reports whether e says that its own node has become the leader.
func (e *Event) won() bool { return e.Kind == Leader && e.Other != nil && *e.Other == e.Node }

// causes reports whether the Commit or Leader event e must have preceded another event of its replica.
func (e *Event) causes(other *Event) bool {
	sendsAppend := other.Kind == Append && other.Way == Sent
	if e.Kind == Leader { // a node sends and syncs the entries of its own term only after it has won that term
		return other.Term == e.Term && (sendsAppend || other.Kind == Sync)
	}
	appliesIt := other.Kind == Apply && other.Index >= e.first()
	announcesIt := sendsAppend && other.Commit >= e.first()
	return appliesIt || announcesIt
}

// first returns the index of the first of e's entries.
func (e *Event) first() uint64 { return e.Index - max(e.Count, 1) + 1 }

// markIgnored sets ignored in the vote requests that a node has received and not answered.
func markIgnored(lane []*linked) {
	type asker struct {
		company message.CompanyID
		node    message.NodeID
	}
	open := map[asker][]*linked{} // the requests of each candidate; each counts as ignored until a reply is found
	for _, e := range lane {
		answersVote := e.Kind == PreVoteReply || e.Kind == VoteReply || e.Kind == NewerTerm
		switch {
		case e.Way == Received && (e.Kind == PreVote || e.Kind == Vote):
			k := asker{e.Company, e.From}
			e.ignored = true
			open[k] = append(open[k], e)
		case answersVote && (e.Way == Sent || e.Way == Withheld):
			k := asker{e.Company, e.To}
			// Pair the reply with the latest open request of the same kind: a vote with a vote, and otherwise a pre-vote.
			for _, q := range slices.Backward(open[k]) {
				if q.ignored && (q.Kind == Vote) == (e.Kind == VoteReply) {
					q.ignored = false
					break
				}
			}
		}
	}
}
