package drill

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/lab/history"
)

// The values of Result.Verdict.
const (
	Pass = "pass"
	Fail = "fail"
)

// findings collects violations from several goroutines.
type findings struct {
	mu    sync.Mutex
	found []history.Finding
}

func (f *findings) add(more ...history.Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.found = append(f.found, more...)
}

func (f *findings) report(check, format string, args ...any) {
	f.add(history.Finding{Check: check, Text: fmt.Sprintf(format, args...)})
}

// Result is the outcome of a drill.
type Result struct {
	Verdict    string            `json:"verdict"`
	Seed       uint64            `json:"seed"`
	Operations int               `json:"operations"` // calls by all clients
	Unknown    int               `json:"unknown"`    // writes among them with an unknown outcome
	Faults     map[string]int    `json:"faults"`     // injected faults by kind
	Planned    map[string]int    `json:"planned"`    // faults in the script; some may be skipped for lack of time
	LongestMS  int64             `json:"longest_unavailable_ms"`
	Where      string            `json:"unavailable,omitempty"` // what was unavailable that long
	BackMS     map[string]int64  `json:"back_ms"`               // recovery time after the heal, for each company, the registers and malloc
	Leases     int               `json:"leases"`                // leases granted
	Absorbed   *history.Absorbed `json:"absorbed,omitempty"`    // writes cached by lease holders; nil without write-back
	Snapshots  *Snapshots        `json:"snapshots,omitempty"`   // nil if the cluster has no snapshots
	Mapped     *MappedResult     `json:"mapped,omitempty"`      // nil without programs
	Lies       *Lies             `json:"lies,omitempty"`        // nil if registers are not signed
	Findings   []history.Finding `json:"findings,omitempty"`

	Keys     *KeyFigures    `json:"keys,omitempty"`
	HTTP     *HTTPFigures   `json:"http,omitempty"`
	Progress *Progress      `json:"progress,omitempty"` // nil unless the HTTP clients ran
	Command  *CommandResult `json:"command,omitempty"`  // nil without a user's program

	History   history.History `json:"-"`
	Done      []Done          `json:"-"` // the commands that were run
	Steps     []Step          `json:"-"` // the same commands as a script
	Workloads string          `json:"-"` // what package workload did, for people
	heading   []string        // the comment lines at the top of Script
}

// OK reports whether the drill passed.
func (r *Result) OK() bool { return r.Verdict == Pass }

// Script returns the commands that were run, for replay with drill --replay or in the shell.
func (r *Result) Script() string { return Script(r.Steps, r.heading...) }

// result assembles the Result of a finished run. e is what the checker has derived from the recorded calls.
func (r *run) result(e *history.Evidence) *Result {
	out := &Result{
		Verdict:    Pass,
		Seed:       r.cfg.Seed,
		Operations: e.Tries,
		Unknown:    e.Unknown(),
		Faults:     map[string]int{},
		Planned:    r.planned,
		BackMS:     map[string]int64{},
		LongestMS:  e.Longest.Milliseconds(),
		Where:      e.Where,
		Findings:   r.found,
		History:    e.History,
		Progress:   r.progress,
		Command:    r.commandResult,
		Lies:       r.lies,
		Done:       r.player.spans(),
		Steps:      r.player.steps,
	}

	// Count the injected faults. A kill that lasted longer than ReplaceAfter counts as the kind Replace.
	for _, d := range out.Done {
		if k := d.kind(r.cfg.ReplaceAfter); k != "" && d.Err == nil {
			out.Faults[string(k)]++
		}
	}
	for name, took := range e.Back {
		out.BackMS[name] = took.Milliseconds()
	}

	// Add the sections of the features that this drill has used.
	out.Leases = len(e.Grants)
	if r.cfg.WriteBack && r.cfg.Leases != NoLeases {
		out.Absorbed = e.Absorbed()
	}
	if r.snaps != nil {
		out.Snapshots = &r.snaps.result
	}
	if r.mapped != nil {
		out.Mapped = &r.mapped.result
	}
	if r.load != nil {
		out.Workloads = r.load.summary()
		out.Keys = r.load.keyFigures()
		out.HTTP = r.load.httpFigures()
	}

	if len(out.Findings) > 0 {
		out.Verdict = Fail
	}

	// Show violations with a counterexample first, and incomplete checks last.
	slices.SortStableFunc(out.Findings, func(a, b history.Finding) int { return cmp.Compare(rank(a), rank(b)) })
	// The heading of the script records the settings that a replay needs.
	out.heading = []string{
		fmt.Sprintf("dmalloc drill --seed %d --for %v --clients %d: %s", r.cfg.Seed, r.cfg.Length, r.cfg.Clients, out.Verdict),
		fmt.Sprintf("%d nodes, %d replicas, %d companies", r.cfg.Nodes, r.cfg.Replicas, r.cfg.Companies),
	}
	if r.mapped != nil {
		out.heading = append(out.heading, fmt.Sprintf("--mapped %d", r.cfg.Mapped))
	}
	if r.cfg.FullHeap {
		out.heading = append(out.heading, "--heap full")
	}
	if r.lies != nil {
		out.heading = append(out.heading, "--registers signed")
	}
	if r.cfg.plan().replaces() {
		out.heading = append(out.heading, fmt.Sprintf("--replace-after %v", r.cfg.ReplaceAfter))
	}
	return out
}

// rank returns a finding's position in the report: lower ranks come first.
func rank(f history.Finding) int {
	switch {
	case f.Check == history.Undecided || f.Check == history.Idle || f.Check == history.NotInject: // the drill is incomplete
		return 2
	case len(f.Ops) == 0: // a violation without a counterexample
		return 1
	}
	return 0
}

// Example returns the first finding that has a counterexample, or nil.
func (r *Result) Example() *history.Finding {
	for i := range r.Findings {
		if len(r.Findings[i].Ops) > 0 {
			return &r.Findings[i]
		}
	}
	return nil
}

// WriteHTML draws the counterexample with the faults around it. If there is none, it draws the calls to the first key.
func (r *Result) WriteHTML(w io.Writer) error {
	if f := r.Example(); f != nil {
		return history.Picture(w, *f, faultsOf(r.Done))
	}
	return history.Picture(w, history.Sample(r.History.Ops), faultsOf(r.Done))
}

const maxShownCalls = 40 // of a counterexample in Story; WriteHTML shows all

// Story returns a human-readable report.
func (r *Result) Story() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s  seed %d\n", strings.ToUpper(r.Verdict), r.Seed)
	fmt.Fprintf(&b, "  %d operations, %d with unknown outcome, %d rejected, %d unanswered reads\n",
		r.Operations, r.Unknown, r.History.Refused, r.History.Unread)

	lineIf := func(show bool, format string, args ...any) {
		if show {
			fmt.Fprintf(&b, "  "+format+"\n", args...)
		}
	}
	lineIf(r.Leases > 0, "%s acquired, %d of them released", plural.Count(r.Leases, "lease"), r.History.Given)
	lineIf(r.Absorbed != nil, "%s", r.Absorbed)
	lineIf(r.Snapshots != nil, "%s", r.Snapshots)
	lineIf(r.Workloads != "", "%s", r.Workloads)
	lineIf(r.Keys != nil, "%s", r.Keys)
	lineIf(r.Lies != nil, "%s", r.Lies)
	lineIf(r.Mapped != nil, "%s", r.Mapped)
	lineIf(r.HTTP != nil, "%s", r.HTTP)
	lineIf(r.Command != nil, "%s", r.Command)

	fmt.Fprintf(&b, "  faults: %s\n", r.faultList())
	lineIf(r.missing() != "", "planned but skipped for lack of time: %s", r.missing())
	fmt.Fprintf(&b, "  longest unavailability: %v", time.Duration(r.LongestMS)*time.Millisecond)
	if r.Where != "" {
		fmt.Fprintf(&b, " (%s)", r.Where)
	}
	b.WriteString("\n")
	lineIf(r.Progress != nil, "%s", r.Progress)
	name, took := slowestGroup(&r.History)
	recovered := name != "" && len(r.History.Never) == 0 // Never lists the groups of calls that did not recover
	lineIf(recovered, "fully recovered within %v after healing (slowest: %s)", took.Round(time.Millisecond), name)

	for _, f := range r.Findings {
		fmt.Fprintf(&b, "  %s\n", f)
	}
	if f := r.Example(); f != nil {
		fmt.Fprintf(&b, "shortest counterexample found (%s):\n", plural.Count(len(f.Ops), "call"))
		for _, o := range f.Ops[:min(len(f.Ops), maxShownCalls)] {
			fmt.Fprintf(&b, "  %s\n", o.Line())
		}
		lineIf(len(f.Ops) > maxShownCalls, "and %d more", len(f.Ops)-maxShownCalls)
	}
	return b.String()
}

func (r *Result) faultList() string { return cmp.Or(history.FormatCounts(r.Faults), "none") }

// missing lists the planned faults that were never attempted.
func (r *Result) missing() string {
	left := maps.Clone(r.Planned) // by kind; each attempt is subtracted below
	// Count Replace as Kill, because whether a kill lasts long enough to become a replace depends on the machine's speed.
	if n := left[string(Replace)]; n > 0 {
		left[string(Kill)] += n
		delete(left, string(Replace))
	}
	for _, d := range r.Done {
		if k := string(d.Command.Kind()); left[k] > 0 {
			left[k]--
		}
	}
	maps.DeleteFunc(left, func(_ string, n int) bool { return n <= 0 })
	return history.FormatCounts(left)
}
