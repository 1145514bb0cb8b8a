package trace

import (
	"slices"

	"dmalloc/message"
)

// scope distinguishes the events that a command has caused from the other activity of the cluster. Events do not name their cause,
// so it decides by companies and log indexes. For example, if the command's one WRITE got entry 57 of company 2, the trace shows
// the appends, syncs and commits of company 2 that include entry 57, and nothing of other companies.
//
// scopeOf fills in a scope from all events, and includes then judges each one.
type scope struct {
	// targeted is set if the command sent requests to companies or registers, and did not change the cluster itself. The trace
	// is then limited to those requests. Otherwise, as for `kill`, any event may be an effect of the command.
	targeted  bool
	companies map[message.CompanyID]*involvement // those to which the command's requests went
	foreign   map[*linked]bool                   // the requests of other clients, with their reads and replies
}

// involvement is what a command did in one company. A request is logged if it goes through the Raft log, as every change does.
type involvement struct {
	entries    []uint64        // the indexes in the replies to its logged requests
	unanswered map[uint32]bool // the IDs of its logged requests that have no such reply yet
	read       bool            // it sent a request that is not logged
	disturbed  bool            // there was an election or a lease recall, so any entry may matter
}

// requestKey identifies a request at the node that serves it.
type requestKey struct {
	node, from message.NodeID // the node that serves it, and its sender
	id         uint32
	op         message.Op
}

// scopeOf finds the scope of the shell's command in the ordered events.
func scopeOf(all []*linked) scope {
	s := scope{companies: map[message.CompanyID]*involvement{}, foreign: map[*linked]bool{}}
	own := map[requestKey]bool{}        // the requests that came from this shell, and not from another client
	serving := map[message.NodeID]int{} // the shell's requests that a node has not answered yet

	// Follow the shell's requests: which companies they reach, and which log entries they get. A node's events name every client
	// as Shell, so this loop must also tell this shell's requests from those of other clients, which it marks as foreign.
	for _, e := range all {
		key := requestKey{e.Node, Shell, e.ID, e.Op}
		switch {
		case e.Kind == Request && e.Way == Sent && (e.From == Shell || serving[e.From] > 0):
			// The shell sent the request, or a node sent it while it was serving the shell.
			s.involve(e)
		case e.Kind == Request && e.Way == Received && e.From == Shell:
			fromThisShell := e.send != nil // send is the event of the sending, which only this shell records
			own[key] = fromThisShell
			s.foreign[e] = !fromThisShell
			if fromThisShell {
				serving[e.Node]++
			}
		case e.Kind == Read: // a node has read its state for a request of e.From
			s.foreign[e] = e.From == e.Node || (e.From == Shell && !own[key]) // the node's own read, or another client's
		case e.Kind == Reply && e.Way == Sent && e.To == Shell: // a node has answered some client
			s.foreign[e] = !own[key]
			if own[key] {
				serving[e.Node]--
			}
		}

		// The reply to a logged request names the request's entry.
		loggedReply := e.Kind == Reply && e.Way == Received && e.Index != 0
		if c := s.companies[e.Company]; c != nil && loggedReply && c.unanswered[e.ID] {
			c.entries = append(c.entries, e.Index)
			delete(c.unanswered, e.ID)
		}
	}

	// Widen the scope: to everything after a restart or an administrative request, and to all of a company's entries after an
	// election or a lease recall.
	for _, e := range all {
		spec := e.Op.Spec() // where requests with this operation go, and which role they need
		changesCluster := e.Node == Shell && spec.Target == message.ToDirectory && spec.Access == message.Admin
		if e.Kind == Start || changesCluster {
			s.targeted = false
		}
		recallsLease := e.Kind == Request && e.Op == message.REVOKE
		if c := s.companies[e.Company]; c != nil && (e.Kind == Leader || recallsLease) {
			c.disturbed = true
		}
	}

	for _, c := range s.companies {
		slices.Sort(c.entries)
	}
	return s
}

// involve adds the company of a request to the scope. A register operation has no company, but also makes the scope targeted.
func (s *scope) involve(e *linked) {
	if e.Op == message.REGTAG || e.Op == message.REGGET || e.Op == message.REGPUT || e.Op == message.REGSHOW {
		s.targeted = true
	}
	if !e.hasCompany() {
		return
	}

	c := s.companies[e.Company]
	if c == nil {
		c = &involvement{unanswered: map[uint32]bool{}}
		s.companies[e.Company] = c
	}
	s.targeted = true
	if e.Op.Logged() {
		c.unanswered[e.ID] = true
	} else {
		c.read = true
	}
}

// hasCompany reports whether e.Company is meaningful.
func (e *Event) hasCompany() bool {
	switch e.Kind {
	case Start, Disconnect, Note:
		return false
	case Request, Reply:
		target := e.Op.Spec().Target
		routedToCompany := target == message.ToCompany || target == message.ToDirectory
		namesCompany := e.Op == message.LEADER || e.Op == message.REVOKE || e.Op == message.APPLIED
		return routedToCompany || namesCompany
	}
	return true
}

// includes reports whether a trace shows e.
func (s *scope) includes(e *linked) bool {
	switch { // the first case that matches decides
	case s.foreign[e] || e.Kind == Heartbeat || e.Kind == HeartbeatAck:
		return false
	case e.Node == Shell, e.Kind == Reply && e.To == Shell: // the shell's own events, and the replies to it
		return true
	case !s.targeted: // show all but reads and their confirmations, which come from the polling of the directory, for example
		return e.Kind != Read && e.Kind != Confirm && e.Kind != ConfirmAck
	}

	c := s.companies[e.Company]
	if c == nil || !e.hasCompany() {
		return false
	}
	switch e.Kind {
	case Confirm, ConfirmAck:
		return c.read // a leader confirms its leadership only for reads
	case Append, Ack, Sync, Commit, Apply:
		if c.disturbed || len(c.unanswered) > 0 { // any entry may matter, or the command's entries are not all known
			return true
		}
		// Show the event only if its range of entries includes one of the command's.
		i, _ := slices.BinarySearch(c.entries, e.first())
		return i < len(c.entries) && c.entries[i] <= e.Index
	}
	return true
}
