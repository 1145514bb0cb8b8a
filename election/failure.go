package election

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// evidence is what Explain knows. A campaign without a tenure has not necessarily lost, because only the candidate counts the votes.
type evidence struct {
	records   []Record
	tenures   []message.Tenure // merged
	campaigns []Campaign       // merged
	events    []message.LauncherEvent
}

// judge explains a campaign whose candidate no node has seen as the leader of its term.
func (ev evidence) judge(c Campaign) Failure {
	candidate := name(c.Candidate)
	inPreVote := len(c.Votes) == 0
	inSameTerm := func(t message.Tenure) bool { return t.Company == c.Company && t.Term == c.Term }
	lostToRival := slices.ContainsFunc(ev.tenures, inSameTerm)

	f := Failure{Campaign: c}
	switch {
	case lostToRival:
		f.Text = defeatText(c)
	case !inPreVote && !ev.candidateKnows(c):
		f.Undecided = true
		f.Text = fmt.Sprintf("%s voted for %s; no node that answered knows whether it won", votersText(c), candidate)
	case !ev.awaitsSteps(c):
		f.Text = defeatText(c)
	case inPreVote:
		f.Undecided = true
		f.Text = candidate + " has asked for pre-votes, and has no majority so far"
	default:
		f.Undecided = true
		f.Text = fmt.Sprintf("%s voted for %s, which has not received a majority of the votes so far", votersText(c), candidate)
	}
	return f
}

// candidateKnows reports whether the candidate's own record would show a victory. A node saves its record some time after a
// change, so it may forget a victory if it dies before the next leader is elected.
func (ev evidence) candidateKnows(c Campaign) bool {
	isOwn := func(x Campaign) bool {
		return x.Own && x.Company == c.Company && x.Term == c.Term && x.Candidate == c.Candidate
	}
	if !slices.ContainsFunc(ev.records, func(r Record) bool { return slices.ContainsFunc(r.Campaigns, isOwn) }) {
		return false
	}

	inLaterTerm := func(t message.Tenure) bool { return t.Company == c.Company && t.Term > c.Term }
	next := slices.IndexFunc(ev.tenures, inLaterTerm)
	return !slices.ContainsFunc(ev.events, func(e message.LauncherEvent) bool {
		died := e.What == message.NodeKilled || e.What == message.NodeDied
		beforeNextLeader := next < 0 || e.AtMS < ev.tenures[next].FromMS
		inTime := e.AtMS >= c.FromMS && beforeNextLeader
		return died && inTime && e.Node != nil && *e.Node == c.Candidate
	})
}

// awaitsSteps reports whether a campaign was active during a hold that still lasts, so that the user may yet deliver its votes.
func (ev evidence) awaitsSteps(c Campaign) bool {
	newerTenure := func(t message.Tenure) bool { return t.Company == c.Company && t.Term > c.Term }
	newerCampaign := func(x Campaign) bool { return x.Company == c.Company && x.Term > c.Term }
	if slices.ContainsFunc(ev.tenures, newerTenure) || slices.ContainsFunc(ev.campaigns, newerCampaign) {
		return false
	}

	hold := "raft hold " + c.Company.String()
	for _, e := range slices.Backward(ev.events) {
		if e.Text == hold || strings.HasPrefix(e.Text, hold+" ") {
			return e.What == message.FaultBegan && e.AtMS <= c.ToMS
		}
	}
	return false
}

// defeatText explains a campaign that has lost.
func defeatText(c Campaign) string {
	if len(c.Votes) > 0 {
		return fmt.Sprintf("%s was not elected; %s voted for it, but no majority reached it in time", name(c.Candidate), votersText(c))
	}

	text := name(c.Candidate) + " got no majority in the pre-vote"
	const longEnoughToMentionMS = 100
	if c.ToMS-c.FromMS >= longEnoughToMentionMS {
		text += " (it tried for " + durationText(c.ToMS-c.FromMS) + ")"
	}
	return text
}

func votersText(c Campaign) string {
	voters := make([]string, len(c.Votes))
	for i, n := range c.Votes {
		voters[i] = name(n)
	}
	return strings.Join(voters, ", ")
}
