package trace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// A summary shows the main steps of one company. Each step gets a level of importance, and the least important levels are
// dropped until the rest fits. A campaign is the steps by which one candidate tries to win an election, from its timeout on.
//
// s.won() means that the step's node has become the leader. s.Change is set for an append that changes the membership, and says
// how.

// level says how much a step adds to a summary. A summary that is too long loses its highest level.
type level int

const (
	essential  level = iota // the winner's campaign, changes of membership, catching up, and the shell's requests
	supporting              // the commits of their entries
	detail                  // the syncs of their entries, and a campaign during a change of membership
	incidental              // other campaigns, and who follows the winner
	routine                 // never shown
)

// Summary returns the main steps of the most eventful company as a table of at most rows lines. If several are equally eventful,
// it takes the preferred one. It returns "" if the caller should show the whole trace instead, because that fits too, or has
// only ordinary work.
func (t *Trace) Summary(preferred message.CompanyID, width, rows int) string {
	fits := func(text string) bool { return strings.Count(text, "\n") <= rows }
	if !t.eventful() {
		return ""
	}
	if len(t.Companies()) == 1 && fits(t.Text(width)) {
		return ""
	}

	company := t.mostEventful(preferred)
	fitAsTable := func(lines []*Line) bool { return fits(table(lines, []message.CompanyID{company}, width)) }
	lines := t.mainLines(company, fitAsTable)
	if text := table(lines, []message.CompanyID{company}, width); fits(text) {
		return text
	}

	for keep := min(rows, len(lines)) / 2; ; keep-- {
		text := table(ends(lines, keep), []message.CompanyID{company}, width)
		text += fmt.Sprintf("(%d main steps in the middle do not fit)\n", len(lines)-2*keep)
		if fits(text) || keep == 0 {
			return text
		}
	}
}

// Excerpt is the part of a trace that fits into a number of lines.
type Excerpt struct {
	Lines   []*Line
	Summary bool              // the lines are the main steps of Company, as in Summary
	Company message.CompanyID // only if Summary is set
	Omitted int               // lines that are missing between the two halves of Lines
}

// Excerpt selects at most rows lines by the rules of Summary. Of a long trace that has only ordinary work, it keeps both ends.
func (t *Trace) Excerpt(preferred message.CompanyID, rows int) Excerpt {
	fits := func(lines []*Line) bool { return len(lines) <= rows }
	e := Excerpt{Lines: t.Lines()}
	simple := len(t.Companies()) == 1 && fits(e.Lines)
	if t.eventful() && !simple {
		e.Summary = true
		e.Company = t.mostEventful(preferred)
		e.Lines = t.mainLines(e.Company, fits)
	}
	if !fits(e.Lines) {
		keep := rows / 2
		e.Omitted = len(e.Lines) - 2*keep
		e.Lines = ends(e.Lines, keep)
	}
	return e
}

// eventful reports whether a company in the trace has more than ordinary work.
func (t *Trace) eventful() bool {
	return len(t.Companies()) > 0 && slices.ContainsFunc(t.Steps, func(s Step) bool { return s.weight() > 0 })
}

// mainLines drops the least important steps of a company until the rest fits. It keeps the essential ones even if they do not.
func (t *Trace) mainLines(company message.CompanyID, fits func([]*Line) bool) (lines []*Line) {
	steps := slices.DeleteFunc(slices.Clone(t.Steps), func(s Step) bool { return s.InCompany && s.Company != company })
	campaign := essential // the level of the decisive campaign; it matters less if the trace is about a change of membership
	if slices.ContainsFunc(steps, func(s Step) bool { return s.changesMembers() }) {
		campaign = detail
	}
	levels := rank(steps, campaign)

	for limit := incidental; limit >= essential; limit-- {
		lines = mergeNodes(steps, levels, limit)
		if fits(lines) {
			break
		}
	}
	return lines
}

// ends returns the first and the last keep lines, because the cause and the outcome matter most.
func ends(lines []*Line, keep int) []*Line {
	return slices.Concat(lines[:keep], lines[len(lines)-keep:])
}

// weight says how much a step tells of an election, a restart or a change of membership. It is 0 for ordinary work.
func (s *Step) weight() int {
	switch {
	case s.Change == Promoted:
		return 5
	case s.changesMembers():
		return 4
	case s.Kind == Snapshot || s.overwrites():
		return 3
	case s.won():
		return 2
	case slices.Contains([]Kind{Start, Disconnect, Timeout, Leader, StepDown}, s.Kind):
		return 1
	}
	return 0
}

// overwrites reports whether the step replaces entries in its node's log. In a Sync, Last is the end of the replaced entries.
func (s *Step) overwrites() bool { return s.Kind == Sync && s.Last != 0 }

// changesMembers reports whether e carries a change of membership that is not committed yet.
func (e *Event) changesMembers() bool {
	return e.Change != "" || (e.Detail == Membership && e.Index > e.Commit)
}

// mostEventful chooses the company of a summary. The directory comes last among equals, because it stores none of the user's data.
func (t *Trace) mostEventful(preferred message.CompanyID) message.CompanyID {
	weights := map[message.CompanyID]int{}
	for _, s := range t.Steps {
		if s.InCompany {
			weights[s.Company] = max(weights[s.Company], s.weight())
		}
	}

	companies := t.Companies()
	best := companies[0]
	for _, c := range companies {
		winsTie := weights[c] == weights[best] && (c == preferred || best == 0) // company 0 is the directory
		if weights[c] > weights[best] || winsTie {
			best = c
		}
	}
	return best
}

// candidate returns the node whose campaign a step belongs to, if it is part of one.
func (s *Step) candidate() (message.NodeID, bool) {
	switch s.Kind {
	case Timeout:
		return s.Node, true
	case PreVote, Vote:
		return s.From, true
	case PreVoteReply, VoteReply:
		return s.To, true
	case SyncVote: // Other is the node that got the vote
		return s.other(), s.Other != nil
	}
	return 0, false
}

// decisiveCampaign returns the first winner of an election, or else the last candidate, and the range of steps that has its campaign.
func decisiveCampaign(steps []Step) (node message.NodeID, from, to int) {
	began := map[message.NodeID]int{} // the index of each node's latest timeout
	for i, s := range steps {
		if s.won() {
			return s.Node, began[s.Node], i
		}
		if s.Kind == Timeout {
			node = s.Node
			began[s.Node] = i
		}
	}
	return node, began[node], len(steps)
}

// rank returns the level of each step of one company. campaign is the level of the decisive campaign.
func rank(steps []Step, campaign level) []level {
	winner, from, to := decisiveCampaign(steps)
	log := logRanker{appended: map[delivery]bool{}} // ranks the steps outside of campaigns; see below
	levels := make([]level, len(steps))
	for i := range steps {
		s := &steps[i]
		candidate, campaigns := s.candidate()
		forWinner := campaigns && candidate == winner
		switch {
		case forWinner && from <= i && i < to:
			levels[i] = campaign
		case forWinner && i > to && s.Term == steps[to].Term && s.Kind != Timeout:
			levels[i] = routine // a vote that came too late to count
		case campaigns, s.Kind == Leader && !s.won(), s.Kind == NewerTerm:
			levels[i] = incidental
		default:
			levels[i] = log.rank(s)
		}

		// If the election is not the main subject, neither are the steps of handing over the leadership.
		onlyNoOp := s.Detail == NoOp && s.Count == 1
		handover := s.Kind == Transfer || s.Kind == StepDown || onlyNoOp
		if campaign != essential && handover {
			levels[i] = max(levels[i], supporting) // "become the leader" says enough
		}
	}

	// Promote the leader's commits, and the syncs, of the entries that log follows. This needs a second pass, because a leader
	// may sync an entry before it sends it.
	for i, s := range steps {
		switch {
		case levels[i] != routine || !log.follows(&s):
		case s.Kind == Commit && !strings.HasPrefix(s.Text, learnsCommit): // the leader's commit, not a follower's
			levels[i] = supporting
		case s.Kind == Sync:
			levels[i] = detail
		}
	}
	return levels
}

// logRanker ranks the steps outside of campaigns. It follows only a few entries, so that the writes of other clients add no
// lines. These are the changes of membership, and the first append to each node. A first append counts if the node is catching
// up, or if the append follows an election or a request of the shell.
type logRanker struct {
	prompted bool              // there has been such an election or request
	appended map[delivery]bool // the node has had its first append
	followed []uint64          // the indexes of the entries
}

// delivery is an append to one node, which either arrived or was lost.
type delivery struct {
	to   message.NodeID
	lost bool
}

// follows reports whether s concerns one of the followed entries.
func (r *logRanker) follows(s *Step) bool {
	return slices.ContainsFunc(r.followed, func(i uint64) bool { return s.first() <= i && i <= s.Index })
}

// rank returns the level of the next step: essential or routine.
func (r *logRanker) rank(s *Step) level {
	to := delivery{s.To, s.Lost}
	firstAppend := s.Kind == Append && s.Count > 0 && !r.appended[to]
	catchesUp := s.first() <= s.Commit // the append has entries that are already committed
	switch {
	case s.won(), s.Kind == Request && s.From == Shell && s.Op.Logged(): // follow the next append to each node
		r.prompted = true
		clear(r.appended)
	case s.Kind == Start, s.Kind == Restore, s.Kind == Ack && s.Rejected:
		// The node is about to catch up, so its next append counts as a first one again.
		delete(r.appended, delivery{to: s.Node})
	case firstAppend && (r.prompted || catchesUp), s.changesMembers():
		r.appended[to] = true
		r.followed = append(r.followed, cmp.Or(s.Last, s.Index)) // for a change of membership, Last is its entry
	case s.overwrites(), s.From == Shell, s.To == Shell: // always essential
	case slices.Contains([]Kind{Append, Ack, Sync, SyncVote, Commit, Apply, Request, Reply}, s.Kind):
		return routine
	}
	return essential
}

// maxMergeGapUS keeps a node that gets its data much later than the others out of their line.
const maxMergeGapUS = 250_000

// mergeNodes returns the lines of the steps up to a level. Nodes that do the same share a line, which has the time of the first.
func mergeNodes(steps []Step, levels []level, limit level) (lines []*Line) {
	type content struct {
		text  string
		hub   message.NodeID // the one sender of a message, or the one recipient of replies
		round int            // of the candidate
	}
	open := map[content]*Line{}        // the line to which a step with that content is added
	rounds := map[message.NodeID]int{} // the timeouts of each node so far, so that two campaigns do not share a line
	for i := range steps {
		s := &steps[i]
		if s.Kind == Timeout {
			rounds[s.Node]++
		}
		if levels[i] > limit {
			continue
		}

		key := content{text: s.summaryText(), hub: s.From}
		if candidate, campaigns := s.candidate(); campaigns {
			key.hub = candidate
			key.round = rounds[candidate]
		}

		movesData := slices.Contains([]Kind{Append, Sync, Snapshot, Restore}, s.Kind)
		if l := open[key]; l == nil || (movesData && s.US-l.Steps[0].US > maxMergeGapUS) {
			open[key] = &Line{Text: key.text}
			lines = append(lines, open[key])
		}
		open[key].Steps = append(open[key].Steps, s)
	}
	return lines
}

// summaryText is the step's text, except that it spells out a change of membership.
func (s *Step) summaryText() string {
	if s.Change == "" {
		return s.Text + s.fate()
	}
	who := "a replica"
	if s.Other != nil {
		who = Name(*s.Other)
		if s.Change == Leaves {
			who += "'s old replica" // a wiped node stays, with a new one
		}
	}
	return fmt.Sprintf("append %s: %s %s%s", Entries(s.Last, s.Last), who, s.Change, s.fate())
}
