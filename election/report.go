package election

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// Term is a tenure, with the election that began it.
type Term struct {
	message.Tenure
	Cause string           `json:"cause"`
	Votes []message.NodeID `json:"votes"` // those that the nodes that answered have seen
	Text  string           `json:"text"`  // why the election took place
}

// Failure is a campaign that is not known to have won.
type Failure struct {
	Campaign
	Text string `json:"text"`
	// Undecided is set if the campaign is not known to have lost either. Its candidate may have won and died before it told
	// anyone, or its messages may be waiting in a hold.
	Undecided bool `json:"undecided,omitempty"`
}

// Report is the history of a cluster's elections. Its lists are sorted by company and term.
type Report struct {
	Terms    []Term
	Failures []Failure
}

// Explain merges the records of several nodes into a report. events is the launcher's log of injected faults and of nodes that
// stopped or started, which may be empty.
func Explain(records []Record, events []message.LauncherEvent) (r Report) {
	histories := make([][]message.Tenure, len(records))
	for i := range records {
		histories[i] = records[i].Tenures
	}
	tenures := Merge(histories...)

	// Match each campaign with the leader of its term, to tell winners from failures.
	type key struct {
		company message.CompanyID
		term    uint64
	}
	leaders := map[key]message.NodeID{}
	won := map[key]Campaign{}
	for _, t := range tenures {
		leaders[key{t.Company, t.Term}] = t.Leader
	}
	known := evidence{records, tenures, mergeCampaigns(records), events}
	for _, c := range known.campaigns {
		leader, elected := leaders[key{c.Company, c.Term}]
		switch {
		case elected && leader == c.Candidate:
			won[key{c.Company, c.Term}] = c
		case len(c.Votes) > 0 || c.Cause != Start: // at a start, pre-votes fail until enough nodes are up
			c.Votes = append([]message.NodeID{}, c.Votes...) // not nil, so that JSON has an empty list
			c.Own = false                                    // it describes one node's record, and means nothing in a merged report
			r.Failures = append(r.Failures, known.judge(c))
		}
	}

	// Explain each tenure by the campaign that won it, and by the tenure before it.
	for i, t := range tenures {
		c, ok := won[key{t.Company, t.Term}]
		if !ok {
			c.Cause = Unknown
		}
		old := message.Tenure{Leader: message.NoNode}
		if i > 0 && tenures[i-1].Company == t.Company {
			old = tenures[i-1]
		}
		if old.Term == t.Term { // a second tenure in the same term needed no election
			c = Campaign{Cause: Resumed}
		}
		// If the launcher knows that the current leader is down, end its tenure, although its followers have not noticed yet.
		// downSince returns 0 for a leader that is up, and a ToMS of 0 marks the current tenure.
		if at := downSince(events, t.Leader); t.ToMS == 0 && at >= t.FromMS {
			t.ToMS = at
		}
		r.Terms = append(r.Terms, Term{
			Tenure: t,
			Cause:  c.Cause,
			Votes:  append([]message.NodeID{}, c.Votes...),
			Text:   causeText(c, old, t, events),
		})
	}
	return r
}

// downSince returns when a node died or was paused, if that is the node's last event. Otherwise it returns 0.
func downSince(events []message.LauncherEvent, node message.NodeID) (atMS int64) {
	for _, e := range events {
		switch {
		case e.Node == nil || *e.Node != node: // about something else
		case e.What == message.NodeKilled, e.What == message.NodeDied, e.What == message.NodePaused:
			atMS = e.AtMS
		default:
			atMS = 0
		}
	}
	return atMS
}

func name(n message.NodeID) string { return "n" + n.String() }

// causeText explains the election that began tenure t. c is the campaign that won it, and old is the previous tenure, whose
// leader is NoNode if no previous tenure is known.
func causeText(c Campaign, old, t message.Tenure, events []message.LauncherEvent) string {
	winner := name(t.Leader)
	before := "the leader"
	if old.Leader != message.NoNode && old.Leader != t.Leader {
		before = name(old.Leader)
	}

	switch c.Cause {
	case Start:
		return winner + " started and found no leader"
	case Transfer:
		return before + " handed over to " + winner + " on request"
	case Rebalance:
		return before + " handed over to " + winner + " to rebalance the cluster"
	case SlowDisk:
		return before + " handed over to " + winner + " because its own disk was slow"
	case Unfit:
		return before + " handed over to " + winner + " because its own replica was damaged or stuck"
	case Shutdown:
		return before + " handed over to " + winner + " before it shut down"
	case Resumed:
		return winner + " was not heard for " + durationText(t.GapMS) + ", and then continued its term"
	case Timeout:
		return timeoutText(c, old, t, events, winner, before)
	}
	return "no node that answered saw the election"
}

// timeoutText is causeText for an election that followed a timeout. winner and before name the new and the old leader.
func timeoutText(c Campaign, old, t message.Tenure, events []message.LauncherEvent, winner, before string) string {
	text := winner + " heard nothing from " + before
	switch {
	case old.Leader == t.Leader:
		text = winner + " had lost its majority, and was elected again"
	case c.SilentMS > 0:
		text += " for " + durationText(c.SilentMS)
	}
	if fault := faultText(events, old, c.FromMS); fault != "" {
		text += "; " + fault
	}
	return text
}

// faultText names the likely reason for a campaign that began at atMS. It replays the launcher's events up to that time. If the
// leader of the tenure old had been killed or paused, or had died, it says so. Otherwise it lists the injected faults that were in
// effect. It returns "" if it finds neither.
func faultText(events []message.LauncherEvent, old message.Tenure, atMS int64) string {
	fate := ""
	faults := []string{}
	for _, e := range events {
		onLeader := e.Node != nil && *e.Node == old.Leader && e.AtMS >= old.FromMS
		// The order matters: the two cases with an empty body skip an event for all the cases below them.
		switch {
		case e.AtMS > atMS: // after the campaign began
		case e.What == message.FaultBegan:
			faults = append(faults, e.Text)
		case e.What == message.FaultEnded: // ends every fault whose description begins with the event's text
			faults = slices.DeleteFunc(faults, func(f string) bool { return strings.HasPrefix(f, e.Text) })
		case !onLeader: // the remaining events matter only if they hit the leader during its tenure
		case e.What == message.NodeKilled:
			fate = " had been killed"
		case e.What == message.NodeDied:
			fate = " had died"
		case e.What == message.NodePaused:
			fate = " had been paused"
		case e.What == message.NodeResumed:
			fate = ""
		}
	}

	switch {
	case fate != "":
		return name(old.Leader) + fate
	case len(faults) > 0:
		return "faults in effect: " + strings.Join(faults, ", ")
	}
	return ""
}

func durationText(ms int64) string {
	if ms < 1000 {
		return fmt.Sprintf("%d ms", ms)
	}
	return fmt.Sprintf("%.1f s", float64(ms)/1000)
}
