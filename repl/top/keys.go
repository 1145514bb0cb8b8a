package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
)

// The functions that label and disable keys mostly test three fields of the frame. f.PastMS is positive while the view is
// rewound. f.Control says that there is a launcher, which injects faults. f.Break says that the user has enabled the fault keys.

// key is a key binding. The footer, the help screen and key handling all use the same table of bindings.
type key struct {
	names    []string                    // bubbletea's key names
	sign     string                      // the displayed name
	rank     int                         // a narrow footer drops the highest ranks first; 0: never dropped
	about    string                      // description on the help screen
	label    func(f *frame) string       // short label for the footer; "" hides the key
	disabled func(f *frame) string       // why the key is disabled now, or ""; nil: always enabled
	press    func(m *model, name string) // the action; name is the element of names that was pressed
}

// keys returns the bindings. It is a function, because the actions indirectly read the table, so a variable would have an
// initialization cycle.
func keys() []key {
	return []key{
		{
			names:    []string{"k"},
			sign:     "k",
			rank:     2,
			about:    "kill the node (k, p and c ask first if a majority would be lost)",
			label:    faultLabel("kill"),
			disabled: cannotBreak,
			press:    (*model).kill,
		},
		{
			names:    []string{"p"},
			sign:     "p",
			rank:     2,
			about:    "pause the node's process",
			label:    faultLabel("pause"),
			disabled: cannotBreak,
			press:    (*model).pause,
		},
		{
			names:    []string{"c"},
			sign:     "c",
			rank:     2,
			about:    "cut all of the node's links",
			label:    faultLabel("cut"),
			disabled: cannotBreak,
			press:    (*model).cut,
		},
		{
			names:    []string{"f"},
			sign:     "f",
			rank:     6,
			about:    "change the duration of new faults",
			label:    durationLabel,
			disabled: cannotBreak,
			press:    (*model).cycleDuration,
		},
		{
			names: []string{"up", "down", "pgup", "pgdown"},
			sign:  "↑↓",
			rank:  7,
			about: "select a node, company or fault (PgUp and PgDn move 10 rows)",
			label: moveLabel,
			press: (*model).move,
		},
		{
			names: []string{"tab", "shift+tab"},
			sign:  "tab",
			rank:  8,
			about: "switch views: overview, companies, events, faults",
			label: fixedLabel("view"),
			press: (*model).switchTab,
		},
		{
			names:    []string{"b"},
			sign:     "b",
			rank:     3,
			about:    "enable or disable the fault keys k, p and c",
			label:    breakLabel,
			disabled: noLauncher,
			press:    (*model).toggleFaultKeys,
		},
		{
			names:    []string{"h"},
			sign:     "h",
			rank:     4,
			about:    "heal all faults, or the selected one in the faults view",
			label:    healLabel,
			disabled: noLauncher,
			press:    (*model).heal,
		},
		{
			names:    []string{"r"},
			sign:     "r",
			rank:     4,
			about:    "revive a dead node or resume a paused one",
			label:    reviveLabel,
			disabled: noLauncher,
			press:    (*model).revive,
		},
		{
			names: []string{"left", "right"},
			sign:  "←→",
			rank:  9,
			about: "step one second back or forward through the last ten minutes",
			label: fixedLabel("time"),
			press: (*model).stepTime,
		},
		{
			names: []string{"[", "]"},
			sign:  "[ ]",
			rank:  10,
			about: "jump to the previous or next change (vote, leader or event)",
			label: rewoundLabel("jump"),
			press: (*model).jumpToChange,
		},
		{
			names: []string{"space", "end", "esc"},
			sign:  "space",
			rank:  1,
			about: "return to the live view (also End)",
			label: rewoundLabel("live"),
			press: (*model).goLive,
		},
		{
			names: []string{"?"},
			sign:  "?",
			about: "show or hide this help",
			label: fixedLabel("help"),
			press: (*model).toggleHelp,
		},
		{
			names: []string{"q", "ctrl+c"},
			sign:  "q",
			about: "quit (also Ctrl-C); Ctrl-Z suspends",
			label: fixedLabel("quit"),
			press: (*model).quit,
		},
	}
}

// fixedLabel returns a label that is always shown.
func fixedLabel(text string) func(*frame) string {
	return func(*frame) string { return text }
}

// rewoundLabel returns a label that is shown only while the view is rewound.
func rewoundLabel(text string) func(*frame) string {
	return func(f *frame) string {
		if f.PastMS > 0 {
			return text
		}
		return ""
	}
}

// faultLabel returns a label that is shown only while faults can be injected.
func faultLabel(action string) func(f *frame) string {
	return func(f *frame) string {
		if cannotBreak(f) != "" {
			return ""
		}
		return action
	}
}

func durationLabel(f *frame) string {
	if !f.Break || f.PastMS > 0 {
		return ""
	}
	return durationText(f.Duration)
}

func moveLabel(f *frame) string {
	labels := [tabs]string{Overview: "node", Companies: "company", Events: "scroll", Faults: "fault"}
	return labels[f.Tab]
}

// breakLabel returns the label of the key that enables or disables the fault keys.
func breakLabel(f *frame) string {
	switch {
	case !f.Control || f.PastMS > 0:
		return ""
	case f.Break:
		return "off"
	}
	return "break"
}

func healLabel(f *frame) string {
	switch {
	case !f.Control || len(f.State.Faults) == 0 || f.PastMS > 0:
		return ""
	case f.Tab == Faults:
		return "heal this"
	}
	return "heal"
}

// reviveLabel returns "revive" or "resume" if the selected node is down and can be brought back.
func reviveLabel(f *frame) string {
	n := f.selected()
	canControl := f.Control && f.PastMS == 0
	isDown := n != nil && n.State != "alive"
	if canControl && isDown {
		return strings.Fields(restoreCommand(n))[0] // the command's first word
	}
	return ""
}

// noLauncher returns the reason why faults cannot be injected or healed now, or "" if they can.
func noLauncher(f *frame) string {
	switch {
	case f.PastMS > 0:
		return "the view is rewound; press space to return to the live view"
	case !f.Control:
		return "cannot kill, cut off or revive nodes: not connected to a launcher; use the shell that `dmalloc up` opens"
	}
	return ""
}

// cannotBreak returns the reason why the fault keys do nothing now, or "" if they work.
func cannotBreak(f *frame) string {
	if why := noLauncher(f); why != "" {
		return why
	}
	if !f.Break {
		return "the fault keys are disabled; press b to enable them"
	}
	return ""
}

// selected returns the selected node, or nil.
func (f *frame) selected() *picture.Node {
	i := slices.IndexFunc(f.Nodes, func(n picture.Node) bool { return n.ID == f.Node })
	if i < 0 {
		return nil
	}
	return &f.Nodes[i]
}

// restoreCommand returns the command that resumes or revives a node.
func restoreCommand(n *picture.Node) string {
	if n.State == "paused" {
		return "resume " + n.ID.String()
	}
	return "revive " + n.ID.String()
}

func durationText(d time.Duration) string {
	if d == 0 {
		return "until healed"
	}
	return "for " + age(d.Milliseconds())
}

// footer draws the footer into s: the result of the last key or details of the selected node, and then the keys that currently
// apply.
func (f *frame) footer(s *lineBuffer) {
	f.statusLines(s)
	f.keyLine(s)
}

// statusLines draws the result of the last key, or else details of the selected node. A short screen has no space for them.
func (f *frame) statusLines(s *lineBuffer) {
	statusText := f.Message
	textStyle := plain
	if f.Failed {
		textStyle = bad
	}
	if statusText == "" && f.Tab == Overview && !f.Keys { // f.Keys: the help screen is shown
		statusText = f.aboutNode()
		textStyle = faint
	}

	if f.Height > 8 {
		lines := wrapText(s.transliterate(statusText), max(f.width-2, 8))
		maxLines := max(f.Height/8, 1)
		for _, text := range lines[:min(len(lines), maxLines)] {
			s.add(span{" ", plain}, span{text, textStyle})
		}
	}
}

// keyLine draws the keys that currently apply, as many as fit on one line.
func (f *frame) keyLine(s *lineBuffer) {
	type label struct {
		text  []span
		rank  int
		width int // including the gap before it
	}
	var labels []label
	total := 0
	for _, k := range keys() {
		does := k.label(f)
		if does == "" {
			continue
		}
		width := gap + cols(s.transliterate(k.sign+" "+does))
		labels = append(labels, label{
			text:  []span{{k.sign, strong}, {" " + does, plain}},
			rank:  k.rank,
			width: width,
		})
		total += width
	}

	// Drop the keys with the highest rank until the rest fit.
	for total > f.width+1 { // total counts a gap of two before the first key, but the line has only one space there
		highest := slices.MaxFunc(labels, func(a, b label) int { return cmp.Compare(a.rank, b.rank) })
		if highest.rank == 0 {
			break
		}
		i := slices.IndexFunc(labels, func(l label) bool { return l.rank == highest.rank })
		total -= labels[i].width
		labels = slices.Delete(labels, i, i+1)
	}

	line := []span{{" ", plain}}
	for i, x := range labels {
		if i > 0 {
			line = append(line, span{"  ", plain})
		}
		line = append(line, x.text...)
	}
	s.add(line...)
}

// aboutNode returns the details of the selected node that do not fit into the table.
func (f *frame) aboutNode() string {
	n := f.selected()
	if n == nil {
		return ""
	}
	text := "node " + n.ID.String()
	if n.Host != "" {
		text += " on " + n.Host
	}
	if n.Zone != "" {
		text += " in zone " + n.Zone
	}
	if n.HTTP != "" && f.TLS {
		text += ", https://" + n.HTTP
	} else if n.HTTP != "" {
		text += ", http://" + n.HTTP
	}
	if len(n.Owns) > 0 {
		text += ", owns " + ids(n.Owns)
	}
	if f.Break && n.KillCosts != "" { // KillCosts describes the majorities that would be lost without the node
		text = "Without node " + n.ID.String() + ", " + n.KillCosts
	}
	return text
}

// keyList draws the help screen: the keys, and the legend of the owner symbols. Frame drops the lines that do not fit.
func (f *frame) keyList() {
	widest := 0
	all := keys()
	for _, k := range all {
		widest = max(widest, cols(f.transliterate(k.sign)))
	}
	for _, k := range all {
		about := k.about
		textStyle := plain
		if k.disabled != nil && !f.Control { // every key that can be disabled needs a launcher
			about = about + " (needs a launcher)"
			textStyle = faint
		}
		sign := f.transliterate(k.sign)
		padding := strings.Repeat(" ", widest-cols(sign)+gap)
		f.add(span{" " + sign + padding, strong}, span{about, textStyle})
	}

	f.blank()
	legend := " owners of a company:"
	for _, s := range signs {
		one := "  " + s.sign + " " + s.means
		if cols(legend+one) > f.width { // begin a new line
			f.add(span{legend, plain})
			legend = " "
		}
		legend += one
	}
	f.add(span{legend, plain})
}

// faults draws the faults tab.
func (f *frame) faults(room int) {
	all := f.State.Faults
	f.Row = clampIndex(f.Row, len(all))
	first, last := window(len(all), f.Row, max(room-1, 0)) // the visible rows around the selected one; the titles take a line
	f.faultTable(all[first:last], f.Row-first)
	f.more(len(all), first, last, "faults", "") // says in the title line if some rows are not shown
	f.linksAndWarnings()
}

// faultsAndWarnings draws all faults, impaired links and warnings, for output that cannot be scrolled.
func (f *frame) faultsAndWarnings() {
	f.faultTable(f.State.Faults, -1)
	f.linksAndWarnings()
}

// faultTable draws the injected faults. chosen is the index of the selected one, or -1 for none.
func (f *frame) faultTable(all []health.Fault, chosen int) {
	if len(all) == 0 {
		f.add(span{" no injected faults", faint})
		return
	}

	rows := make([][]cell, len(all))
	for i, x := range all {
		left := "no limit"
		if x.LeftMS > 0 {
			elapsedMS := max(f.NowMS-f.AtMS, 0) // since the state was recorded
			left = age(x.LeftMS-elapsedMS) + " left"
		}
		fault := cell{{" " + x.Fault, plain}}
		if i == chosen {
			fault = cell{{">" + x.Fault, strong}}
		}
		rows[i] = []cell{fault, word(left), word(healCommand(x))}
	}
	f.table([]column{
		{title: " fault", minWidth: 20},
		{title: "duration", minWidth: 12},
		{title: "end with", dropOrder: 1},
	}, rows, nil)
}

// healCommand returns the command that heals one fault.
func healCommand(x health.Fault) string {
	if x.ID != 0 {
		return fmt.Sprintf("heal %d", x.ID)
	}
	return x.Ends() // a killed or paused node has no fault ID, and needs `revive` or `resume`
}

// linksAndWarnings draws the impaired links and the warnings.
func (f *frame) linksAndWarnings() {
	if links := f.impairedLinks(); len(links) > 0 {
		if f.Height > 0 { // `top --once` has no blank lines here
			f.blank()
		}
		f.linkTable(links)
	}

	for i, text := range f.Warnings {
		if i == 0 && f.Height > 0 {
			f.blank()
		}
		for k, part := range wrapText("warning: "+text, max(f.width-2, 0)) {
			margin := " "
			if k > 0 { // a continuation line
				margin = "   "
			}
			f.add(span{margin, plain}, span{strings.TrimSpace(part), plain})
		}
	}
}

// linkTable draws a row for each impaired link.
func (f *frame) linkTable(links []picture.Link) {
	var rows [][]cell
	for _, l := range links {
		state := word("")
		if l.Cut {
			state = styled("cut", bad)
		}
		var slow, loss string
		if l.SlowUS > 0 {
			slow = latency(uint64(l.SlowUS)) + " delay"
		}
		if l.Loss > 0 && !l.Cut {
			loss = fmt.Sprintf("%.3g%% loss", 100*l.Loss)
		}
		ends := word(" " + l.A.String() + " - " + l.B.String())
		rows = append(rows, []cell{ends, state, word(slow), word(loss)})
	}
	f.table([]column{{title: " link", minWidth: 8}, {title: "", minWidth: 3}, {title: ""}, {title: ""}}, rows, nil)
}
