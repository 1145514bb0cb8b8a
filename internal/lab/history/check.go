package history

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"dmalloc/message"
)

// Checks that a finding can come from.
const (
	NotLinear = "linearizable" // no order of the calls explains their results
	Undecided = "undecided"    // the checker reached a limit, which is not a pass
	Lost      = "lost"         // an acknowledged write or allocation is gone
	Stale     = "stale"        // a read returned an outdated value
	Invented  = "invented"     // a value or an allocation that nobody asked for
	Tagged    = "tag"          // a register's tags and values do not correspond one to one
	Leases    = "lease"        // fencing tokens of leases decreased or repeated
	Twice     = "twice"        // one call happened more than once
	Overlap   = "overlap"      // two live allocations share bytes
	Reused    = "reused"       // bytes of a freed allocation were read
	Leak      = "leak"         // an allocation remains after everything was freed
	NotInject = "fault"        // a fault could not be injected or ended
	Stuck     = "stuck"        // the cluster did not recover after the faults ended
	Defect    = "defect"       // a reply reported an internal error
	Diverged  = "diverged"     // the replicas of a company differ
	Torn      = "torn"         // a snapshot is not the heap at one instant
	Restoring = "restore"      // a restore differs from its snapshot, or cannot be undone
	Slander   = "slander"      // there is evidence against a replica that has not lied
	Idle      = "idle"         // too little was done or recorded for the run to prove anything

	Stalled       = "progress" // a company with a connected majority accepted no write for too long
	CommandFailed = "command"  // the user's program did not exit with status 0
	Repeated      = "repeat"   // a repeated request had another outcome than the first
	Unexpected    = "http"     // a status or the state differs from what the acknowledged HTTP requests imply
	Locks         = "lock"     // a lock had two holders, or its tokens did not grow
	Abandoned     = "waiter"   // a waiter that gave up has kept a lock, or blocks the other waiters
	FalseClaim    = "claim"    // a request took effect although its error said that nothing was changed
)

// Finding is one violation.
type Finding struct {
	Check string `json:"check"`
	Key   string `json:"key,omitempty"`
	Text  string `json:"text"`
	Ops   []Op   `json:"-"` // the shortest counterexample that was found, if calls show the violation
	At    int64  `json:"-"` // from CheckObject: the stamp until which the history could be explained
	space Space  // of the key, which selects the model for shrinking and for pictures

	Requests []string `json:"requests,omitempty"` // the HTTP requests that led to it, with their replies
}

func (f Finding) String() string {
	if f.Key == "" {
		return f.Check + ": " + f.Text
	}
	return f.Check + ": " + f.Key + ": " + f.Text
}

// Evidence is the input of Check.
type Evidence struct {
	History
	Before     []message.Allocation // the allocation table when the run began
	After      []message.Allocation // the table when the clients had stopped, before the final frees
	End        []message.Allocation // the table after the final frees
	AfterStamp int64                // the stamp at which After was read; 0 means after all calls

	UsedBefore uint64 // bytes that the companies used when the run began
	// BlocksBefore and TablesBefore are the parts of UsedBefore in allocations and in tables, without the gaps between values.
	BlocksBefore, TablesBefore uint64
	UsedEnd                    uint64 // bytes that they used after the final frees

	Tables bool   // Before, After and End were all read; otherwise they are not checked
	Shared bool   // the user's program used the heap too, so unknown allocations are not errors
	Losses Losses // of absorbed writes
}

const (
	maxFindings = 20                     // findings that are listed; further ones are only counted
	maxShrunk   = 3                      // findings whose counterexamples are shrunk, smallest history first
	shrinkTime  = 500 * time.Millisecond // for one search while shrinking or drawing
)

// Check checks a run within a time limit. Keys for which no time remains are reported as Undecided.
func Check(e Evidence, limit time.Duration) []Finding {
	deadline := time.Now().Add(limit)
	keys, parts := split(e.Ops) // parts has the calls of each key
	e.addLosses(keys, parts)    // inserts a Loss wherever a node was allowed to lose absorbed writes

	// Run the checks that need no search: of the whole run, the allocation table, registers' tags and leases' tokens.
	found := slices.Concat(checkWholeRun(&e), checkTables(&e), tags(e.Ops), tokens(e.Grants))

	// Check each key in two ways. The search for a legal order (judge) gives the verdict. findSimpleViolation misses some
	// violations, but describes those that it finds more clearly.
	var illegal []Finding
	for _, k := range keys {
		ops := parts[k]
		simple := findSimpleViolation(k, ops)
		verdict, shown, why := judge(k.Space, ops, deadline)
		switch {
		case verdict == porcupine.Illegal:
			f := Finding{
				Check: NotLinear,
				Key:   k.String(),
				space: k.Space,
				Text:  fmt.Sprintf("these %d calls are not linearizable: no order explains their results", len(ops)),
			}
			if simple != nil {
				f.Check = simple.Check
				f.Text = simple.Text
			}
			f.Ops = shown
			illegal = append(illegal, f)
		case simple != nil: // the search gave up, or one of the two checkers has a bug
			found = append(found, *simple)
		case verdict == porcupine.Unknown:
			found = append(found, undecided(k, ops, why))
		}
	}

	// Shrink the shortest counterexamples, and list them first. Shrinking may exceed the time limit by half.
	byLength := func(a, b Finding) int { return cmp.Compare(len(a.Ops), len(b.Ops)) }
	slices.SortStableFunc(illegal, byLength)
	for i := range illegal[:min(len(illegal), maxShrunk)] {
		illegal[i].Ops = Shrink(illegal[i].space, illegal[i].Ops, deadline.Add(limit/2))
	}
	slices.SortStableFunc(illegal, byLength)
	return AtMost(slices.Concat(illegal, found))
}

// judge returns the verdict on one key, and the calls that support it. If the verdict is Unknown, why names the limit that was
// exceeded; it is empty if that was the time limit.
func judge(s Space, ops []Op, deadline time.Time) (verdict porcupine.CheckResult, shown []Op, why string) {
	parts := [][]Op{ops}
	if s == Table {
		parts = pieces(ops) // shorter histories that are all legal if and only if the whole is
	}

	verdict = porcupine.Ok
	for _, part := range parts {
		left := time.Until(deadline)
		if left <= 0 {
			return porcupine.Unknown, ops, ""
		}

		// Use at most half of the remaining time, so that one hard history leaves time for the others.
		partVerdict, reason := judgeOne(s, part, max(left/2, time.Millisecond))
		switch partVerdict {
		case porcupine.Illegal:
			return porcupine.Illegal, part, ""
		case porcupine.Unknown:
			verdict = porcupine.Unknown
			why = reason
		}
	}
	return verdict, ops, why
}

// judgeOne checks one history with the search that suits it.
func judgeOne(s Space, ops []Op, limit time.Duration) (verdict porcupine.CheckResult, why string) {
	writeBack := s == Cells && slices.ContainsFunc(ops, func(o Op) bool { return o.Back })
	if writeBack {
		search := &orderSearch{deadline: time.Now().Add(limit)}
		return search.checkLosses(ops)
	}
	// resolve speeds up the search by eliminating unknown outcomes. With only a few of them, it costs more than it saves.
	if s != Table && unknowns(ops) > 3 {
		ops = resolve(ops)
	}
	return porcupine.CheckOperationsTimeout(modelOf(s, ops), operations(ops), limit), ""
}

// undecided describes a history whose search exceeded a limit.
func undecided(k Key, ops []Op, why string) Finding {
	text := "could not be checked in time; use fewer clients or a shorter run, or give the checker more time"
	if why != "" {
		text = "could not be checked: " + why + "; use fewer clients"
	}
	return Finding{
		Check: Undecided,
		Key:   k.String(),
		Text:  fmt.Sprintf("%d calls (%d with unknown outcome) %s", len(ops), unknowns(ops), text),
	}
}

// unknowns counts the calls whose outcome is unknown.
func unknowns(ops []Op) (n int) {
	for _, o := range ops {
		if o.Unknown {
			n++
		}
	}
	return n
}

// AtMost limits the length of a list of findings. Its last entry counts those that were omitted.
func AtMost(all []Finding) []Finding {
	if len(all) <= maxFindings {
		return all
	}
	more := map[string]int{}
	for _, f := range all[maxFindings:] {
		more[f.Check]++
	}
	last := Finding{Check: all[maxFindings].Check, Text: "further findings: " + FormatCounts(more)}
	return append(slices.Clip(all[:maxFindings]), last)
}

// Picture writes a finding's calls, and the faults around them, as an HTML page.
func Picture(w io.Writer, f Finding, faults []Fault) error {
	model := modelOf(f.space, f.Ops)
	_, info := porcupine.CheckOperationsVerbose(model, operations(f.Ops), shrinkTime)

	var notes []porcupine.Annotation
	for _, d := range faults {
		notes = append(notes, porcupine.Annotation{
			Tag:             "faults",
			Start:           d.At.Nanoseconds(),
			End:             d.Until.Nanoseconds(),
			Description:     d.Text,
			Details:         d.Details,
			BackgroundColor: "#f4d7a4",
		})
	}
	info.AddAnnotations(notes)
	return porcupine.Visualize(model, info, w)
}

// Sample returns the calls to the first key of a history, for the picture of a run that has no counterexample.
func Sample(ops []Op) Finding {
	keys, parts := split(ops)
	if len(keys) == 0 {
		return Finding{}
	}
	return Finding{Ops: parts[keys[0]], space: keys[0].Space}
}
