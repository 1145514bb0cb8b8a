package trace

import (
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

func (s *Step) isMessage() bool { return s.Way == Sent || s.Way == Received && !s.Ignored }

// add appends a step to the line if it belongs there.
func (l *Line) add(s *Step) bool {
	last := l.Steps[len(l.Steps)-1]
	switch {
	case s.US-l.Steps[0].US > maxLineGapUS || s.Way == Received || last.Way == Received:
		return false
	case s.Way == Sent && last.Way == Sent:
		if s.Text != last.Text || s.Kind == Request && s.InCompany || s.Lost != last.Lost || len(s.Via)+len(last.Via) > 0 || slices.ContainsFunc(l.Messages(), func(x *Step) bool { return x.To == s.To }) {
			return false
		}
	case last.Kind == Sync && s.Kind == Ack && s.Index == last.Index && !s.Rejected:
		l.Text += ", acknowledge"
	case last.Kind == Commit && s.Kind == Apply && last.Text == "learn the commit of "+s.entries():
		l.Text += ", apply it"
	case l.Steps[0].Kind == Apply && last.Kind == Apply && s.Kind == Apply:
		l.Text = "apply " + entries(l.Steps[0].first(), s.Index)
	case last.Way == Local && s.Way == Sent && leadsTo[last.Kind] == s.Kind:
		l.Text += ", " + s.Text
	default:
		return false
	}
	l.Steps = append(l.Steps, s)
	return true
}

// leadsTo has the message that directly follows from a local event.
var leadsTo = map[Kind]Kind{Apply: Reply, Read: Reply, Timeout: PreVote, SyncVote: VoteReply}

// route returns the node of a local event, or the sender and the recipients of a message.
func (l *Line) route() string {
	messages := l.Messages()
	if len(messages) == 0 {
		return Name(l.Steps[0].Node)
	}
	slices.SortFunc(messages, func(a, b *Step) int { return int(int64(a.To) - int64(b.To)) })
	var to []string
	for _, s := range messages {
		to = append(to, Name(s.To))
	}
	return Name(messages[0].From) + " -> " + strings.Join(to, ",")
}

// Lines groups the steps into lines. A line that occurs more than three times is shown twice, so that retries do not bury the rest.
func (t *Trace) Lines() (lines []*Line) {
	type openLines struct{ work, announcement *Line } // a leader announces commits in the middle of its other work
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
	type content struct {
		company     message.CompanyID
		route, text string
		index       uint64
		op          message.Op
	}
	seen := map[content][]*Line{}
	for _, l := range lines {
		last := l.Steps[len(l.Steps)-1]
		for i, n := range last.Via {
			l.Text += [...]string{" via ", ","}[min(i, 1)] + n.String()
		}
		if last.Lost {
			l.Text += ": DROPPED"
		} else if last.Way == Received && last.isMessage() && last.Node != Shell {
			l.Text += " (on arrival)"
		}
		key := content{last.Company, l.route(), l.Text, last.Index, last.Op}
		seen[key] = append(seen[key], l)
	}
	for _, same := range seen {
		if len(same) > 3 {
			same[1].Repeats = len(same) - 2
			for _, l := range same[2:] {
				l.Steps = nil
			}
		}
	}
	return slices.DeleteFunc(lines, func(l *Line) bool { return l.Steps == nil })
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
	lines, companies := t.Lines(), t.Companies()
	omitted := max(0, len(lines)-maxLines)
	lines = lines[:len(lines)-omitted]
	timeWidth, routeWidth := 7, len("node")
	for _, l := range lines {
		timeWidth, routeWidth = max(timeWidth, len(Millis(l.Steps[0].US))), min(max(routeWidth, len(l.route())), maxRouteWidth)
	}
	var b strings.Builder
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
	if omitted > 0 {
		fmt.Fprintf(&b, "... and %d more lines; `set output json` shows all events\n", omitted)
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
	}{MS: json.Number(Millis(s.US)), Node: node(s.Node), Kind: s.Kind, Term: s.Term, Index: s.Index, Entries: s.Count, Via: s.Via,
		Rejected: s.Rejected || s.Ignored || s.Way == Withheld || s.Status != message.Done, Dropped: s.Lost, Text: s.Text}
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
