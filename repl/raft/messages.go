package raft

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// run is consecutive messages with the same text that share their sender or their receiver. They are shown on one line, with the
// numbers in the order of the other nodes.
type run []raftlog.Message

func (r run) accepts(m raftlog.Message) bool {
	fits := func(same, other func(raftlog.Message) message.NodeID) bool {
		return !slices.ContainsFunc(r, func(x raftlog.Message) bool { return same(x) != same(m) || other(x) == other(m) })
	}
	return r[0].Text == m.Text && (fits(sender, receiver) || fits(receiver, sender))
}

func sender(m raftlog.Message) message.NodeID   { return m.From }
func receiver(m raftlog.Message) message.NodeID { return m.To }

func (r run) names(of func(raftlog.Message) message.NodeID) string {
	return strings.Join(format.Map(slices.Compact(format.Map(r, of)), name), ",")
}

func (r run) ids() string {
	return ranges(format.Map(r, func(m raftlog.Message) uint64 { return m.ID }))
}

func (r run) route() string { return r.names(sender) + " -> " + r.names(receiver) }

// ranges lists numbers as `raft step` accepts them, such as 1,2,5-8.
func ranges(ids []uint64) string {
	var parts []string
	for len(ids) > 0 {
		n := 1
		for n < len(ids) && ids[n] == ids[n-1]+1 {
			n++
		}
		if n < 3 {
			parts, ids = append(parts, format.Plain(ids[0])), ids[1:]
		} else {
			parts, ids = append(parts, fmt.Sprintf("%d-%d", ids[0], ids[n-1])), ids[n:]
		}
	}
	return strings.Join(parts, ",")
}

// pendingLines lists the pending messages of a held company.
func pendingLines(v raftlog.View) []string {
	switch {
	case v.Pending == nil:
		return []string{"the pending messages are unknown; listing them needs the admin role"}
	case len(v.Pending) == 0:
		return []string{"no message is pending"}
	}
	var runs []run
	for _, m := range v.Pending {
		if n := len(runs); n > 0 && runs[n-1].accepts(m) {
			runs[n-1] = append(runs[n-1], m)
		} else {
			runs = append(runs, run{m})
		}
	}
	lines := []string{"pending:"}
	for _, r := range runs {
		lines = append(lines, fmt.Sprintf("  %s  %s  %s", r.ids(), r.route(), r[0].Text))
	}
	return lines
}

// stepsText shows each message of a command, and below it what its receiver did. Broadcasts with the same effect are combined.
func stepsText(steps []stepping.Step, width int) string {
	var b strings.Builder
	for len(steps) > 0 {
		first, who := steps[0], name(steps[0].Node)
		sent, indent, n := slices.Clone(first.Sent), "", 1
		if first.Message != nil {
			r := run{*first.Message}
			for ; n < len(steps) && steps[n].Text == first.Text && r.accepts(*steps[n].Message); n++ {
				r, sent = append(r, *steps[n].Message), append(sent, steps[n].Sent...)
			}
			if r.names(receiver) != who {
				who = "each of " + r.names(receiver)
			}
			fmt.Fprintf(&b, "%s  %s  %s\n", r.ids(), r.route(), r[0].Text)
			indent = "  "
		}
		text := who + " " + first.Text
		if len(sent) > 0 {
			text += "; sends " + ranges(sent)
		}
		for line := range strings.Lines(tty.Fold(text+"\n", max(0, width-len(indent)))) {
			b.WriteString(indent + strings.TrimLeft(line, " "))
		}
		steps = steps[n:]
	}
	return b.String()
}
