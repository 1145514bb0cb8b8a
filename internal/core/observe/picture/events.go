package picture

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/election"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

const (
	maxEvents = 200 // the oldest events are evicted beyond this

	// How long a condition must last to become an event. Every election makes something briefly unavailable, and a reply may be
	// late.
	verdictDebounceMS     = 1000
	unreachableDebounceMS = 3000
	slowPollMS            = 5000 // if two states are this far apart, changes are reported without debouncing
)

// Timeline builds the cluster's event timeline from the launcher's event log, the nodes' election records, and successive states.
// The zero value is ready to use. It is not safe for concurrent use.
//
//	EVENT1  Each event appears once, however many sources report it and however often.
//	EVENT2  The order of the reports does not matter, and states may arrive infrequently.
//	EVENT3  Events and their IDs are ordered by time. An event has the same ID on every node.
//
// Each call of Tell looks for six kinds of events:
//
//	addLauncherEvents  entries of the launcher's event log
//	addElections       new leaders, from the election records
//	addRepairs         damage and its repair, from the nodes' lists of cases
//	addVerdict         changes of the cluster's health
//	addReachability    nodes that stop or resume answering
//	addOwnerChanges    changes of a company's owners
//
// The first three come from logs, which every call may repeat. The other three come from comparing the state with earlier ones. To
// debounce such a change is to report it only once it has lasted for some time.
type Timeline struct {
	// The timeline itself.
	upMS      int64   // when the launcher had started all nodes; earlier events are omitted
	events    []Event // sorted by ID
	evictedMS int64   // events up to this time have been evicted, and are not added again

	// The leaderships that addElections has already reported.
	seenLeaders map[leaderTerm]bool

	// What addReachability knows of each node.
	changed map[message.NodeID]change // the latest state of its process in the event log; set by addLauncherEvents
	silent  map[message.NodeID]bool   // it has been reported as unreachable

	// Each company's latest tenure in the election records. addElections sets these.
	leaderlessSince map[message.CompanyID]int64  // when it ended; 0 while it lasts
	terms           map[message.CompanyID]uint64 // its term

	// While a company has learners, addOwnerChanges collects here why each of its owners may be replaced.
	moveCauses map[message.CompanyID]map[message.NodeID]string

	previous *State // a slim copy of the state from the last Tell; nil before the first

	// The state of addVerdict.
	verdict verdictChange // the last verdict that was reported
	next    verdictChange // the current verdict, and when it first appeared; it is reported if it differs and lasts
}

// leaderTerm identifies one leadership of a company.
type leaderTerm struct {
	company message.CompanyID
	term    uint64
}

// change is a node's transition to a state.
type change struct {
	state string // the node's new state
	atMS  int64
}

// verdictChange is a health verdict. Two count as equal if they have the same state and the same unavailable companies.
type verdictChange struct {
	state health.State
	down  string // the IDs of the unavailable companies, separated by commas
	atMS  int64
	text  string
}

// Tell adds the next state, the launcher's event log and the election records to the timeline. It then fills in s.Events, the
// time of each node's last state change, and the time at which each leaderless company lost its leader. An election record
// (message.Tenure) is the period for which one node led a company.
func (tl *Timeline) Tell(s *State, eventLog []message.LauncherEvent, elections []message.Tenure) {
	for _, h := range eventLog {
		if h.What == message.ClusterUp { // omit the events of the startup
			tl.upMS = max(tl.upMS, h.AtMS)
			tl.events = slices.DeleteFunc(tl.events, func(e Event) bool { return e.AtMS < tl.upMS })
		}
	}

	tl.addLauncherEvents(eventLog)
	tl.addElections(elections)
	tl.addRepairs(s.Repairs)
	tl.addVerdict(s)
	for i := range s.Nodes {
		tl.addReachability(s, &s.Nodes[i])
	}
	if tl.previous != nil {
		tl.addOwnerChanges(tl.previous, s)
	}

	s.Events = nonNil(slices.Clone(tl.events))
	for i := range s.Companies {
		if c := &s.Companies[i]; c.LostMS == 0 && c.Leader == nil {
			c.LostMS = tl.leaderlessSince[c.ID]
		}
	}
	tl.previous = s.slim()
}

// Behind reports whether s has leaders that are missing from the election records so far.
func (tl *Timeline) Behind(s *State) bool {
	return slices.ContainsFunc(s.Companies, func(c Company) bool { return c.Leader != nil && c.Term > tl.terms[c.ID] })
}

// slim returns the part of s that a Timeline retains.
func (s *State) slim() *State {
	t := &State{AtMS: s.AtMS, Companies: make([]Company, len(s.Companies))}
	for _, n := range s.Nodes {
		t.Nodes = append(t.Nodes, Node{
			ID:       n.ID,
			State:    n.State,
			Detector: n.Detector,
			SinceMS:  n.SinceMS,
			Leaving:  n.Leaving,
		})
	}
	for i, c := range s.Companies {
		t.Companies[i] = Company{ID: c.ID, Owners: slices.Clone(c.Owners), Learners: c.Learners}
	}
	return t
}

// addLauncherEvents adds the entries of the launcher's event log.
func (tl *Timeline) addLauncherEvents(all []message.LauncherEvent) {
	for _, h := range all {
		node := message.NoNode
		if h.Node != nil {
			node = *h.Node
		}

		kind, text, state := describeLauncherEvent(h, node)
		if state != "" && h.AtMS >= tl.changed[node].atMS { // remember the latest change, for addReachability
			if tl.changed == nil {
				tl.changed = map[message.NodeID]change{}
			}
			tl.changed[node] = change{state, h.AtMS}
		}
		tl.add(Event{AtMS: h.AtMS, Kind: kind, Text: text})
	}
}

// describeLauncherEvent returns the kind and the text of the Event for h, which concerns the given node. state is the new state of
// that node's process, or "" if h does not change it.
func describeLauncherEvent(h message.LauncherEvent, node message.NodeID) (kind, text, state string) {
	name := "node " + node.String()
	withCause := func(text string) string {
		if h.Text == "" {
			return text
		}
		return text + " (" + h.Text + ")"
	}

	switch h.What {
	case message.ClusterUp:
		return "member", "the cluster is up", ""
	case message.NodeKilled:
		return "node", withCause(name + " killed"), "dead"
	case message.NodeDied:
		return "node", withCause(name + " died unexpectedly"), "dead"
	case message.NodePaused:
		return "node", name + " paused", "paused"
	case message.NodeResumed:
		return "node", name + " resumed", "alive"
	case message.NodeRestarted:
		return "node", strings.TrimSpace(name + " is starting " + h.Text), "starting"
	case message.NodeCaughtUp:
		return "node", name + " is running again", "alive"
	case message.NodeJoined:
		return "member", name + " joined", "alive"
	case message.NodeDraining:
		return "member", name + " is leaving", ""
	case message.NodeLeft:
		return "member", name + " left", ""
	case message.FaultBegan, message.NodeCorrupted:
		return "fault", h.Text, ""
	case message.FaultEnded:
		return "fault", "healed: " + h.Text, ""
	case message.Announced:
		return "drill", h.Text, ""
	}
	return string(h.What), h.Text, "" // from a newer launcher
}

// addElections adds an event for each change of leader. all is the output of election.Merge, which is sorted by company, so the
// record before a tenure is that of its predecessor. A company's first leader gets no event.
func (tl *Timeline) addElections(all []message.Tenure) {
	if tl.seenLeaders == nil {
		tl.seenLeaders = map[leaderTerm]bool{}
		tl.terms = map[message.CompanyID]uint64{}
		tl.leaderlessSince = map[message.CompanyID]int64{}
	}
	for i, t := range all {
		tl.terms[t.Company] = max(tl.terms[t.Company], t.Term)
		if t.Term == tl.terms[t.Company] {
			tl.leaderlessSince[t.Company] = t.ToMS // 0 while this tenure lasts
		}

		// A tenure gets an event if it follows one of the same company with another term, and has none yet.
		name := leaderTerm{t.Company, t.Term}
		firstOfCompany := i == 0 || all[i-1].Company != t.Company
		if firstOfCompany || all[i-1].Term == t.Term || tl.seenLeaders[name] {
			continue
		}
		tl.seenLeaders[name] = true
		text := fmt.Sprintf("%s: node %s elected leader in term %s", t.Company.Name(), t.Leader, message.TermText(t.Term))
		if t.GapMS >= 10 { // the time without a leader before this tenure; less than 10 ms would be shown as 0.00 s
			bound := ""
			if all[i-1].EndSeenBy == election.ByNobody { // nobody saw the previous tenure end, so the gap is an upper bound
				bound = "at most "
			}
			text += fmt.Sprintf(", after %s%.2f s without a leader", bound, float64(t.GapMS)/1000)
		}
		tl.add(Event{AtMS: t.FromMS, Kind: "leader", Text: text})
	}

	if len(tl.seenLeaders) > 2*len(all)+maxEvents && len(all) > 0 { // forget the terms that the election records have dropped
		clear(tl.seenLeaders)
		for _, t := range all {
			tl.seenLeaders[leaderTerm{t.Company, t.Term}] = true
		}
	}
}

// addRepairs adds an event for the discovery of each case of damage, and one for the end of its repair.
func (tl *Timeline) addRepairs(all []health.Repair) {
	for _, r := range all {
		found := r.Finding()
		if r.Stage == message.Disputed {
			found = r.Text
		}
		tl.add(Event{AtMS: r.FoundMS, Kind: "repair", Text: found})

		if r.Stage.Complete() {
			doneMS := max(r.DoneMS(), r.FoundMS+1) // events of one millisecond have no particular order
			tl.add(Event{AtMS: doneMS, Kind: "repair", Text: r.Progress()})
		}
	}
}

// addVerdict reports a changed verdict once it has lasted long enough, or at once if states arrive infrequently. tl.verdict is
// the last verdict that was reported, and tl.next is the current one, with the time at which it first appeared.
func (tl *Timeline) addVerdict(s *State) {
	now := verdictChange{state: s.State, atMS: s.AtMS, text: s.Verdict}
	for _, c := range s.Companies {
		if c.State == health.Unavailable {
			now.down += c.ID.String() + ","
		}
	}
	same := func(a, b verdictChange) bool { return a.state == b.state && a.down == b.down }
	switch {
	case tl.previous == nil: // there is nothing to compare with
		tl.verdict, tl.next = now, now
		return
	case same(now, tl.verdict): // nothing has changed, or the change did not last
		tl.next = now
		return
	case !same(now, tl.next): // another verdict, so the wait starts again
		tl.next = now
	}

	tl.next.text = now.text // use the latest text
	if s.AtMS-tl.next.atMS >= verdictDebounceMS || s.AtMS-tl.previous.AtMS >= slowPollMS {
		tl.verdict = tl.next
		tl.add(Event{AtMS: tl.next.atMS, Kind: "verdict", Text: tl.next.text})
	}
}

// addReachability sets n.SinceMS, and reports when a node becomes unreachable without a known cause, or reachable again.
func (tl *Timeline) addReachability(s *State, n *Node) {
	var was Node             // in the previous state
	var known, slowPoll bool // the previous state has the node; the previous state is too old for debouncing
	if tl.previous != nil {
		var i int
		i, known = slices.BinarySearchFunc(tl.previous.Nodes, n.ID, func(b Node, id message.NodeID) int {
			return cmp.Compare(b.ID, id)
		})
		if known {
			was = tl.previous.Nodes[i]
		}
		slowPoll = s.AtMS-tl.previous.AtMS >= slowPollMS
	}

	// Find when the node entered its state, unless the Collector has already set that. The first source that knows is used.
	switch c := tl.changed[n.ID]; {
	case n.SinceMS != 0:
	case c.state == n.State: // the launcher has logged the change
		n.SinceMS = c.atMS
	case was.State == n.State: // the state has not changed since the previous Tell
		n.SinceMS = was.SinceMS
	case known: // the node has changed its state since the previous Tell
		n.SinceMS = s.AtMS
	}

	// A "silent" node's process runs, but does not answer. A node that is dead or paused has an event from the launcher instead.
	quiet := n.State == "silent" || n.State == "unknown"
	debounced := n.SinceMS != 0 && (slowPoll || s.AtMS-n.SinceMS >= unreachableDebounceMS)
	switch {
	case quiet && debounced && !tl.silent[n.ID]:
		if tl.silent == nil {
			tl.silent = map[message.NodeID]bool{}
		}
		tl.silent[n.ID] = true
		tl.add(Event{AtMS: n.SinceMS, Kind: "node", Text: "node " + n.ID.String() + " is unreachable"})
	case !quiet && tl.silent[n.ID]:
		delete(tl.silent, n.ID)
		if n.State == "alive" {
			tl.add(Event{AtMS: s.AtMS, Kind: "node", Text: "node " + n.ID.String() + " is reachable again"})
		}
	}
}

// noteMoveCauses adds to causes the reasons, if s shows any, to replace the owners of a company.
func noteMoveCauses(causes map[message.NodeID]string, s *State, owners []message.NodeID) {
	for _, n := range s.Nodes {
		switch {
		case causes[n.ID] != "" || !slices.Contains(owners, n.ID): // keep the first reason, and skip other nodes
		case n.Leaving:
			causes[n.ID] = "was leaving the cluster"
		case n.State == "dead" || n.State == "paused":
			causes[n.ID] = "was " + n.State
		case n.Detector == "dead", n.State != "alive" && n.State != "starting":
			causes[n.ID] = "was unreachable"
		}
	}
}

// addOwnerChanges reports changes of the companies' voters, with their causes.
func (tl *Timeline) addOwnerChanges(before, now *State) {
	voters := func(c Company) (all []message.NodeID) {
		for _, o := range c.Owners {
			if c.IsVoter(o) {
				all = append(all, o.Node)
			}
		}
		return all
	}

	without := func(all, out []message.NodeID) []message.NodeID {
		return slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return slices.Contains(out, n) })
	}

	if tl.moveCauses == nil {
		tl.moveCauses = map[message.CompanyID]map[message.NodeID]string{}
	}
	for _, c := range now.Companies {
		i, known := slices.BinarySearchFunc(before.Companies, c.ID, func(b Company, id message.CompanyID) int {
			return cmp.Compare(b.ID, id)
		})
		if !known {
			continue
		}
		was := voters(before.Companies[i])
		is := voters(c)
		came := without(is, was)
		left := without(was, is)

		// A replacement takes several states: the new owner is first a learner, and then a voter. Collect the causes during all
		// that time, and keep them in moveCauses for as long as the company has learners.
		causes := tl.moveCauses[c.ID]
		delete(tl.moveCauses, c.ID)
		if len(c.Learners)+len(came)+len(left) == 0 {
			continue
		}

		if causes == nil {
			causes = map[message.NodeID]string{}
		}
		noteMoveCauses(causes, before, was)
		noteMoveCauses(causes, now, was)
		if len(c.Learners) > 0 { // the old owner may be back before its successor has caught up
			tl.moveCauses[c.ID] = causes
		}

		text := ""
		switch {
		case len(came) > 0 && len(left) > 0:
			text = fmt.Sprintf("%s: %s replaced %s", c.ID.Name(), nodes(came), nodes(left))
		case len(came) > 0:
			text = fmt.Sprintf("%s: added %s to the owners", c.ID.Name(), nodes(came))
		case len(left) > 0:
			text = fmt.Sprintf("%s: removed %s from the owners", c.ID.Name(), nodes(left))
		default: // there are only learners so far
			continue
		}

		// Add the cause: the condition of an owner that left or, failing that, what the kind of change implies.
		switch i := slices.IndexFunc(left, func(n message.NodeID) bool { return causes[n] != "" }); {
		case i >= 0:
			text += fmt.Sprintf(", because node %s %s", left[i], causes[left[i]])
		case len(left) == 0:
			text += ", because it had too few"
		case len(came) > 0:
			text += ", to balance the replicas"
		}
		tl.add(Event{AtMS: now.AtMS, Kind: "member", Text: text})
	}
}

// nodes returns a text such as "node 1" or "nodes 1,3".
func nodes(all []message.NodeID) string {
	words := make([]string, len(all))
	for i, n := range all {
		words[i] = n.String()
	}
	return plural.Noun(len(words), "node") + " " + strings.Join(words, ",")
}

// idsPerMS is the number of event IDs per millisecond. IDs stay exact in JavaScript for two more centuries.
const idsPerMS = 1 << 10

// add inserts an event. Its ID is derived from its time and a hash of its text. On a collision, the event that sorts first keeps
// the ID and the other takes the next one, so the result does not depend on the order of insertion. For the same reason, all
// events of one millisecond are evicted together.
func (tl *Timeline) add(e Event) {
	if e.AtMS <= tl.evictedMS || e.AtMS < tl.upMS {
		return
	}

	hash := uint64(14695981039346656037) // FNV-1a
	for _, b := range []byte(e.Text) {
		hash = (hash ^ uint64(b)) * 1099511628211
	}
	e.ID = uint64(e.AtMS)*idsPerMS + (hash>>32)%idsPerMS

	// Insert e, moving on to the next ID for as long as its ID is taken.
	for {
		i, taken := slices.BinarySearchFunc(tl.events, e.ID, func(x Event, id uint64) int {
			return cmp.Compare(x.ID, id)
		})
		if !taken {
			tl.events = slices.Insert(tl.events, i, e)
			if len(tl.events) > maxEvents {
				tl.evictedMS = tl.events[0].AtMS
				tl.events = slices.DeleteFunc(tl.events, func(x Event) bool { return x.AtMS == tl.evictedMS })
			}
			return
		}

		there := &tl.events[i]
		order := cmp.Or(
			cmp.Compare(e.AtMS, there.AtMS),
			cmp.Compare(e.Text, there.Text),
			cmp.Compare(e.Kind, there.Kind),
		)
		if order == 0 {
			return // the same event again (EVENT1)
		}
		if order < 0 { // e takes the ID, and the loop continues with the event that had it
			*there, e = e, *there
		}
		e.ID = e.ID/idsPerMS*idsPerMS + (e.ID+1)%idsPerMS // the next ID of the same millisecond, wrapping around
	}
}
