package trace

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// Line is one line of a trace: consecutive steps of one replica that belong together, such as a sync and its acknowledgment, or
// one message to several nodes.
type Line struct {
	Steps   []*Step
	Text    string
	Repeats int // later lines with the same content, which are left out
}

// maxLineGapUS is the longest time between the first and the last step of a line.
const maxLineGapUS = 500

// Messages returns the steps of the line that are messages.
func (l *Line) Messages() []*Step {
	return slices.DeleteFunc(slices.Clone(l.Steps), func(s *Step) bool { return !s.isMessage() })
}

// isMessage reports whether the step is shown with a sender and a recipient. An ignored vote request is shown as a local event.
func (s *Step) isMessage() bool { return s.Way == Sent || (s.Way == Received && !s.Ignored) }

// add appends a step to the line if it belongs there, extends the line's text accordingly, and reports whether it did.
func (l *Line) add(s *Step) bool {
	last := l.Steps[len(l.Steps)-1]
	switch {
	case s.US-l.Steps[0].US > maxLineGapUS || s.Way == Received || last.Way == Received:
		return false
	case s.Way == Sent && last.Way == Sent: // the same message to another node; the text stays
		if !l.isSameBroadcast(last, s) {
			return false
		}
	case last.Kind == Sync && s.Kind == Ack && s.Index == last.Index && !s.Rejected: // a follower syncs and acknowledges
		l.Text += ", acknowledge"
	case last.Kind == Commit && s.Kind == Apply && last.Text == learnsCommit+s.entries(): // a follower learns a commit and applies it
		l.Text += ", apply it"
	case l.Steps[0].Kind == Apply && last.Kind == Apply && s.Kind == Apply: // consecutive applies become one range
		l.Text = "apply " + Entries(l.Steps[0].first(), s.Index)
	case last.Way == Local && s.Way == Sent && leadsTo[last.Kind] == s.Kind: // a local event, and the message that follows from it
		l.Text += ", " + s.Text
	default:
		return false
	}
	l.Steps = append(l.Steps, s)
	return true
}

// isSameBroadcast reports whether s sends the same message as last, the line's latest step, to a node that none of the line's
// messages has gone to. Requests to a company, and relayed messages, are never merged.
func (l *Line) isSameBroadcast(last, s *Step) bool {
	same := s.Text == last.Text && s.Lost == last.Lost
	companyRequest := s.Kind == Request && s.InCompany
	relayed := len(s.Via)+len(last.Via) > 0
	if !same || companyRequest || relayed {
		return false
	}
	return !slices.ContainsFunc(l.Messages(), func(x *Step) bool { return x.To == s.To })
}

// leadsTo has the message that directly follows from a local event.
var leadsTo = map[Kind]Kind{Apply: Reply, Read: Reply, Timeout: PreVote, SyncVote: VoteReply}

// Actors names the nodes that take the steps of the line.
func (l *Line) Actors() string { return names(l.Steps, func(s *Step) message.NodeID { return s.Node }) }

// route returns the nodes of a local event, or the senders and the recipients of a message.
func (l *Line) route() string {
	messages := l.Messages()
	if len(messages) == 0 {
		return l.Actors()
	}
	senders := names(messages, func(s *Step) message.NodeID { return s.From })
	recipients := names(messages, func(s *Step) message.NodeID { return s.To })
	return senders + " -> " + recipients
}

// names lists one node of each step, in ascending order and without duplicates.
func names(steps []*Step, node func(*Step) message.NodeID) string {
	byNode := func(a, b *Step) int { return cmp.Compare(node(a), node(b)) }
	var all []string
	for _, s := range slices.SortedFunc(slices.Values(steps), byNode) {
		all = append(all, Name(node(s)))
	}
	return strings.Join(slices.Compact(all), ",")
}

// Lines groups the steps into lines. A line that occurs more than three times is shown twice, so that retries do not bury the rest.
func (t *Trace) Lines() (lines []*Line) {
	// Each replica has a line to which its next step may be added. A leader announces commits in the middle of its other work, so
	// those announcements have an open line of their own.
	type openLines struct{ work, announcement *Line }
	open := map[replicaKey]*openLines{}
	for i := range t.Steps {
		s := &t.Steps[i]
		key := replicaKey{s.Node, s.Company}
		if open[key] == nil {
			open[key] = new(openLines)
		}
		l := &open[key].work
		if s.Kind == Append && s.Count == 0 {
			l = &open[key].announcement
		}
		if *l == nil || !(*l).add(s) {
			*l = &Line{Steps: []*Step{s}, Text: s.Text}
			lines = append(lines, *l)
		}
	}

	// Complete the text of each line, and group the lines that are equal.
	type content struct {
		company     message.CompanyID
		route, text string
		index       uint64
		op          message.Op
	}
	seen := map[content][]*Line{}
	for _, l := range lines {
		last := l.Steps[len(l.Steps)-1]
		for i, n := range last.Via { // the nodes that relayed the message
			separator := ","
			if i == 0 {
				separator = " via "
			}
			l.Text += separator + n.String()
		}
		l.Text += last.fate()
		key := content{last.Company, l.route(), l.Text, last.Index, last.Op}
		seen[key] = append(seen[key], l)
	}

	for _, same := range seen {
		if len(same) > 3 {
			same[1].Repeats = len(same) - 2 // the second line stands for all later ones
			for _, l := range same[2:] {
				l.Steps = nil // marks the line for removal
			}
		}
	}
	return slices.DeleteFunc(lines, func(l *Line) bool { return l.Steps == nil })
}

// fate returns the suffix for a message that was dropped, or whose time is that of its arrival because its sending was not
// recorded.
func (s *Step) fate() string {
	if s.Lost {
		return ": DROPPED"
	}
	if s.Way == Received && s.isMessage() && s.Node != Shell {
		return " (on arrival)"
	}
	return ""
}

// Label returns the text of the line, with the number of its repeats.
func (l *Line) Label() string {
	if l.Repeats > 0 {
		return fmt.Sprintf("%s (%d more times)", l.Text, l.Repeats)
	}
	return l.Text
}

const (
	maxLines      = 500 // in the text of a trace
	maxRouteWidth = 18  // a longer route moves its text to the right
)

// Text returns the trace as a table that is wrapped at width columns, or not at all if width is 0. It does not include the notes.
func (t *Trace) Text(width int) string {
	lines := t.Lines()
	text := table(lines[:min(len(lines), maxLines)], t.Companies(), width)
	if len(lines) > maxLines {
		text += fmt.Sprintf("... and %d more lines; `set output json` shows all events\n", len(lines)-maxLines)
	}
	return text
}

// FullText is Text without a limit on the number of lines.
func (t *Trace) FullText(width int) string { return table(t.Lines(), t.Companies(), width) }

// table formats lines in columns. It has a column for the company if there are several.
func table(lines []*Line, companies []message.CompanyID, width int) string {
	timeWidth, routeWidth := 7, len("node")
	for _, l := range lines {
		timeWidth = max(timeWidth, len(Millis(l.Steps[0].US)))
		routeWidth = min(max(routeWidth, len(l.route())), maxRouteWidth)
	}

	var b strings.Builder
	// row writes one row, and wraps its text at width. Continuation lines are indented to the column of the text.
	row := func(ms, company, route, text string) {
		if len(companies) > 1 {
			ms = fmt.Sprintf("%*s  %3s", timeWidth, ms, company)
		}
		line := fmt.Sprintf("%*s  %-*s ", timeWidth, ms, routeWidth, route)
		indent := len(line) - max(0, len(route)-routeWidth) + 1
		for i, word := range strings.Fields(text) {
			if width > 0 && i > 0 && len(line)+1+len(word) > width {
				b.WriteString(line + "\n")
				line = strings.Repeat(" ", indent)
			}
			line += " " + word
		}
		b.WriteString(line + "\n")
	}

	heading := "event"
	if len(companies) == 1 {
		heading += " in " + companies[0].Name()
	} else if len(companies) > 1 {
		heading += " (co = company)"
	}
	row("ms", "co", "node", heading)
	for _, l := range lines {
		company := ""
		if l.Steps[0].InCompany {
			company = l.Steps[0].Company.String()
		}
		row(Millis(l.Steps[0].US), company, l.route(), l.Label())
	}
	return b.String()
}

// MarshalJSON returns the step as an element of the shell's `events`.
func (s Step) MarshalJSON() ([]byte, error) {
	node := func(n message.NodeID) any {
		if n == Shell {
			return "shell"
		}
		return n
	}

	out := struct {
		MS        json.Number        `json:"ms"`
		Node      any                `json:"node"`
		Kind      Kind               `json:"kind"`
		From      any                `json:"from,omitempty"`
		To        any                `json:"to,omitempty"`
		Company   *message.CompanyID `json:"company,omitempty"`
		Term      uint64             `json:"term,omitempty"`
		Index     uint64             `json:"index,omitempty"`
		Entries   uint64             `json:"entries,omitempty"`
		Op        string             `json:"op,omitempty"`
		Via       []message.NodeID   `json:"via,omitempty"`
		Rejected  bool               `json:"rejected,omitempty"`
		Dropped   bool               `json:"dropped,omitempty"`
		ArrivedMS json.Number        `json:"arrived_ms,omitempty"`
		Text      string             `json:"text"`
	}{
		MS:       json.Number(Millis(s.US)),
		Node:     node(s.Node),
		Kind:     s.Kind,
		Term:     s.Term,
		Index:    s.Index,
		Entries:  s.Count,
		Via:      s.Via,
		Rejected: s.Rejected || s.Ignored || s.Way == Withheld || s.Status != message.Done,
		Dropped:  s.Lost,
		Text:     s.Text,
	}

	if s.Way == Received {
		out.From = node(s.From)
	} else if s.Way != Local {
		out.To = node(s.To)
	}
	if s.InCompany {
		out.Company = &s.Company
	}
	if s.Op != message.NONE {
		out.Op = opName(s.Op)
	}
	if s.ArrivedUS != nil {
		out.ArrivedMS = json.Number(Millis(*s.ArrivedUS))
	}
	return json.Marshal(out)
}
