package raft

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// run is a sequence of consecutive messages that have the same text, and either the same sender or the same receiver. It is shown
// on one line, on which the message numbers are in the same order as the nodes that differ.
type run []raftlog.Message

// accepts reports whether m can be appended to the run.
func (r run) accepts(m raftlog.Message) bool {
	// fits reports whether m shares one end with all messages of the run, and its other end with none.
	fits := func(shared, distinct func(raftlog.Message) message.NodeID) bool {
		for _, x := range r {
			if shared(x) != shared(m) || distinct(x) == distinct(m) {
				return false
			}
		}
		return true
	}
	return r[0].Text == m.Text && (fits(sender, receiver) || fits(receiver, sender))
}

func sender(m raftlog.Message) message.NodeID   { return m.From }
func receiver(m raftlog.Message) message.NodeID { return m.To }

// names lists the run's senders or its receivers, such as "n1,n2".
func (r run) names(end func(raftlog.Message) message.NodeID) string {
	nodes := slices.Compact(format.Map(r, end))
	return strings.Join(format.Map(nodes, name), ",")
}

func (r run) ids() string {
	return ranges(format.Map(r, func(m raftlog.Message) uint64 { return m.ID }))
}

func (r run) route() string { return r.names(sender) + " -> " + r.names(receiver) }

// ranges lists numbers as `raft step` accepts them, such as 1,2,5-8.
func ranges(ids []uint64) string {
	var parts []string
	for len(ids) > 0 {
		n := 1 // the length of the leading run of consecutive numbers
		for n < len(ids) && ids[n] == ids[n-1]+1 {
			n++
		}
		if n < 3 { // two numbers are listed as 1,2 and not as a range
			parts = append(parts, format.Plain(ids[0]))
			ids = ids[1:]
		} else {
			parts = append(parts, fmt.Sprintf("%d-%d", ids[0], ids[n-1]))
			ids = ids[n:]
		}
	}
	return strings.Join(parts, ",")
}

// pendingLines lists the pending messages of a held company. With fold, those that no longer matter are listed at the end, only by
// their numbers.
func pendingLines(v raftlog.View, fold bool) []string {
	switch {
	case v.Pending == nil:
		return []string{"the pending messages are unknown; listing them needs the admin role"}
	case len(v.Pending) == 0:
		return []string{"no message is pending"}
	}

	var runs []run
	var obsolete, forDead run
	for _, m := range v.Pending {
		switch n := len(runs); {
		case fold && stepping.Obsolete(m, v):
			obsolete = append(obsolete, m)
		case fold && stepping.ReceiverIsDead(m, v):
			forDead = append(forDead, m)
		case n > 0 && runs[n-1].accepts(m):
			runs[n-1] = append(runs[n-1], m)
		default:
			runs = append(runs, run{m})
		}
	}

	lines := []string{"pending:"}
	if len(runs) == 0 {
		lines[0] = "pending: only leftover messages"
	}
	for _, r := range runs {
		lines = append(lines, fmt.Sprintf("  %s  %s  %s", r.ids(), r.route(), r[0].Text))
	}

	var folded []string
	if len(obsolete) > 0 {
		folded = append(folded, "for a past election or leader: "+obsolete.ids())
	}
	if len(forDead) > 0 {
		folded = append(folded, "for dead nodes: "+forDead.ids())
	}
	if len(folded) == 0 {
		return lines
	}

	const usualWidth = 80
	if line := "  (" + strings.Join(folded, "; ") + ")"; len(line) <= usualWidth {
		return append(lines, line)
	}
	return append(lines, format.Map(folded, func(part string) string { return "  (" + part + ")" })...)
}

// stepsText shows each message of a command, and below it what its receiver did. Broadcasts with the same effect are combined.
// width is that of the terminal, or 0 for a script, which gets the shorter wording.
func stepsText(steps []stepping.Step, width int) string {
	var b strings.Builder
	for len(steps) > 0 {
		first := steps[0]
		who := name(first.Node)
		sent := slices.Clone(first.Sent)
		indent := ""
		n := 1                    // how many steps are shown together
		if first.Message != nil { // otherwise the step is a timeout
			r := run{*first.Message}
			sameEffect := func(x stepping.Step) bool { return x.Text == first.Text && x.Detailed == first.Detailed }
			for n < len(steps) && sameEffect(steps[n]) && r.accepts(*steps[n].Message) {
				r = append(r, *steps[n].Message)
				sent = append(sent, steps[n].Sent...)
				n++
			}
			if r.names(receiver) != who {
				who = "each of " + r.names(receiver)
			}
			fmt.Fprintf(&b, "%s  %s  %s\n", r.ids(), r.route(), r[0].Text)
			indent = "  "
		}

		text := effectText(first, sent, width > 0)
		if needsSubject := width == 0 || !first.Lost; needsSubject {
			text = who + " " + text
		}
		folded := tty.Fold(text+"\n", max(0, width-len(indent)))
		for line := range strings.Lines(folded) {
			b.WriteString(indent + strings.TrimLeft(line, " "))
		}
		steps = steps[n:]
	}
	return b.String()
}

// effectText says what a node did in a step, and which messages it sent.
func effectText(step stepping.Step, sent []uint64, forPeople bool) string {
	text := step.Text
	if forPeople {
		text = cmp.Or(step.Detailed, step.Text)
	}

	switch {
	case len(sent) == 0:
		return text
	case len(sent) == 1 && forPeople: // a lone number looks like a count. A list does not, and the word would wrap its line
		return text + "; sends message " + ranges(sent)
	}
	return text + "; sends " + ranges(sent)
}
