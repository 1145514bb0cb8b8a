package trace

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
)

// Trace is what happened during one command, in causal order.
type Trace struct {
	Command string // its name, without arguments
	// Focus is the company that the user was working with. A summary prefers it to others that are equally eventful.
	Focus message.CompanyID
	Steps []Step
	// Missing lists the nodes of which some or all events are missing, and Notes says why. Notes also says if times are estimates.
	Missing []message.NodeID
	Notes   []string
	// UncertaintyUS is by how much the time of a step may be wrong. It is 0 if all nodes share the shell's clock.
	UncertaintyUS int64
	// Pending is set if a message was still on its way to a live node, or an entry on its way to a disk.
	Pending bool
}

// Step is an event that a trace shows. A message is one step, at its sender; if the sender's events are missing, it is a step at its
// receiver.
type Step struct {
	Event
	Text      string
	InCompany bool   // Company applies
	ArrivedUS *int64 // when a sent message was received; nil if that was not recorded
	Lost      bool   // an injected fault dropped the message
	Ignored   bool   // the step is the receipt of a vote request that got no reply
}

// Build orders the events of all lanes, selects those of the shell's command, and describes them. d supplies the number of
// owners of each company.
func Build(lanes []Lane, d *message.Directory) Trace {
	var t Trace
	live := map[message.NodeID]int64{} // for each node that answered at the end, when it began to record; 0 is the command's start
	for _, l := range lanes {
		if l.Live {
			live[l.Node] = l.SinceUS
		}
	}

	// Put the events in causal order, and find out which of them belong to the command.
	all := order(lanes)
	scope := scopeOf(all)
	n := narrator{
		directory:    d,
		replicas:     map[replicaKey]*replica{},
		disconnected: map[[2]message.NodeID]bool{},
		resized:      map[message.CompanyID]bool{},
	}
	for _, e := range all {
		n.resized[e.Company] = n.resized[e.Company] || e.changesMembers() // the company's owners change during the trace
	}

	// Make a step of each event that is in the scope and has a text.
	for _, e := range all {
		n.observe(e) // the narrator also learns from events that are not shown
		if !scope.includes(e) {
			continue
		}
		// Skip the shell's receipt of a reply if the sender has been recording since the command began. The sender's event is
		// more reliable: without IDs, the shell may have attributed the reply to the wrong request.
		since, isLive := live[e.From]
		recordedThroughout := isLive && since <= 0
		if e.Node == Shell && e.Way == Received && recordedThroughout {
			continue
		}

		s := Step{Event: e.Event, Text: n.describe(e), InCompany: e.hasCompany(), Ignored: e.ignored}
		if s.Text == "" {
			continue
		}

		// For a sent message, record what became of it. e.outcome is the event of its arrival or its loss.
		switch since, isLive := live[e.To]; {
		case e.Way != Sent:
		case e.outcome == nil: // neither its arrival nor its loss was recorded
			inTransit := isLive && e.US >= since
			t.Pending = t.Pending || inTransit
		case e.outcome.Way == Dropped:
			s.Lost = true
		default:
			s.ArrivedUS = &e.outcome.US
			if e.Kind == Reply && len(e.outcome.Via) > 0 { // take the relaying nodes from the receiver's event
				s.Via = e.outcome.Via
			}
		}
		t.Steps = append(t.Steps, s)
	}

	// A follower that has received entries and not replied yet is still syncing them.
	for k, r := range n.replicas {
		_, isLive := live[k.node]
		syncing := isLive && r.unanswered && scope.companies[k.company] != nil
		t.Pending = t.Pending || syncing
	}

	// The trace is as uncertain as the worst clock among the nodes that appear in it.
	for _, l := range lanes {
		if slices.ContainsFunc(t.Steps, func(s Step) bool { return s.Node == l.Node }) {
			t.UncertaintyUS = max(t.UncertaintyUS, l.UncertaintyUS)
		}
	}
	if t.UncertaintyUS > 0 {
		t.Notes = append(t.Notes, fmt.Sprintf("times are estimates (±%s ms), because the nodes have their own clocks; causes still precede their effects",
			Millis(t.UncertaintyUS)))
	}
	// The high bits of a term are its generation. If one is not 0, explain the notation.
	if i := slices.IndexFunc(t.Steps, func(s Step) bool { return s.Term>>message.TermBits > 0 }); i >= 0 {
		t.Notes = append(t.Notes, raftlog.GenerationNote(t.Steps[i].Term))
	}

	if len(t.Steps) > 0 && t.Steps[0].Node == Shell { // leave out the time that the shell took to send its first request
		start := t.Steps[0].US
		for _, e := range all { // each ArrivedUS points into one of these events
			e.US -= start
		}
		for i := range t.Steps {
			t.Steps[i].US -= start
		}
	}
	return t
}

// Companies returns the companies of the steps, in ascending order.
func (t *Trace) Companies() (all []message.CompanyID) {
	for i := range t.Steps {
		if s := &t.Steps[i]; s.InCompany && !slices.Contains(all, s.Company) {
			all = append(all, s.Company)
		}
	}
	slices.Sort(all)
	return all
}

// Millis formats microseconds as milliseconds.
func Millis(us int64) string { return fmt.Sprintf("%.3f", float64(us)/1000) }

// Name returns "n1" or "shell".
func Name(n message.NodeID) string {
	if n == Shell {
		return "shell"
	}
	return "n" + n.String()
}
