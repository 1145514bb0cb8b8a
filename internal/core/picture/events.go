package picture

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/health"
	"dmalloc/message"
)

const (
	maxEvents = 200 // that a story keeps; the oldest are forgotten

	// Milliseconds that something must last to be told. During each election, something is unavailable; and an answer may be late.
	verdictDebounceMS     = 1000
	unreachableDebounceMS = 3000
	slowPollMS            = 5000 // between two states: what is new in the second one is told at once
)

// Story tells what happened, from all who saw something of it: the launcher's chronicle, the nodes' elections, and the states one
// after the other. The zero Story is ready. It has no lock.
//
//	EVENT1  What happened is told once, however many saw it and however often they say so.
//	EVENT2  The order in which witnesses are heard does not matter, and states may come rarely.
//	EVENT3  Events are in the order of their times, and so are their ids. The same event has the same id on every node.
type Story struct {
	upMS            int64   // when the launcher had all nodes running; what was before is not told
	events          []Event // by id
	evictedMS       int64   // events up to then are forgotten
	seenLeaders     map[leaderTerm]bool
	changed         map[message.NodeID]change // what the chronicle last said of the node's process
	silent          map[message.NodeID]bool   // it was told that the node does not answer
	leaderlessSince map[message.CompanyID]int64
	terms           map[message.CompanyID]uint64 // the greatest of which the elections told
	previous        *State
	verdict         verdictChange // the one that was told last
	next            verdictChange // another one, which has to last
}

// tenure names a leadership.
type leaderTerm struct {
	company message.CompanyID
	term    uint64
}

// change is the state into which a node came.
type change struct {
	state string
	atMS  int64
}

// judgement is what is told of a verdict: how well the cluster works, and which companies cannot be used.
type verdictChange struct {
	state health.State
	down  string
	atMS  int64
	text  string
}

// Tell takes in the next state, and what the launcher and the elections have to say, and puts into the state what happened: its
// Events, and since when its nodes are as they are, and its companies without a leader.
func (y *Story) Tell(s *State, eventLog []message.Happening, elections []message.Tenure) {
	for _, h := range eventLog {
		if h.What == message.ClusterUp { // how it came up is no news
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

// Behind says whether a state has leaders of which the elections have not told yet.
func (y *Story) Behind(s *State) bool {
	return slices.ContainsFunc(s.Companies, func(c Company) bool { return c.Leader != nil && c.Term > y.terms[c.ID] })
}

// slim is what a story remembers of a state.
func (s *State) slim() *State {
	t := &State{AtMS: s.AtMS, Companies: make([]Company, len(s.Companies))}
	for _, n := range s.Nodes {
		t.Nodes = append(t.Nodes, Node{ID: n.ID, State: n.State, SinceMS: n.SinceMS})
	}
	for i, c := range s.Companies {
		t.Companies[i] = Company{ID: c.ID, Owners: slices.Clone(c.Owners)}
	}
	return t
}

// hear takes in the chronicle.
func (y *Story) addLauncherEvents(all []message.Happening) {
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
		case message.NodeGoesOn:
			text, state = "node "+node.String()+" resumed", "alive"
		case message.NodeStarts:
			text, state = strings.TrimSpace("node "+node.String()+" is starting "+h.Text), "starting"
		case message.NodeIsBack:
			text, state = "node "+node.String()+" restarted and caught up", "alive"
		case message.NodeJoined:
			kind, text, state = "member", "node "+node.String()+" joined", "alive"
		case message.NodeLeaves:
			kind, text = "member", "node "+node.String()+" is leaving"
		case message.NodeLeft:
			kind, text = "member", "node "+node.String()+" left"
		case message.FaultBegan:
			kind, text = "fault", h.Text
		case message.FaultEnded:
			kind, text = "fault", "healed: "+h.Text
		case message.Announced:
			kind, text = "drill", h.Text
		default: // of a newer launcher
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

// elected takes in the tenures of all companies, as election.Merge has them. How a company got its first leader is no news.
func (y *Story) addElections(all []message.Tenure) {
	if y.seenLeaders == nil {
		y.seenLeaders, y.terms, y.leaderlessSince = map[leaderTerm]bool{}, map[message.CompanyID]uint64{}, map[message.CompanyID]int64{}
	}
	for i, t := range all {
		y.terms[t.Company] = max(y.terms[t.Company], t.Term)
		if t.Term == y.terms[t.Company] {
			y.leaderlessSince[t.Company] = t.ToMS
		}
		name := leaderTerm{t.Company, t.Term}
		if i == 0 || all[i-1].Company != t.Company || y.seenLeaders[name] {
			continue
		}
		y.seenLeaders[name] = true
		text := fmt.Sprintf("%s: node %s elected leader in term %s", t.Company.Name(), t.Leader, message.TermText(t.Term))
		if t.GapMS >= 10 {
			text += fmt.Sprintf(", after %.2f s without a leader", float64(t.GapMS)/1000)
		}
		y.add(Event{AtMS: t.FromMS, Kind: "leader", Text: text})
	}
	if len(y.seenLeaders) > 2*len(all)+maxEvents && len(all) > 0 { // the elections have forgotten the others
		clear(y.seenLeaders)
		for _, t := range all {
			y.seenLeaders[leaderTerm{t.Company, t.Term}] = true
		}
	}
}

// judged tells a change of the judgement once it has lasted, or if nobody looked in the meantime.
func (y *Story) addVerdict(s *State) {
	now := verdictChange{state: s.State, atMS: s.AtMS, text: s.Verdict}
	for _, c := range s.Companies {
		if c.State == health.Unavailable {
			now.down += c.ID.String() + ","
		}
	}
	same := func(a, b verdictChange) bool { return a.state == b.state && a.down == b.down }
	switch {
	case y.previous == nil: // what was before is not known
		y.verdict, y.next = now, now
		return
	case same(now, y.verdict):
		y.next = now
		return
	case !same(now, y.next):
		y.next = now
	}
	y.next.text = now.text // the newest words
	if s.AtMS-y.next.atMS >= verdictDebounceMS || s.AtMS-y.previous.AtMS >= slowPollMS {
		y.verdict = y.next
		y.add(Event{AtMS: y.next.atMS, Kind: "verdict", Text: y.next.text})
	}
}

// answers finds since when a node is as it is, and tells if it is silent though its process runs, or if nobody knows why.
func (y *Story) addReachability(s *State, n *Node) {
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

// moved tells which nodes have taken the places of others.
func (y *Story) addOwnerChanges(before, now *State) {
	voters := func(c Company) (all []message.NodeID) {
		for _, o := range c.Owners {
			if o.Mark != Joins {
				all = append(all, o.Node)
			}
		}
		return all
	}
	without := func(all, out []message.NodeID) []message.NodeID {
		return slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return slices.Contains(out, n) })
	}
	for _, c := range now.Companies {
		i, known := slices.BinarySearchFunc(before.Companies, c.ID, func(b Company, id message.CompanyID) int { return cmp.Compare(b.ID, id) })
		if !known {
			continue
		}
		was, is := voters(before.Companies[i]), voters(c)
		came, left := without(is, was), without(was, is)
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

// idsEach is how many ids a millisecond has. With them, an id stays exact in JavaScript for two more centuries.
const idsPerMS = 1 << 10

// add puts an event into its place. Its id is made of its time and its text. If two events want one id, the text that sorts
// first has it, and the other takes the next: so the order in which they come does not matter. For the same reason
// the events of one millisecond are forgotten together.
func (y *Story) add(e Event) {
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
