package election

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
)

// The numbers of tenures and of campaigns that are kept for each company.
const (
	maxTenures   = 256
	maxCampaigns = 512
)

// File is the name of the file in which a node saves its Record.
const File = "elections.json"

// The values of Tenure.EndSeenBy, which says who witnessed the end of a tenure, and so what its end time means.
const (
	ByLeader   = "leader"   // the end is its last contact with a majority
	ByFollower = "follower" // the end is the last message from the leader
	ByNobody   = "nobody"   // the end is only a time at which the leader still led
)

// A History has two inputs, because Raft alone notices a dead leader too late, after an election timeout:
//
//	Observe  what Raft says: who leads in which term. It begins and ends tenures.
//	Heard    the time of the last sign, which is evidence that the leader still led. A long silence ends the tenure at that time.
//
// So a company is in one of three states. A tenure is open while its ToMS is 0.
//
//	state                                   led     last tenure   leaderlessSince
//	the leader is heard                     true    open          0
//	Raft names a leader, but it is silent   true    ended         the end of that tenure
//	Raft names no leader                    false   ended         the end of that tenure, or the first observation

// History records the elections that one node has observed.
type History struct {
	// MaxSilenceMS is the longest silence that does not interrupt a tenure (ELECTION2).
	MaxSilenceMS int64
	companies    map[message.CompanyID]*companyHistory
}

// companyHistory is the history of one company. Its times are Unix milliseconds.
type companyHistory struct {
	term            uint64           // the highest term seen; at least that of the last tenure
	last            int64            // the time of the last change; Observe raises earlier times to it (ELECTION4)
	leaderlessSince int64            // the start of the present gap; 0 while a tenure is open, or while nothing is known
	led             bool             // Raft's last report named a leader, that of the last tenure
	heard           int64            // the time of the last sign of that leader; End makes it the end of the tenure
	witness         string           // set by Heard: ByLeader if this node is that leader, and otherwise ByFollower
	tenures         []message.Tenure // oldest first
	campaigns       []Campaign       // in the order in which they were first seen
}

// New returns an empty history.
func New() *History {
	return &History{MaxSilenceMS: 2000, companies: map[message.CompanyID]*companyHistory{}}
}

// Observe records a company's leader in a term, as seen at the given time in Unix milliseconds. leader is NoNode if there is none.
// It reports whether the observation changed who leads.
func (h *History) Observe(company message.CompanyID, term uint64, leader message.NodeID, at int64) bool {
	impossible := term == 0 && leader != message.NoNode // term 0 never has a leader
	if company > message.MaxCompany || impossible {
		return false
	}
	w := h.company(company)
	if term < w.term { // ELECTION1
		return false
	}

	at = max(at, w.last, 1) // ELECTION4
	var changed bool
	if leader == message.NoNode {
		changed = w.observeNoLeader(at)
	} else {
		changed = w.observeLeader(company, term, leader, at, h.MaxSilenceMS)
	}

	if changed || term > w.term { // a report that repeats what is known is not an event (ELECTION4)
		w.last = at
	}
	w.term = term
	return changed
}

// company returns the history of a company, and creates it if necessary.
func (h *History) company(id message.CompanyID) *companyHistory {
	if h.companies[id] == nil {
		h.companies[id] = &companyHistory{}
	}
	return h.companies[id]
}

// Heard records a sign of life from a company's current leader. at is the time of the latest sign, and now is the current time.
// witness is ByLeader if this node is the leader, and ByFollower otherwise.
//
// Heard ends the tenure if the leader has been silent for longer than MaxSilenceMS, and begins another if the leader is back. For
// example, with a MaxSilenceMS of 2000, these calls give one term two tenures with a gap between them:
//
//	at     now    effect
//	1000   1100   the open tenure continues
//	1000   3100   the leader has been silent for 2100 ms, so its tenure ends at the last sign, 1000
//	5000   5100   the leader is back, so a new tenure begins at 5000
//
// Heard reports whether a tenure began, was continued after a silence, or ended because the leader is silent now.
//
// Call it at intervals well below MaxSilenceMS. Heard sees only the latest sign, so a longer interval, as when this node was
// paused, looks like a silence and interrupts the tenure. That is intended: time that no node watched counts as a gap
// (ELECTION7).
func (h *History) Heard(company message.CompanyID, witness string, at, now int64) (changed bool) {
	leader, term, ok := h.WhoIs(company)
	if !ok {
		return false
	}
	w := h.companies[company] // not nil, because WhoIs has found a leader
	w.witness = witness

	// Undo the effect of a clock that jumped ahead and has been corrected. The jump looked like a silence, and so split the term
	// into two tenures, of which the second now begins in the future. Delete that one, and reopen the first.
	if n := len(w.tenures); n > 1 && w.tenures[n-2].Term == term && now < w.tenures[n-1].FromMS {
		w.tenures = w.tenures[:n-1]
		t := &w.tenures[n-2]
		t.ToMS = 0
		t.EndSeenBy = ""
		w.leaderlessSince = 0
		w.last = t.FromMS
		w.heard = max(at, t.FromMS)
	}

	// The rest follows the time line: the previous sign (w.heard), this sign (at), and the present (now).
	// A long silence between the two signs interrupts the tenure. If this sign is recent, the next step begins another.
	if at-w.heard > h.MaxSilenceMS {
		h.End(company, witness)
	}

	// A new sign extends an open tenure. Only a recent one shows that a leader whose tenure has ended is back.
	recent := now-at <= h.MaxSilenceMS
	if at > w.heard && (w.current() != nil || recent) {
		changed = h.Observe(company, term, leader, at) // reopens the tenure or begins another, unless one is open
		w.heard = max(w.heard, at)
	}

	// A long silence since the last sign ends the tenure.
	if now-w.heard > h.MaxSilenceMS && w.current() != nil {
		h.End(company, witness)
		changed = true
	}
	return changed
}

// End ends a company's open tenure at the last sign of its leader (ELECTION7). Call it before Observe reports a change, because Raft
// notices a failure only after a timeout.
func (h *History) End(company message.CompanyID, seenBy string) {
	if w := h.companies[company]; w != nil && w.current() != nil {
		t := w.current()
		t.ToMS = w.heard
		t.EndSeenBy = seenBy
		w.leaderlessSince = w.heard
		w.last = max(w.last, w.heard)
	}
}

// current returns the open tenure, or nil if there is no leader.
func (w *companyHistory) current() *message.Tenure {
	if n := len(w.tenures); n > 0 && w.tenures[n-1].ToMS == 0 {
		return &w.tenures[n-1]
	}
	return nil
}

// observeNoLeader ends the open tenure, if any, and reports whether that changed who leads.
func (w *companyHistory) observeNoLeader(at int64) bool {
	led := w.led
	w.led = false
	if t := w.current(); t != nil {
		t.ToMS = at
		w.leaderlessSince = at
		return true
	}
	// No tenure is open. If this is the first observation of the company, its leaderless period starts here.
	if w.leaderlessSince == 0 {
		w.leaderlessSince = at
		return true
	}
	// The tenure has been closed already, by End. It is still news if Raft named a leader until now.
	return led
}

// observeLeader reopens the last tenure or begins a new one, and reports whether it did either.
func (w *companyHistory) observeLeader(
	company message.CompanyID, term uint64, leader message.NodeID, at, maxSilenceMS int64,
) bool {
	// If the term already has a tenure, and its leader is back after a short silence, that tenure continues. After a long
	// silence, the code below begins a second tenure in the same term.
	if n := len(w.tenures); n > 0 && w.tenures[n-1].Term == term {
		t := &w.tenures[n-1]
		if t.Leader != leader || t.ToMS == 0 {
			return false // a term cannot have a second leader (ELECTION2), and an open tenure needs no change
		}
		if at-t.ToMS <= maxSilenceMS {
			t.ToMS = 0
			t.EndSeenBy = ""
			w.leaderlessSince = 0
			w.led = true
			w.heard = at
			return true
		}
	}

	// Otherwise a new tenure begins. If the previous one is still open, it ends at the same instant, without a gap.
	if t := w.current(); t != nil {
		t.ToMS = at
		w.leaderlessSince = at
	}

	next := message.Tenure{Company: company, Term: term, Leader: leader, FromMS: at}
	if w.leaderlessSince != 0 {
		next.GapMS = at - w.leaderlessSince
	}
	w.leaderlessSince = 0
	w.led = true
	w.heard = at
	w.witness = "" // it was about the previous tenure; the next Heard sets it

	if len(w.tenures) >= maxTenures { // ELECTION5
		w.tenures = slices.Delete(w.tenures, 0, 1)
	}
	w.tenures = append(w.tenures, next)
	return true
}

// WhoIs returns the leader that Raft last reported for a company, and its term. It does so even if that leader's tenure has
// ended because it is silent. If Raft reported no leader, ok is false and term is the highest seen.
func (h *History) WhoIs(company message.CompanyID) (leader message.NodeID, term uint64, ok bool) {
	if w := h.companies[company]; w != nil {
		if w.led { // observeLeader sets led only together with a tenure, so there is one
			t := w.tenures[len(w.tenures)-1]
			return t.Leader, t.Term, true
		}
		return message.NoNode, w.term, false
	}
	return message.NoNode, 0, false
}

// History returns the tenures of the given companies, or of all if none are given, sorted by company and term.
func (h *History) History(companies ...message.CompanyID) []message.Tenure {
	if len(companies) == 0 {
		companies = slices.Collect(maps.Keys(h.companies))
	}
	companies = slices.Clone(companies)
	slices.Sort(companies)
	out := []message.Tenure{}
	for _, id := range slices.Compact(companies) {
		if w := h.companies[id]; w != nil {
			out = append(out, w.tenures...)
		}
	}
	return out
}

// String lists the tenures, one per line.
func (h *History) String() string {
	var b strings.Builder
	for _, id := range slices.Sorted(maps.Keys(h.companies)) {
		w := h.companies[id]
		fmt.Fprintf(&b, "company %s: term %d", id, w.term)
		if w.current() == nil {
			fmt.Fprintf(&b, ", no leader since %d", w.leaderlessSince)
		}
		b.WriteByte('\n')
		for _, t := range w.tenures {
			b.WriteString("  " + formatTenure(t) + "\n")
		}
	}
	return b.String()
}

func formatTenure(t message.Tenure) string {
	s := fmt.Sprintf("term %d node %s from %d", t.Term, t.Leader, t.FromMS)
	if t.ToMS != 0 {
		s += fmt.Sprintf(" to %d", t.ToMS)
	}
	if t.GapMS != 0 {
		s += fmt.Sprintf(" after a gap of %d", t.GapMS)
	}
	return s
}

// Check returns an error if the history violates an invariant, which indicates a bug.
func (h *History) Check() error {
	for _, id := range slices.Sorted(maps.Keys(h.companies)) {
		w := h.companies[id]
		if err := checkTenures(id, w.tenures); err != nil {
			return err
		}
		if n := len(w.tenures); n > 0 && w.tenures[n-1].Term > w.term {
			return violation("ELECTION1", id, "term %d is lower than the term of the last leader", w.term)
		}
		if w.current() != nil && w.leaderlessSince != 0 {
			return violation("ELECTION3", id, "the company has a leader, but is recorded as leaderless since %d", w.leaderlessSince)
		}
	}
	return nil
}

// checkTenures verifies the tenures of one company.
func checkTenures(id message.CompanyID, tenures []message.Tenure) error {
	if len(tenures) > maxTenures {
		return violation("ELECTION5", id, "%d tenures", len(tenures))
	}
	for i, t := range tenures {
		if t.Company != id || t.Leader == message.NoNode || t.Term == 0 {
			return violation("ELECTION2", id, "%s", formatTenure(t))
		}
		endsBeforeStart := t.ToMS != 0 && t.ToMS < t.FromMS
		if t.FromMS < 1 || t.GapMS < 0 || endsBeforeStart {
			return violation("ELECTION4", id, "%s", formatTenure(t))
		}
		if i == 0 {
			continue
		}

		before := tenures[i-1]
		resumed := before.Term == t.Term && before.Leader == t.Leader
		ordered := before.Term < t.Term || resumed
		overlaps := before.ToMS == 0 || before.ToMS > t.FromMS
		wrongGap := t.GapMS != t.FromMS-before.ToMS
		if !ordered || overlaps || wrongGap {
			return violation("ELECTION3", id, "%s, then %s", formatTenure(before), formatTenure(t))
		}
	}
	return nil
}

func violation(invariant string, id message.CompanyID, format string, args ...any) error {
	prefix := fmt.Sprintf("invariant %s violated in company %s: ", invariant, id)
	return &message.Error{Op: "election.Check", Code: message.Internal, Text: prefix + fmt.Sprintf(format, args...)}
}
