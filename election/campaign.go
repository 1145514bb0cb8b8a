package election

import (
	"cmp"
	"maps"
	"slices"

	"dmalloc/message"
)

// The causes of an election.
const (
	Start     = "start"     // the candidate had known no leader since its process started
	Timeout   = "timeout"   // the candidate's election timer expired
	Transfer  = "transfer"  // a user moved the leadership
	Rebalance = "rebalance" // the cluster moved the leadership
	Shutdown  = "shutdown"  // the leader handed over before a planned stop
	SlowDisk  = "slow_disk" // the leader handed over because its disk was much slower than the others
	Unfit     = "unfit"     // the leader handed over because it was damaged, or could not apply entries
	Resumed   = "resumed"   // there was no election: the leader was silent, and then continued its term
	Unknown   = "unknown"   // no node that answered saw the election
)

// isAutomaticHandover reports whether a cause is a leadership transfer that no user requested.
func isAutomaticHandover(cause string) bool {
	return cause == Rebalance || cause == Shutdown || cause == SlowDisk || cause == Unfit
}

// The Values of an ELECTIONS request.
const (
	AskTenures = 0
	AskRecord  = 1
)

// Ballot is a message of an election that a node sent or received. The fields of its Vote say what kind it is. For is the
// candidate, By is the voter, and Yes is false in a refusal. Trial marks a pre-vote: Raft's non-binding poll, which a candidate
// must win before it starts a real election.
//
//	            Trial                     not Trial
//	For == By   request for a pre-vote    request for votes, which also counts as the candidate's own vote
//	For != By   reply to that request     vote
type Ballot struct {
	message.Vote
	// The remaining fields are set in a request, from what the observing node knows.
	Own      bool   // the observer is the candidate
	Cause    string // why the candidate stands: one of the causes above
	SilentMS int64  // since the observer last heard from a leader
}

// Campaign is one node's attempt to become the leader in one term.
type Campaign struct {
	Company   message.CompanyID `json:"company"`
	Term      uint64            `json:"term"`
	Candidate message.NodeID    `json:"candidate"`
	Cause     string            `json:"cause"`
	Votes     []message.NodeID  `json:"votes"`               // sorted; empty if it did not get past the pre-vote
	FromMS    int64             `json:"from_ms"`             // its first request
	ToMS      int64             `json:"to_ms"`               // its last request
	SilentMS  int64             `json:"silent_ms,omitempty"` // how long the candidate had heard no leader; 0 if unknown
	Own       bool              `json:"own,omitempty"`       // the candidate recorded it
}

// Record is all that a History has recorded.
type Record struct {
	Tenures   []message.Tenure `json:"tenures"`
	Campaigns []Campaign       `json:"campaigns"`
}

// Count records a ballot seen at the time at, and reports whether it began a campaign or added a vote to one.
//
// The history has one campaign for each term and candidate. But a node that cannot win a pre-vote does not raise its term, so it
// may stand for the same term again much later. Its new campaign then replaces the old one. supersededBy tells the two apart, for
// example by a pause of more than pauseMS between the requests.
func (h *History) Count(b Ballot, at, pauseMS int64) (changed bool) {
	request := b.For == b.By
	preVoteReply := b.Trial && !request
	// Only requests and binding votes are recorded. A refusal or a reply to a pre-vote adds nothing to a campaign.
	if b.Company > message.MaxCompany || !b.Yes || preVoteReply {
		return false
	}

	// Only a request can begin a campaign. It may also replace an abandoned one of the same candidate and term.
	w := h.company(b.Company)
	c := w.campaign(b.Term, b.For)
	if c == nil && !request {
		return false
	}
	begins := c == nil || (request && c.supersededBy(b, at, pauseMS))
	if c == nil {
		w.addCampaign(Campaign{})
		c = &w.campaigns[len(w.campaigns)-1]
	}
	if begins {
		*c = Campaign{
			Company:   b.Company,
			Term:      b.Term,
			Candidate: b.For,
			Cause:     b.Cause,
			FromMS:    at,
			Own:       b.Own,
		}
		if b.Own && b.Cause == Timeout { // only the candidate knows the silence that made its timer expire
			c.SilentMS = b.SilentMS
		}
		changed = true
	}

	// Add what the ballot says to the campaign.
	if request {
		c.ToMS = at
	}
	// An automatic handover is the most specific cause, which few nodes know, so it replaces whatever was recorded.
	if isAutomaticHandover(b.Cause) {
		c.Cause = b.Cause
	}
	if !b.Trial && !slices.Contains(c.Votes, b.By) {
		c.Votes = union(c.Votes, []message.NodeID{b.By})
		changed = true
	}
	return changed
}

// supersededBy reports whether a request of the same candidate in the same term begins a new campaign, which replaces c. It does
// if c never got past the pre-vote, and there is evidence that the candidate had given c up.
func (c *Campaign) supersededBy(request Ballot, at, pauseMS int64) bool {
	if len(c.Votes) > 0 {
		return false // c got past the pre-vote
	}
	paused := at-c.ToMS > pauseMS
	// at-SilentMS is when the candidate last heard a leader. If that was after c's last request, c had ended by then.
	heardLeaderSince := request.Own && request.Cause == Timeout && at-request.SilentMS > c.ToMS
	handover := request.Cause != Timeout && request.Cause != Start // a leader asked the candidate to take over
	return paused || heardLeaderSince || handover
}

// Won records that the observing node has won a term. It adds a campaign only if there is none, as in a company with a single
// voter, which wins without exchanging any ballots.
func (h *History) Won(company message.CompanyID, term uint64, node message.NodeID, at int64) {
	if _, ok := h.Campaign(company, term, node); !ok {
		vote := message.Vote{Company: company, Term: term, For: node, By: node, Yes: true}
		const noPause = 0 // there is no earlier request that this one could continue
		h.Count(Ballot{Vote: vote, Own: true, Cause: Start}, at, noPause)
	}
}

// Campaign returns a node's campaign in a term.
func (h *History) Campaign(company message.CompanyID, term uint64, candidate message.NodeID) (Campaign, bool) {
	if w := h.companies[company]; w != nil {
		if c := w.campaign(term, candidate); c != nil {
			return *c, true
		}
	}
	return Campaign{}, false
}

func (w *companyHistory) campaign(term uint64, candidate message.NodeID) *Campaign {
	for i := len(w.campaigns) - 1; i >= 0; i-- {
		if c := &w.campaigns[i]; c.Term == term && c.Candidate == candidate {
			return c
		}
	}
	return nil
}

func (w *companyHistory) addCampaign(c Campaign) {
	if len(w.campaigns) >= maxCampaigns { // ELECTION5
		w.campaigns = slices.Delete(w.campaigns, 0, 1)
	}
	w.campaigns = append(w.campaigns, c)
}

// union returns the sorted nodes of both lists in a new slice, so that a Record may share the old one.
func union(a, b []message.NodeID) []message.NodeID {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// Record returns the newest tenures and campaigns, at most limit of each for each company.
func (h *History) Record(limit int) (r Record) {
	for _, id := range slices.Sorted(maps.Keys(h.companies)) {
		w := h.companies[id]
		r.Tenures = append(r.Tenures, w.tenures[max(0, len(w.tenures)-limit):]...)
		r.Campaigns = append(r.Campaigns, w.campaigns[max(0, len(w.campaigns)-limit):]...)
	}
	return r
}

// Checkpoint returns the record to save to disk. The record is read only after a restart, when the node cannot know how long its
// open tenures went on. Checkpoint therefore ends each of them at the last sign of its leader, and marks the end as ByNobody.
// The exception is a tenure of this node itself if the node is stopping: that end is certain, and is marked ByLeader.
func (h *History) Checkpoint(stopping bool) Record {
	r := h.Record(maxCampaigns) // the larger of the two limits, so nothing is left out
	for i := range r.Tenures {
		if t := &r.Tenures[i]; t.ToMS == 0 {
			w := h.companies[t.Company]
			t.ToMS = w.heard // the last sign of the leader
			t.EndSeenBy = ByNobody
			if stopping && w.witness == ByLeader { // this node is the leader
				t.EndSeenBy = ByLeader
			}
		}
	}
	return r
}

// Restore returns a history that continues a saved record, or an empty one if the record is invalid.
//
// Older versions saved open tenures. Restore ends those at stoppedMS, the time at which the node stopped. After a crash,
// stoppedMS is 0, and such a tenure ends where it began.
func Restore(r Record, stoppedMS int64) *History {
	h := New()
	for _, t := range r.Tenures {
		if t.ToMS == 0 {
			t.ToMS = max(t.FromMS, stoppedMS)
			t.EndSeenBy = ByNobody
		}
		if t.Company <= message.MaxCompany {
			w := h.company(t.Company)
			w.tenures = append(w.tenures, t)
			w.term = t.Term
			w.last = t.ToMS // the time of the last event
			w.leaderlessSince = t.ToMS
		}
	}
	if h.Check() != nil { // it covers only the tenures
		return New()
	}

	for _, c := range r.Campaigns {
		if c.Company <= message.MaxCompany {
			h.company(c.Company).addCampaign(c)
		}
	}
	return h
}

// mergeCampaigns combines what several nodes saw of each campaign, and sorts the result by company, term and candidate.
func mergeCampaigns(records []Record) (out []Campaign) {
	var all []Campaign
	for _, r := range records {
		all = append(all, r.Campaigns...)
	}

	order := func(a, b Campaign) int {
		return cmp.Or(
			cmp.Compare(a.Company, b.Company),
			cmp.Compare(a.Term, b.Term),
			cmp.Compare(a.Candidate, b.Candidate),
		)
	}
	slices.SortFunc(all, func(a, b Campaign) int {
		return cmp.Or(
			order(a, b),
			cmp.Compare(b.authority(), a.authority()),
			cmp.Compare(b.ToMS, a.ToMS),
		)
	})

	// The first record of each campaign is now the most authoritative one. The others only add their votes.
	for _, c := range all {
		if n := len(out); n > 0 && order(out[n-1], c) == 0 {
			out[n-1].Votes = union(out[n-1].Votes, c.Votes)
			continue
		}
		c.Votes = union(c.Votes, nil) // a sorted copy
		out = append(out, c)
	}
	return out
}

// authority says how far to trust one node's record of a campaign, and of its cause in particular; higher is better. Only the
// old leader and its successor know the reason for a transfer, and only the candidate knows why it timed out.
func (c Campaign) authority() int {
	switch {
	case isAutomaticHandover(c.Cause):
		return 4
	case c.Own:
		return 3
	case len(c.Votes) > 0 && c.Cause != Start: // a voter that has just started cannot tell
		return 2
	case len(c.Votes) > 0:
		return 1
	}
	return 0
}
