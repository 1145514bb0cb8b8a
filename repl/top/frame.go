package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// Tab selects the content of the screen.
type Tab int

// The tabs, in the order of the Tab key.
const (
	Overview Tab = iota
	Companies
	Events
	Faults
	tabs // the number of tabs
)

// View holds the display settings and the UI state with which a state is drawn.
type View struct {
	Width, Height int // of the screen; 0: unlimited
	Colour, UTF8  bool
	Zone          *time.Location // for times of day

	Tab      Tab
	Node     message.NodeID              // the selected node
	Row      int                         // the selected company or fault, or how many lines the events are scrolled back
	NowMS    int64                       // the time at which the state is shown, on the same clock as State.AtMS
	PastMS   int64                       // age of the state if the view is rewound; 0: live
	Break    bool                        // the fault keys are enabled
	Duration time.Duration               // duration of new faults; 0: until healed
	Message  string                      // the result of the last key, or a question
	Failed   bool                        // Message is an error or a warning
	Keys     bool                        // the list of keys is shown
	Trends   map[message.NodeID][]uint64 // operations per second, oldest first
	History  []picture.Event             // the events to show, which reach further back than those in the state; nil: use the state's
}

const (
	staleAfter         = 3 * time.Second // a state is marked as stale after this long without an update
	maxVerdictLines    = 3               // lines of the verdict
	overviewEventLines = 3               // lines that the overview reserves for events, if the screen is tall enough
	narrow             = 60              // width below which the layout is compact
	minTableLines      = 3               // minimum lines to reserve for a table
)

// Names for arguments of the methods that draw sections.
const (
	noLimit     = 0     // as room: any number of lines
	notScrolled = 0     // the events end with the newest one
	notOwnTab   = false // the table of companies is not on the companies tab
)

// Frame renders a state. The result never exceeds the view's height or width (TOP1).
func Frame(s picture.State, v View) string {
	if v.Zone == nil {
		v.Zone = time.UTC
	}
	f := frame{State: s, View: v, lineBuffer: lineBuffer{width: v.Width, colour: v.Colour, utf8: v.UTF8}}
	if v.Height == 0 { // for `top --once`
		f.everything()
		return strings.Join(f.lines, "\n") + "\n"
	}

	// Draw the header, and the footer in a separate buffer, because the space for the body depends on both.
	f.header()
	footer := lineBuffer{width: v.Width, colour: v.Colour, utf8: v.UTF8}
	f.footer(&footer)

	// The body fills exactly the lines between the header and the footer.
	room := max(v.Height-len(f.lines)-len(footer.lines), 0)
	top := len(f.lines)
	switch {
	case v.Keys:
		f.keyList()
	case v.Tab == Companies:
		f.companies(room)
	case v.Tab == Events:
		f.events(room, v.Row)
	case v.Tab == Faults:
		f.faults(room)
	default:
		f.overview(room)
	}

	f.lines = f.lines[:min(len(f.lines), top+room)]
	for len(f.lines) < top+room {
		f.blank()
	}
	lines := append(f.lines, footer.lines...)
	return strings.Join(lines[:v.Height], "\n") // on a tiny screen, the header and the footer alone may be too many lines
}

// frame is a frame that is being drawn. Its methods append the sections of the screen to its lines.
type frame struct {
	picture.State
	View
	lineBuffer
}

// everything draws all sections without a height limit, for scripts, logs and screen readers.
func (f *frame) everything() {
	f.header()
	f.blank()
	f.nodes(noLimit)
	f.blank()
	f.companyTable(noLimit, f.ordered(noLimit), notOwnTab)
	if len(f.State.Faults)+len(f.impairedLinks())+len(f.Warnings) > 0 {
		f.blank()
		f.faultsAndWarnings()
	}
	if len(f.State.Events) > 0 {
		f.blank()
		f.events(noLimit, notScrolled)
	}
}

// overview shares the screen between nodes, companies and events.
func (f *frame) overview(room int) {
	// nodes and companies are the numbers of lines for the two tables. Each needs a line for its titles.
	nodes := len(f.Nodes) + 1
	companies := len(f.State.Companies) + 1
	eventLines := min(overviewEventLines, len(f.eventHistory()), max(room/6, 1))
	tableLines := max(room-eventLines, 0)
	if nodes+companies > tableLines { // each gets half, unless the other needs less
		half := tableLines / 2
		nodes = max(min(nodes, half), tableLines-companies)
		companies = tableLines - nodes
	}

	before := len(f.lines)
	f.nodes(nodes)
	f.companyTable(companies, f.ordered(companies-1), notOwnTab) // unhealthy companies come first if not all fit
	f.events(room-(len(f.lines)-before), notScrolled)            // the events get all remaining lines
}

// banners has the style in which the header shows each health state.
var banners = map[health.State]style{health.Healthy: fine, health.Degraded: warn, health.Unavailable: alarm}

// header draws the header: the health verdict with its advice, and the cluster's throughput and latency.
func (f *frame) header() {
	state := cmp.Or(strings.ToUpper(string(f.State.State)), "UNKNOWN")
	load := rate(f.Ops) + " ops/s"
	if f.P99US > 0 {
		load += "  p99 " + latency(f.P99US)
	}
	prefix := []span{{" ", plain}, {state, banners[f.State.State]}, {"  ", plain}}
	prefixWidth := len(state) + 3                                        // with the three spaces around the state
	verdict := strings.TrimPrefix(f.Verdict, string(f.State.State)+": ") // the prefix already shows the state

	// Partial says whose view this is. It is set if unreachable nodes may still be serving companies.
	if f.Partial != "" {
		verdict = f.Partial + "; " + verdict
	}

	if f.width == 0 { // the width is unlimited, so nothing is wrapped
		f.add(append(prefix, span{verdict, plain})...)
		f.add(span{" " + load, plain})
		return
	}
	if f.width < narrow { // the verdict begins on a line of its own
		f.add(append(prefix, span{load, strong})...)
		prefix = []span{{" ", plain}}
		prefixWidth = 1
		load = ""
	}

	// Wrap the verdict. Its first line leaves space for the load at the right edge.
	maxLines := min(maxVerdictLines, max(f.Height/6, 1))
	if f.Height == 0 {
		maxLines = len(verdict) + 1 // no limit
	}
	width := f.width - prefixWidth - 1
	firstWidth := width
	if load != "" {
		firstWidth -= len([]rune(load)) + gap
	}
	for i, text := range fit(verdict, width, firstWidth, maxLines) {
		if i == 0 && load != "" {
			padding := max(width-len([]rune(load))-cols(text), 1)
			text += strings.Repeat(" ", padding)
			f.add(append(prefix, span{text, plain}, span{load, strong})...)
			continue
		}
		f.add(append(indent(prefix, prefixWidth, i), span{text, plain})...)
	}

	// Warn if the state is not current.
	silent := time.Duration(f.NowMS-f.AtMS) * time.Millisecond
	switch {
	case f.PastMS > 0:
		f.add(span{" ", plain}, span{fmt.Sprintf(" REWOUND to %s (%s ago) ", f.clock(f.AtMS), age(f.PastMS)), warn})
	case f.AtMS > 0 && silent > staleAfter:
		f.add(span{" ", plain}, span{fmt.Sprintf(" STALE: no update for %s ", age(silent.Milliseconds())), warn})
	}
}

// indent returns what precedes a line of the verdict: the prefix on the first line, and as many spaces on the others.
func indent(prefix []span, prefixWidth, line int) []span {
	if line == 0 {
		return prefix
	}
	return []span{{strings.Repeat(" ", prefixWidth), plain}}
}

// fit wraps a verdict (the summary of the cluster's health) into lines of maxWidth columns, except that the first line has firstWidth
// columns. If the text needs more than maxLines lines, fit shortens the explanation in the middle, so that the advice at
// the end stays visible.
func fit(verdict string, maxWidth, firstWidth, maxLines int) (lines []string) {
	// wrapVerdict wraps text to maxWidth, but its first line to firstWidth.
	wrapVerdict := func(text string) []string {
		lines := wrapText(text, max(maxWidth, 1))
		if len(lines) > 0 && cols(lines[0]) > firstWidth {
			lines = wrapText(text, max(firstWidth, 1))
			if len(lines) > 1 {
				rest := strings.Join(lines[1:], " ")
				lines = append(lines[:1], wrapText(rest, max(maxWidth, 1))...)
			}
		}
		return lines
	}

	lines = wrapVerdict(verdict)
	if len(lines) <= maxLines {
		return lines
	}

	// The verdict is too long. Try three ways to shorten it, in turn. First leave out the injected faults, which it lists last.
	text, _, _ := strings.Cut(verdict, "; "+health.InjectedPrefix)
	lines = wrapVerdict(text)
	if len(lines) <= maxLines {
		return lines
	}

	// Shorten the explanation one character at a time, until only the advice is left.
	if at := strings.LastIndex(text, "; "); at >= 0 {
		advice := text[at+2:]
		explanation := []rune(text[:at])
		for len(explanation) > 0 {
			explanation = explanation[:len(explanation)-1]
			lines = wrapVerdict(string(explanation) + "…; " + advice)
			if len(lines) <= maxLines {
				return lines
			}
		}
		lines = wrapVerdict(advice)
	}

	// Cut the text off after maxLines lines.
	last := []rune(lines[maxLines-1])
	for cols(string(last)) >= maxWidth && len(last) > 0 {
		last = last[:len(last)-1]
	}
	return append(lines[:maxLines-1:maxLines-1], string(last)+"…")
}

// Indexes of columns in the table of nodes.
const (
	opsColumn   = 4
	trendColumn = 5
	linksColumn = 7
)

// nodes draws the table of nodes, in at most room lines. A room of 0 means no limit.
func (f *frame) nodes(room int) {
	columns := []column{
		{title: " node", minWidth: 5},
		{title: "state", minWidth: 11, maxWidth: 15},
		{title: "leads", minWidth: 6, maxWidth: 14, dropOrder: 3},
		{title: "mem", minWidth: 4, right: true, dropOrder: 5},
		{title: "ops/s", minWidth: 5, right: true, dropOrder: 2},
		{ // the trend
			title:     "",
			minWidth:  4,
			maxWidth:  maxTrend,
			flexible:  true,
			dropOrder: 6,
		},
		{title: "p99", minWidth: 6, right: true, dropOrder: 4},
		{title: "links", minWidth: 5, maxWidth: 32, dropOrder: 1},
	}

	if f.Height == 0 { // output for scripts shows a single sample, so it omits the trend column
		columns[trendColumn] = column{}
	}
	if room == 1 { // only the titles would fit
		return
	}
	if f.width == 0 || f.width >= 130 { // a wide screen has space for more columns
		columns = append(columns,
			column{title: "disk free", right: true, dropOrder: 8},
			column{title: "owns", dropOrder: 7, maxWidth: 30},
			column{title: "address", dropOrder: 9, maxWidth: 40})
	}

	var rows [][]cell
	peak := f.busiest() // the scale of all trends
	selected := slices.IndexFunc(f.Nodes, func(n picture.Node) bool { return n.ID == f.Node })
	first, last := window(len(f.Nodes), selected, room-1)
	if room == 0 {
		first, last = 0, len(f.Nodes)
	}
	for _, n := range f.Nodes[first:last] {
		row := []cell{
			f.name(n),
			f.condition(n),
			word(ids(n.Leads)),
			word(size(n.Memory)),
			word(rate(n.Ops)),
			nil, // the trend, which is drawn once its width is known
			word(latency(n.P99US)),
			f.links(n.ID),
		}
		switch n.State { // a node that does not answer has no current figures
		case "dead", "paused":
			row[opsColumn] = word("-")
			row[linksColumn] = word("-")
		case "silent", "unknown":
			row[opsColumn] = word("?")
			if row[linksColumn][0].text == "ok" { // no fault was injected, but nothing shows that the links work
				row[linksColumn] = word("?")
			}
		}
		if len(columns) > len(row) { // the columns of a wide screen
			row = append(row, word(size(n.DiskFree)), word(ids(n.Owns)), word(n.Address))
		}
		rows = append(rows, row)
	}

	f.table(columns, rows, func(row, width int) cell { // draws the trend, which is the flexible column
		id := f.Nodes[first+row].ID
		return word(sparkline(f.Trends[id], peak, width, f.utf8))
	})
	f.more(len(f.Nodes), first, last, "nodes", "↑↓ scroll")
}

// more appends the range of visible rows to the title of the table that was just drawn, if some rows do not fit. The table shows
// the rows from first up to last, out of all.
func (f *frame) more(all, first, last int, noun, hint string) {
	titleLine := len(f.lines) - 1 - (last - first)
	if last-first == all || f.width == 0 || titleLine < 0 {
		return
	}

	text := fmt.Sprintf("%d to %d of %d %s", first+1, last, all, noun)
	if last == first {
		text = fmt.Sprintf("%d %s", all, noun)
	}
	if hint != "" {
		text += ": " + hint
	}
	text = f.transliterate(text)

	free := f.width - cols(f.lines[titleLine]) - cols(text) - gap
	if free >= 0 {
		line := lineBuffer{width: f.width, colour: f.colour, utf8: f.utf8}
		line.add(span{strings.Repeat(" ", free+gap), plain}, span{text, faint})
		f.lines[titleLine] += line.lines[0]
	}
}

// window returns the range of at most room rows, out of n, that keeps the selected row visible.
func window(n, chosen, room int) (first, last int) {
	room = max(min(room, n), 0)
	first = min(max(chosen-room/2, 0), n-room)
	return first, first + room
}

// clampIndex returns the index nearest to i in a list of n elements, or 0 if the list is empty.
func clampIndex(i, n int) int { return max(min(i, n-1), 0) }

// name returns a node's ID, with a marker if the node is selected.
func (f *frame) name(n picture.Node) cell {
	if f.Height > 0 && n.ID == f.Node { // `top --once` has no selection
		return styled(">"+n.ID.String(), strong)
	}
	return word(" " + n.ID.String())
}

// condition formats a node's state, with a qualifier or the time for which it has been in that state.
func (f *frame) condition(n picture.Node) cell {
	textStyle := warn
	switch n.State {
	case "alive":
		textStyle = plain
	case "dead":
		textStyle = bad
	}
	c := styled(n.State, textStyle)
	switch {
	case n.State == "alive" && (n.Detector == "suspect" || n.Detector == "dead"):
		return c.and(", ", plain).and("suspect", warn) // according to the failure detector
	case n.State == "alive" && n.CatchingUp:
		return c.and(", lagging", plain)
	case n.State == "alive" && n.Master: // the preferred leader; the column is too narrow to show the age as well
		return c.and(", master", plain)
	case n.SinceMS > 0 && f.NowMS >= n.SinceMS:
		return c.and(" "+age(f.NowMS-n.SinceMS), plain)
	}
	return c
}

// impairedLinks returns the links that are cut, lossy or slow.
func (f *frame) impairedLinks() (all []picture.Link) {
	for _, l := range f.State.Links {
		if l.Cut || l.Loss > 0 || l.SlowUS > 0 {
			all = append(all, l)
		}
	}
	return all
}

// links describes a node's impaired links, as in "cut to n2, slow to n0 n3".
func (f *frame) links(id message.NodeID) cell {
	peers := map[string][]string{} // by the kind of impairment
	for _, l := range f.impairedLinks() {
		// Skip the links that do not end at this node.
		other := l.B
		if l.B == id {
			other = l.A
		} else if l.A != id {
			continue
		}
		kind := "slow"
		if l.Cut {
			kind = "cut"
		} else if l.Loss > 0 {
			kind = "lossy"
		}
		peers[kind] = append(peers[kind], "n"+other.String())
	}

	if len(peers) == 0 {
		return word("ok")
	}

	var parts cell
	for _, kind := range []string{"cut", "lossy", "slow"} {
		text := kind + " to " + strings.Join(peers[kind], " ")
		switch n := len(peers[kind]); {
		case n == 0:
			continue
		case n > 2 && n >= len(f.Nodes)-1:
			text = kind + " to all"
		case n > 3:
			text = fmt.Sprintf("%s to %d nodes", kind, n)
		}
		textStyle := plain
		if kind == "cut" {
			textStyle = bad
		}
		if parts != nil {
			parts = parts.and(", ", plain)
		}
		parts = parts.and(text, textStyle)
	}
	return parts
}

// busiest returns the highest throughput in any node's trend, which scales all sparklines.
func (f *frame) busiest() (peak uint64) {
	for _, n := range f.Nodes {
		for _, x := range f.Trends[n.ID] {
			peak = max(peak, x)
		}
	}
	return peak
}

// eventHistory returns the events to show, oldest first.
func (f *frame) eventHistory() []picture.Event {
	if f.History != nil {
		return f.History
	}
	return f.State.Events
}

// events draws the events, newest last, in at most room lines (0 means no limit), scrolled up by back lines.
func (f *frame) events(room, back int) {
	all := f.eventHistory()

	// Collect the lines from the newest to the oldest, and only as many as can be visible.
	var lines [][]span
	for _, e := range slices.Backward(all) {
		if room > 0 && len(lines) >= room+back {
			break
		}
		timestamp := " " + f.clock(e.AtMS) + "  "
		text := []string{e.Text}
		if f.width > 0 && (f.Tab == Events || room == 0) { // the overview clips an event to one line instead
			text = wrapText(f.transliterate(e.Text), max(f.width-len(timestamp), 8))
		}
		for i, part := range slices.Backward(text) {
			prefix := strings.Repeat(" ", len(timestamp))
			if i == 0 {
				prefix = timestamp
			}
			lines = append(lines, []span{{prefix, faint}, {part, plain}})
		}
	}

	if room > 0 {
		back = max(min(back, len(lines)-room), 0) // do not scroll beyond the oldest line
		lines = lines[back:min(back+room, len(lines))]
	}

	for _, l := range slices.Backward(lines) {
		f.add(l...)
	}
	if len(all) == 0 && f.Tab == Events {
		f.add(span{" no events yet", faint})
	}
}

// clock formats a Unix time in milliseconds as a time of day.
func (f *frame) clock(ms int64) string { return time.UnixMilli(ms).In(f.Zone).Format("15:04:05.000") }

// ranks orders the unhealthy states, worst first. All other states have the rank 0.
var ranks = map[health.State]int{health.Unavailable: -2, health.Degraded: -1}

// byTrouble sorts unhealthy companies first.
func byTrouble(a, b picture.Company) int { return cmp.Compare(ranks[a.State], ranks[b.State]) }

// ordered returns the companies in display order: by id if all of them fit, and otherwise with the unhealthy ones first.
func (f *frame) ordered(room int) []picture.Company {
	if room == 0 || len(f.State.Companies) <= room {
		return f.State.Companies
	}
	all := slices.Clone(f.State.Companies)
	slices.SortStableFunc(all, byTrouble)
	return all
}
