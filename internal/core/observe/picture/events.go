package picture

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/election"
	"dmalloc/internal/core/observe/health"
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
type Timeline struct {
	upMS            int64   // when the launcher had started all nodes; earlier events are omitted
	events          []Event // by id
	evictedMS       int64   // events up to this time have been evicted
	seenLeaders     map[leaderTerm]bool
	changed         map[message.NodeID]change // the latest state of each node's process in the event log
	silent          map[message.NodeID]bool   // nodes that were reported as unreachable
	leaderlessSince map[message.CompanyID]int64
	terms           map[message.CompanyID]uint64                    // the highest term in the election records
	moveCauses      map[message.CompanyID]map[message.NodeID]string // while a company has learners: why an owner may be replaced
	previous        *State
	verdict         verdictChange // the last one reported
	next            verdictChange // the candidate that is being debounced
}

// leaderTerm identifies one leadership of a company.
type leaderTerm struct {
	company message.CompanyID
	term    uint64
}

// change is a node's transition to a state.
type change struct {
	state string
	atMS  int64
}

// verdictChange is a health verdict. Two count as equal if they have the same state and the same unavailable companies.
type verdictChange struct {
	state health.State
	down  string
	atMS  int64
	text  string
}

// Tell adds the next state, the launcher's event log and the election records to the timeline. It then fills in s.Events, the
// time of each node's last state change, and the time at which each leaderless company lost its leader.
func (y *Timeline) Tell(s *State, eventLog []message.LauncherEvent, elections []message.Tenure) {
	for _, h := range eventLog {
		if h.What == message.ClusterUp { // omit the events of the startup
			y.upMS = max(y.upMS, h.AtMS)
			y.events = slices.DeleteFunc(y.events, func(e Event) bool { return e.AtMS < y.upMS })
		}
	}
	y.addLauncherEvents(eventLog)
	y.addElections(elections)
	y.addVerdict(s)
	for i := range s.Nodes {
		y.addReachability(s, &s.Nodes[i])
	}
	if y.previous != nil {
		y.addOwnerChanges(y.previous, s)
	}
	s.Events = nonNil(slices.Clone(y.events))
	for i := range s.Companies {
		if c := &s.Companies[i]; c.LostMS == 0 && c.Leader == nil {
			c.LostMS = y.leaderlessSince[c.ID]
		}
	}
	y.previous = s.slim()
}

// Behind reports whether s has leaders that are missing from the election records so far.
func (y *Timeline) Behind(s *State) bool {
	return slices.ContainsFunc(s.Companies, func(c Company) bool { return c.Leader != nil && c.Term > y.terms[c.ID] })
}

// slim returns the part of s that a Timeline retains.
func (s *State) slim() *State {
	t := &State{AtMS: s.AtMS, Companies: make([]Company, len(s.Companies))}
	for _, n := range s.Nodes {
		t.Nodes = append(t.Nodes, Node{ID: n.ID, State: n.State, Detector: n.Detector, SinceMS: n.SinceMS, Leaving: n.Leaving})
	}
	for i, c := range s.Companies {
		t.Companies[i] = Company{ID: c.ID, Owners: slices.Clone(c.Owners), Learners: c.Learners}
	}
	return t
}

// addLauncherEvents adds the entries of the launcher's event log.
func (y *Timeline) addLauncherEvents(all []message.LauncherEvent) {
	for _, h := range all {
		node := message.NoNode
		if h.Node != nil {
			node = *h.Node
		}
		kind, text, state := "node", "", ""
		switch h.What {
		case message.ClusterUp:
			kind, text = "member", "the cluster is up"
		case message.NodeKilled:
			text, state = "node "+node.String()+" killed", "dead"
			if h.Text != "" {
				text += " (" + h.Text + ")"
			}
		case message.NodeDied:
			text, state = "node "+node.String()+" died unexpectedly", "dead"
			if h.Text != "" {
				text += " (" + h.Text + ")"
			}
		case message.NodePaused:
			text, state = "node "+node.String()+" paused", "paused"
		case message.NodeResumed:
			text, state = "node "+node.String()+" resumed", "alive"
		case message.NodeRestarted:
			text, state = strings.TrimSpace("node "+node.String()+" is starting "+h.Text), "starting"
		case message.NodeCaughtUp:
			text, state = "node "+node.String()+" is running again", "alive"
		case message.NodeJoined:
			kind, text, state = "member", "node "+node.String()+" joined", "alive"
		case message.NodeDraining:
			kind, text = "member", "node "+node.String()+" is leaving"
		case message.NodeLeft:
			kind, text = "member", "node "+node.String()+" left"
		case message.FaultBegan:
			kind, text = "fault", h.Text
		case message.FaultEnded:
			kind, text = "fault", "healed: "+h.Text
		case message.Announced:
			kind, text = "drill", h.Text
		default: // from a newer launcher
			kind, text = string(h.What), h.Text
		}
		if state != "" && h.AtMS >= y.changed[node].atMS {
			if y.changed == nil {
				y.changed = map[message.NodeID]change{}
			}
			y.changed[node] = change{state, h.AtMS}
		}
		y.add(Event{AtMS: h.AtMS, Kind: kind, Text: text})
	}
}

// addElections adds the leader changes in the output of election.Merge. It omits each company's first leader.
func (y *Timeline) addElections(all []message.Tenure) {
	if y.seenLeaders == nil {
		y.seenLeaders, y.terms, y.leaderlessSince = map[leaderTerm]bool{}, map[message.CompanyID]uint64{}, map[message.CompanyID]int64{}
	}
	for i, t := range all {
		y.terms[t.Company] = max(y.terms[t.Company], t.Term)
		if t.Term == y.terms[t.Company] {
			y.leaderlessSince[t.Company] = t.ToMS
		}
		name := leaderTerm{t.Company, t.Term}
		if i == 0 || all[i-1].Company != t.Company || all[i-1].Term == t.Term || y.seenLeaders[name] {
			continue
		}
		y.seenLeaders[name] = true
		text := fmt.Sprintf("%s: node %s elected leader in term %s", t.Company.Name(), t.Leader, message.TermText(t.Term))
		if t.GapMS >= 10 {
			bound := ""
			if all[i-1].EndSeenBy == election.ByNobody {
				bound = "at most "
			}
			text += fmt.Sprintf(", after %s%.2f s without a leader", bound, float64(t.GapMS)/1000)
		}
		y.add(Event{AtMS: t.FromMS, Kind: "leader", Text: text})
	}
	if len(y.seenLeaders) > 2*len(all)+maxEvents && len(all) > 0 { // forget the terms that the election records have dropped
		clear(y.seenLeaders)
		for _, t := range all {
			y.seenLeaders[leaderTerm{t.Company, t.Term}] = true
		}
	}
}

// addVerdict reports a changed verdict once it has lasted long enough, or at once if states arrive infrequently.
func (y *Timeline) addVerdict(s *State) {
	now := verdictChange{state: s.State, atMS: s.AtMS, text: s.Verdict}
	for _, c := range s.Companies {
		if c.State == health.Unavailable {
			now.down += c.ID.String() + ","
		}
	}
	same := func(a, b verdictChange) bool { return a.state == b.state && a.down == b.down }
	switch {
	case y.previous == nil: // there is nothing to compare with
		y.verdict, y.next = now, now
		return
	case same(now, y.verdict):
		y.next = now
		return
	case !same(now, y.next):
		y.next = now
	}
	y.next.text = now.text // use the latest text
	if s.AtMS-y.next.atMS >= verdictDebounceMS || s.AtMS-y.previous.AtMS >= slowPollMS {
		y.verdict = y.next
		y.add(Event{AtMS: y.next.atMS, Kind: "verdict", Text: y.next.text})
	}
}

// addReachability sets n.SinceMS, and reports when a node becomes unreachable without a known cause, or reachable again.
func (y *Timeline) addReachability(s *State, n *Node) {
	was, known, rare := Node{}, false, false
	if y.previous != nil {
		var i int
		if i, known = slices.BinarySearchFunc(y.previous.Nodes, n.ID, func(b Node, id message.NodeID) int { return cmp.Compare(b.ID, id) }); known {
			was = y.previous.Nodes[i]
		}
		rare = s.AtMS-y.previous.AtMS >= slowPollMS
	}
	switch c := y.changed[n.ID]; {
	case n.SinceMS != 0:
	case c.state == n.State:
		n.SinceMS = c.atMS
	case was.State == n.State:
		n.SinceMS = was.SinceMS
	case known:
		n.SinceMS = s.AtMS
	}
	quiet := n.State == "silent" || n.State == "unknown"
	switch {
	case quiet && !y.silent[n.ID] && n.SinceMS != 0 && (rare || s.AtMS-n.SinceMS >= unreachableDebounceMS):
		if y.silent == nil {
			y.silent = map[message.NodeID]bool{}
		}
		y.silent[n.ID] = true
		y.add(Event{AtMS: n.SinceMS, Kind: "node", Text: "node " + n.ID.String() + " is unreachable"})
	case !quiet && y.silent[n.ID]:
		delete(y.silent, n.ID)
		if n.State == "alive" {
			y.add(Event{AtMS: s.AtMS, Kind: "node", Text: "node " + n.ID.String() + " is reachable again"})
		}
	}
}

// noteMoveCauses adds to causes the reasons, if s shows any, to replace the owners of a company.
func noteMoveCauses(causes map[message.NodeID]string, s *State, owners []message.NodeID) {
	for _, n := range s.Nodes {
		switch {
		case causes[n.ID] != "" || !slices.Contains(owners, n.ID):
		case n.Leaving:
			causes[n.ID] = "was leaving the cluster"
		case n.State == "dead" || n.State == "paused":
			causes[n.ID] = "was " + n.State
		case n.State != "alive" && n.State != "starting" || n.Detector == "dead":
			causes[n.ID] = "was unreachable"
		}
	}
}

// addOwnerChanges reports changes of the companies' voters, with their causes.
func (y *Timeline) addOwnerChanges(before, now *State) {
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
	if y.moveCauses == nil {
		y.moveCauses = map[message.CompanyID]map[message.NodeID]string{}
	}
	for _, c := range now.Companies {
		i, known := slices.BinarySearchFunc(before.Companies, c.ID, func(b Company, id message.CompanyID) int { return cmp.Compare(b.ID, id) })
		if !known {
			continue
		}
		was, is := voters(before.Companies[i]), voters(c)
		came, left := without(is, was), without(was, is)
		causes := y.moveCauses[c.ID]
		if delete(y.moveCauses, c.ID); len(c.Learners)+len(came)+len(left) == 0 {
			continue
		}
		if causes == nil {
			causes = map[message.NodeID]string{}
		}
		noteMoveCauses(causes, before, was)
		if noteMoveCauses(causes, now, was); len(c.Learners) > 0 { // the old owner may be back before its successor has caught up
			y.moveCauses[c.ID] = causes
		}
		text := ""
		switch {
		case len(came) > 0 && len(left) > 0:
			text = fmt.Sprintf("%s: %s replaced %s", c.ID.Name(), nodes(came), nodes(left))
		case len(came) > 0:
			text = fmt.Sprintf("%s: added %s to the owners", c.ID.Name(), nodes(came))
		case len(left) > 0:
			text = fmt.Sprintf("%s: removed %s from the owners", c.ID.Name(), nodes(left))
		default:
			continue
		}
		switch i := slices.IndexFunc(left, func(n message.NodeID) bool { return causes[n] != "" }); {
		case i >= 0:
			text += fmt.Sprintf(", because node %s %s", left[i], causes[left[i]])
		case len(left) == 0:
			text += ", because it had too few"
		case len(came) > 0:
			text += ", to balance the replicas"
		}
		y.add(Event{AtMS: now.AtMS, Kind: "member", Text: text})
	}
}

func nodes(all []message.NodeID) string {
	words := make([]string, len(all))
	for i, n := range all {
		words[i] = n.String()
	}
	if len(words) == 1 {
		return "node " + words[0]
	}
	return "nodes " + strings.Join(words, ",")
}

// idsPerMS is the number of event IDs per millisecond. IDs stay exact in JavaScript for two more centuries.
const idsPerMS = 1 << 10

// add inserts an event. Its ID is derived from its time and a hash of its text. On a collision, the event that sorts first keeps
// the ID and the other takes the next one, so the result does not depend on the order of insertion. For the same reason, all
// events of one millisecond are evicted together.
func (y *Timeline) add(e Event) {
	if e.AtMS <= y.evictedMS || e.AtMS < y.upMS {
		return
	}
	hash := uint64(14695981039346656037) // FNV-1a
	for _, b := range []byte(e.Text) {
		hash = (hash ^ uint64(b)) * 1099511628211
	}
	e.ID = uint64(e.AtMS)*idsPerMS + (hash>>32)%idsPerMS
	for {
		i, taken := slices.BinarySearchFunc(y.events, e.ID, func(x Event, id uint64) int { return cmp.Compare(x.ID, id) })
		if !taken {
			if y.events = slices.Insert(y.events, i, e); len(y.events) > maxEvents {
				y.evictedMS = y.events[0].AtMS
				y.events = slices.DeleteFunc(y.events, func(x Event) bool { return x.AtMS == y.evictedMS })
			}
			return
		}
		there := &y.events[i]
		order := cmp.Or(cmp.Compare(e.AtMS, there.AtMS), cmp.Compare(e.Text, there.Text), cmp.Compare(e.Kind, there.Kind))
		if order == 0 {
			return
		}
		if order < 0 {
			*there, e = e, *there
		}
		e.ID = e.ID/idsPerMS*idsPerMS + (e.ID+1)%idsPerMS
	}
}
