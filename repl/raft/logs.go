package raft

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

const (
	maxColumns   = 10 // how many log indexes the table shows; a narrow terminal gets fewer
	minDescribed = 4  // how many of the last entries are described even if all replicas agree on them
)

// lastViews holds the last view of each company, for the replicas that stop answering.
type lastViews map[string]raftlog.View

// showLogs is `raft [COMPANY]`. It shows the logs of a company's replicas side by side.
func showLogs(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, err := companyIn(s, c.Args)
	if err != nil {
		return repl.Result{}, err
	}
	d := s.QuickDirectory(c) // this also tells the client if the owners have changed
	v, err := view(s, c, id)
	if err != nil {
		return repl.Result{}, err
	}

	pending := v.Pending // addOtherSides builds a new view, so restore these afterwards
	if d != nil && len(d.Settings.Topology) > 0 && s.Options.Dialer != nil {
		v = addOtherSides(s, c, v, d.Settings.ElectionTimeout())
	}
	repl.StateOf[lastViews](s)[id.String()] = v
	v.Pending = pending

	// Show as many log indexes as fit the terminal.
	r := repl.Result{
		Fields:  []repl.Field{{"company", id}, {"replicas", v.Replicas}, {"pending", format.NonNil(pending)}},
		Literal: true,
	}
	var indexes []uint64
	for columns := maxColumns; columns > 0; columns-- {
		indexes = v.Indexes(columns)
		r.Columns, r.Rows = grid(v, indexes, s.ForPeople())
		if s.Output != "table" {
			break
		}
		fits := format.Overhang(format.Widths(r.Columns, r.Rows), s.Console.Width()) <= 0
		if fits {
			break
		}
	}

	r.Footer = slices.Concat(describeEntries(v, indexes), describeSilent(v), legend(v, r.Rows))
	if v.Held() {
		s.SetHeld(&id)
		r.Footer = append(r.Footer, pendingLines(v, atTerminal(s))...)
	}
	othersExist := d != nil && len(d.Companies) > 2 // besides the directory and this company
	if len(c.Args) == 0 && s.Options.Interactive && othersExist {
		r.Note = "this is " + id.Name() + "; `raft COMPANY` shows another"
	}
	return r, nil
}

// addOtherSides connects directly to the owners that are unreachable in v, and adds what they report. With a topology, the shell's
// node relays its requests, so a partition hides the replicas on the other side.
func addOtherSides(s *repl.Shell, c *repl.Call, v raftlog.View, election time.Duration) raftlog.View {
	all := slices.Clone(v.Replicas)
	for i := range all {
		if all[i].State != raftlog.Unreachable {
			continue
		}
		ctx, cancel := c.RequestContext()
		if h, disconnect, err := s.Options.Dialer(ctx, all[i].Node); err == nil {
			side, _ := h.RaftLogs(ctx, v.Company, raftlog.View{})
			for _, r := range side.Replicas {
				at := slices.IndexFunc(all, func(x raftlog.Replica) bool { return x.Node == r.Node })
				if at >= 0 && r.Answered() {
					all[at] = r
				}
			}
			disconnect()
		}
		cancel()
	}
	return raftlog.Assemble(v.Company, all, v, s.Now().UnixMilli(), election.Milliseconds())
}

// grid returns the table of the replicas, with a column for each index. For people, a replica's state comes before its role, and a
// dead leader "was leader", so that nobody takes it for a second leader.
func grid(v raftlog.View, indexes []uint64, forPeople bool) (columns []string, rows [][]string) {
	columns = []string{"node", "role", "term", "vote", "commit"}
	orDash := func(n uint64, text func(uint64) string) string {
		if n == 0 {
			return "-"
		}
		return text(n)
	}
	for _, r := range v.Replicas {
		vote := "-"
		if r.Vote != nil {
			vote = name(*r.Vote)
		}
		role := r.Role
		if forPeople && role == raftlog.Leader && r.State == "dead" {
			role = "was leader"
		}
		term := orDash(r.Term, message.TermText)
		commit := orDash(r.Commit, message.IndexText)
		rows = append(rows, []string{name(r.Node), role, term, vote, commit})
	}

	add := func(header string, cell func(*raftlog.Replica) string) {
		columns = append(columns, header)
		for i := range rows {
			rows[i] = append(rows[i], cell(&v.Replicas[i]))
		}
	}
	if leader := newestLeader(v); leader != nil && v.Held() {
		add("next", func(r *raftlog.Replica) string {
			p, _ := leader.Follower(r.Node)
			return orDash(p.Next, message.IndexText)
		})
		add("match", func(r *raftlog.Replica) string {
			if p, follows := leader.Follower(r.Node); follows {
				return message.IndexText(p.Match)
			}
			return "-"
		})
	}
	for i, index := range indexes {
		if i > 0 && index > indexes[i-1]+1 {
			add("…", func(*raftlog.Replica) string { return "" })
		}
		add(message.IndexText(index), func(r *raftlog.Replica) string { return cell(r, index) })
	}

	if slices.ContainsFunc(v.Replicas, func(r raftlog.Replica) bool { return r.State != "" }) {
		at := len(columns)
		if forPeople {
			at = slices.Index(columns, "role")
		}
		columns = slices.Insert(columns, at, "state")
		for i, r := range v.Replicas {
			rows[i] = slices.Insert(rows[i], at, r.State)
		}
	}
	return columns, rows
}

// cell returns the term of a replica's entry at an index, or the symbol for an entry whose term is not available.
func cell(r *raftlog.Replica, index uint64) string {
	e, ok := r.Entry(index)
	switch {
	case ok && index > r.Commit && r.Commit != 0: // not known to be committed
		return message.TermText(e.Term) + "?"
	case ok:
		return message.TermText(e.Term)
	case index > r.Last: // beyond the end of the log
		return ""
	case index < r.First: // replaced by a snapshot
		return "s"
	}
	return "." // unknown
}

// describeEntries returns a line for each of the last entries, and for each entry that is not in all logs.
func describeEntries(v raftlog.View, indexes []uint64) (lines []string) {
	for i, index := range indexes {
		var entries []raftlog.Entry      // the distinct entries at this index
		holders := map[uint64][]string{} // the replicas that have each entry, by its term
		committed := map[uint64]bool{}   // the terms of those that a replica knows to be committed
		mayHave := 0                     // how many replicas are not known to lack this index
		for _, r := range v.Replicas {
			e, ok := r.Entry(index)
			if ok {
				if holders[e.Term] == nil {
					entries = append(entries, e)
				}
				holders[e.Term] = append(holders[e.Term], name(r.Node))
				committed[e.Term] = committed[e.Term] || index <= r.Commit
			}
			if ok || index <= r.Last || r.Last == 0 { // Last is 0 if the replica's log is unknown
				mayHave++
			}
		}

		// Skip an entry on which all replicas agree, unless it is recent. During a hold, the pending messages need the space.
		everywhere := len(entries) == 1 && mayHave == len(v.Replicas)
		recent := i >= len(indexes)-minDescribed
		if everywhere && (v.Held() || !recent) {
			continue
		}

		slices.SortFunc(entries, func(a, b raftlog.Entry) int { return cmp.Compare(a.Term, b.Term) })
		for _, e := range entries {
			where := ""
			on := holders[e.Term]
			onMajority := 2*len(on) > len(v.Replicas) || committed[e.Term] // the others may have it in their snapshots
			if !everywhere && !onMajority {
				where = ", only on " + strings.Join(on, ", ")
			}
			if lines == nil {
				lines = []string{""}
			}
			width := len(message.IndexText(indexes[len(indexes)-1])) + 2
			lines = append(lines, fmt.Sprintf("%*s  term %s%s: %s",
				width, message.IndexText(index), message.TermText(e.Term), where, e.Text))
		}
	}
	return lines
}

// legend explains the notations in the table that are rare.
func legend(v raftlog.View, rows [][]string) (lines []string) {
	hasDot := func(row []string) bool { return slices.Contains(row, ".") }
	if slices.ContainsFunc(rows, hasDot) {
		lines = append(lines, "a dot marks an entry whose term is unknown")
	}

	var term uint64
	for _, r := range v.Replicas {
		term = max(term, r.Term)
	}
	if note := raftlog.GenerationNote(term); note != "" {
		lines = append(lines, "", note)
	}
	return lines
}

// describeSilent says where the state of each replica that did not report comes from.
func describeSilent(v raftlog.View) (lines []string) {
	for _, r := range v.Replicas {
		if r.Answered() {
			continue
		}
		if lines == nil {
			lines = []string{""}
		}
		age := (time.Duration(r.AgeMS) * time.Millisecond).Round(100 * time.Millisecond).Seconds()
		line := fmt.Sprintf("%s did not report (%s); ", name(r.Node), r.State)
		switch {
		case r.Role == raftlog.Unknown:
			line += "its state is unknown"
		case r.ReportedBy != nil:
			line += fmt.Sprintf("its row is what %s last heard from it, %.1f s ago", name(*r.ReportedBy), age)
		default:
			line += fmt.Sprintf("its row is its last report, from %.1f s ago", age)
		}
		lines = append(lines, line)
	}
	return lines
}
