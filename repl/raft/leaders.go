package raft

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/election"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// unknownEnd is shown as the end of a term if no node saw it end.
const unknownEnd = "unknown"

// Indexes of columns in the table of `leaders`.
const (
	toColumn  = 4
	gapColumn = 5
)

// leaders is the command `leaders`.
func leaders(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	report, err := s.Options.Heap.ExplainElections(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}

	if len(c.Args) > 0 {
		id, err := repl.ParseCompany(c.Args[0].Text)
		if err != nil {
			return repl.Result{}, err
		}
		if d := s.QuickDirectory(c); d != nil && d.Company(id) == nil {
			return repl.Result{}, message.Errorf(message.InvalidArgument,
				"company %s does not exist; company IDs range from 0 to %d", id, len(d.Companies)-1)
		}
		report.Terms = slices.DeleteFunc(report.Terms, func(t election.Term) bool { return t.Company != id })
		report.Failures = slices.DeleteFunc(report.Failures, func(f election.Failure) bool { return f.Company != id })
	}

	r := repl.Result{
		Fields:  []repl.Field{{"leaders", format.NonNil(report.Terms)}, {"failed", format.NonNil(report.Failures)}},
		Columns: []string{"company", "term", "leader", "from", "to", "gap_ms"},
		Right:   []bool{true, true, true, false, false, true},
		Empty:   "the nodes that answered have recorded no elections",
		Narrow:  []func(*format.Layout){withoutDates},
	}
	table := s.Output == "table" // scripts rely on the number of columns in CSV
	if table {
		r.Columns = append(r.Columns, "cause", "votes")
		id, held, _ := heldCompany(s, c) // without a launcher, no company can be held
		r.Footer = explanations(report, s.Now(), func(company message.CompanyID) bool { return held && company == id })
	}

	for i, t := range report.Terms {
		row := []string{
			t.Company.String(),
			format.Plain(t.Term),
			t.Leader.String(),
			format.Plain(t.FromMS),
			unlessZero(t.ToMS),
			unlessZero(t.GapMS),
		}
		if table {
			row = append(row, t.Cause, format.List(t.Votes))
			if t.EndSeenBy == election.ByNobody {
				row[toColumn] = unknownEnd
			}
			if gapIsUpperBound(report.Terms, i) {
				row[gapColumn] = "<=" + format.Plain(t.GapMS)
			}
		}
		r.Rows = append(r.Rows, row)
	}

	r.Show = func(column, cell string) string {
		ms, err := strconv.ParseInt(cell, 10, 64)
		if err == nil && (column == "from" || column == "to") {
			return time.UnixMilli(ms).Format("2006-01-02 15:04:05.000")
		}
		return cell
	}
	return r, nil
}

// gapIsUpperBound reports whether the leaderless time before terms[i] may have been shorter than recorded. That is so if no node saw
// the previous term end, or if the nodes that answered learned of the new leader only after its election.
func gapIsUpperBound(terms []election.Term, i int) bool {
	if i == 0 || terms[i-1].Company != terms[i].Company {
		return false
	}
	return terms[i-1].EndSeenBy == election.ByNobody || terms[i].Cause == election.Unknown
}

// unlessZero formats a positive number, and returns "" for any other.
func unlessZero(n int64) string {
	if n <= 0 {
		return ""
	}
	return format.Plain(n)
}

// withoutDates shortens the times to the time of day, or to the day and minute if they are not all of one day.
func withoutDates(l *format.Layout) {
	days := map[string]bool{}
	for _, row := range l.Rows {
		from := slices.Index(l.Columns, "from")
		for _, cell := range row[from : from+2] { // "from" and "to"
			if day, _, ok := strings.Cut(cell, " "); ok {
				days[day] = true
			}
		}
	}

	for _, column := range []string{"from", "to"} {
		l.Edit(column, column, func(_ int, cell string) string {
			if len(days) > 1 && cell != "" && cell != unknownEnd {
				return cell[len("2006-"):len("2006-01-02 15:04")]
			}
			return cell[strings.IndexByte(cell, ' ')+1:]
		})
	}
}

// explanations returns a line for each timeout, interruption, failed election and current outage, after an empty one. The other
// causes explain themselves.
func explanations(r election.Report, now time.Time, isHeld func(message.CompanyID) bool) (lines []string) {
	type line struct {
		company message.CompanyID
		term    uint64
		text    string
	}

	var all []line
	var outages []string
	for i, t := range r.Terms {
		isLatest := i == len(r.Terms)-1 || r.Terms[i+1].Company != t.Company
		switch {
		case isLatest && isHeld(t.Company): // its leader, if it has one, sends no heartbeats
			outages = append(outages, t.Company.Name()+" is held, so no heartbeats confirm its last term; `raft` shows who leads it now")
		case isLatest && t.ToMS != 0:
			age := max(now.Sub(time.UnixMilli(t.ToMS)), 0)
			outages = append(outages, fmt.Sprintf("company %s has no known leader; the last one was heard %.1f s ago",
				t.Company, age.Seconds()))
		}
		if t.Cause == election.Timeout || t.Cause == election.Resumed {
			all = append(all, line{t.Company, t.Term, t.Text})
		}
	}

	for _, f := range r.Failures {
		verdict := "failed: "
		if f.Undecided {
			verdict = "undecided: "
		}
		all = append(all, line{f.Company, f.Term, verdict + f.Text})
	}
	slices.SortStableFunc(all, func(a, b line) int {
		return cmp.Or(cmp.Compare(a.company, b.company), cmp.Compare(a.term, b.term))
	})

	if len(all)+len(outages) > 0 {
		lines = []string{""}
	}
	for _, x := range all {
		lines = append(lines, fmt.Sprintf("company %s, term %s: %s", x.company, message.TermText(x.term), x.text))
	}
	return append(lines, outages...)
}
