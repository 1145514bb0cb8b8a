package top

import (
	"fmt"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// signs are the symbols for the states of a company's owners, and their meanings. They are ASCII, so that they look the same on
// every terminal.
var signs = []struct {
	mark  picture.Mark
	sign  string
	means string
	style style
}{
	{picture.Leads, "L", "leader", strong},
	{picture.Owns, "o", "follower", plain},
	{picture.Away, "x", "unreachable", bad},
	{picture.Asks, "?", "campaigns", warn},
	{picture.Grants, "y", "said yes", warn},
	{picture.Cut, "/", "cut off", bad},
	{picture.Behind, "~", "lagging", plain},
	{picture.Joins, "+", "joining", plain},
	{picture.Leaves, "-", "leaving", plain},
	{picture.Damaged, "!", "damaged", bad},
	{picture.Disputed, "#", "disputed", bad},
}

// signOf returns the symbol for an owner's state.
func signOf(m picture.Mark) span {
	for _, s := range signs {
		if s.mark == m {
			return span{s.sign, s.style}
		}
	}
	return span{"o", plain} // an unknown mark from a newer version; the node is still an owner
}

const (
	barWidth    = 20  // width of the usage bar
	spaceCells  = 512 // maximum width of an address space map
	matrixShare = 3   // in fifths of the screen's width; limits the columns for nodes, as explained in matrix
)

// companyTable draws one row per company, in at most room lines. A room of 0 means no limit. ownTab says that the table is on the
// companies tab, where a row is selected and the address spaces are shown.
func (f *frame) companyTable(room int, all []picture.Company, ownTab bool) {
	if room == 1 || len(all) == 0 { // one line would show only the titles
		return
	}
	// Choose the visible rows.
	first, last := 0, len(all)
	if room > 0 {
		chosen := 0
		if ownTab {
			chosen = f.Row // the selected company
		}
		first, last = window(len(all), chosen, room-1)
	}

	// Define the columns. The name column is shortened if the screen is narrow, or the owners need much of it.
	owners, ownersTitle := f.matrix()
	narrowScreen := f.width > 0 && f.width < narrow+20
	compact := narrowScreen || len(ownersTitle) > 40
	nameColumn := column{title: " company", minWidth: 10}
	if compact {
		nameColumn = column{title: " co.", minWidth: 4}
	}
	barColumn := column{title: "", minWidth: barWidth, dropOrder: 6}
	if ownTab {
		barColumn = column{
			title:     "address space",
			minWidth:  barWidth,
			maxWidth:  spaceCells,
			flexible:  true,
			dropOrder: 3,
		}
	}
	columns := []column{
		nameColumn,
		{title: ownersTitle},
		{title: "term", minWidth: 4, right: true, dropOrder: 4},
		{title: "used", minWidth: 4, right: true, dropOrder: 1},
		barColumn,
		{title: "", dropOrder: 5}, // the note
	}

	// Build the rows.
	var rows [][]cell
	for i, c := range all[first:last] {
		name := c.ID.String()
		if c.ID == 0 && compact { // company 0 is the directory
			name = "dir"
		} else if c.ID == 0 {
			name = "directory"
		}
		label := word(" " + name)
		if ownTab && first+i == f.Row {
			label = styled(">"+name, strong)
		}

		term := word(message.TermText(c.Term))
		var used, bar cell
		if c.Unknown { // no owner is reachable
			term = word("?")
			used = word("?")
		} else if c.ID != 0 { // the directory has no capacity
			used = word(percent(c.Used, c.Capacity))
			bar = word(usageBar(c.Used, c.Capacity, barWidth))
		}

		var note cell
		if !ownTab { // on the companies tab, the details below the table include the note
			note = f.note(c)
		}
		rows = append(rows, []cell{label, owners(c), term, used, bar, note})
	}
	// The callback draws the flexible column, the address space, once its width is known. It is not called on other tabs.
	f.table(columns, rows, func(row, width int) cell { return word(f.space(all[first+row], width)) })

	hint := "tab shows all"
	if ownTab {
		hint = ""
	}
	f.more(len(all), first, last, "companies", hint) // says in the title line if some rows are not shown
}

// matrix chooses how to show a company's owners: in one column per node, or as a list if there are too many nodes. It returns
// the function that draws the owners of one company, and the title of their column, such as "n0 n1 n2".
func (f *frame) matrix() (owners func(picture.Company) cell, title string) {
	widest := 1 // the most digits of a node's ID
	for _, n := range f.Nodes {
		widest = max(widest, len(n.ID.String()))
	}

	// A node's column has space for its ID and two more characters, "n" and a gap. If those extra characters take more than
	// matrixShare fifths of the screen, the "n" is left out. If the columns then need more than four fifths, the owners are listed
	// instead.
	columnWidth := widest + 2
	if f.width > 0 && len(f.Nodes)*columnWidth > f.width*matrixShare/5+len(f.Nodes)*widest {
		columnWidth = widest + 1
	}
	if f.width > 0 && len(f.Nodes)*columnWidth > f.width*4/5 {
		return list, "owners"
	}

	columnOf := map[message.NodeID]int{}
	for i, n := range f.Nodes {
		columnOf[n.ID] = i
		name := n.ID.String()
		if columnWidth == widest+2 {
			name = "n" + name
		}
		title += name + strings.Repeat(" ", columnWidth-len(name))
	}

	owners = func(c picture.Company) cell {
		marks := make([]span, len(f.Nodes))
		for i := range marks {
			marks[i].text = " "
		}
		for _, o := range c.Owners {
			if i, ok := columnOf[o.Node]; ok {
				marks[i] = signOf(o.Mark)
			}
		}
		var row cell
		for _, m := range marks {
			row = append(row, m, span{strings.Repeat(" ", columnWidth-1), plain})
		}
		return row
	}
	return owners, strings.TrimRight(title, " ")
}

// list shows owners without columns for nodes: L4 o7 o12.
func list(c picture.Company) (row cell) {
	for i, o := range c.Owners {
		if i > 0 {
			row = row.and(" ", plain)
		}
		m := signOf(o.Mark)
		row = row.and(m.text+o.Node.String(), m.style)
	}
	return row
}

// note describes an unhealthy company. During an election, it shows the candidate and the votes.
func (f *frame) note(c picture.Company) cell {
	if v := c.Votes; v != nil {
		text := fmt.Sprintf("candidate n%s", v.Asks) // the node that asks for votes
		if v.PreVote {                               // Raft's trial round before a real election
			text = "pre-" + text
		}
		if len(v.Yes) > 0 {
			text += ", yes: " + ids(v.Yes)
		}
		if len(v.No) > 0 {
			text += ", no: " + ids(v.No)
		}
		return styled("no leader", bad).and("; "+text, plain)
	}

	switch {
	case c.Unknown:
		return styled("no owner is reachable", bad)
	case c.Leader == nil && c.Why == health.Held: // no timer runs that would end this
		return styled("held, no leader: use `raft timeout`", bad)
	case c.Leader == nil && c.LostMS > 0 && f.NowMS >= c.LostMS: // LostMS is when it lost its leader
		lost := f.NowMS - c.LostMS
		if lost < 10_000 { // show tenths, because an election takes less than a second
			return styled(fmt.Sprintf("no leader for %.1f s", float64(lost)/1000), bad)
		}
		return styled("no leader for "+age(lost), bad)
	case c.Leader == nil:
		return styled("no leader", bad)
	case c.State != health.Healthy && c.Why != "":
		return word(c.Why)
	}
	return nil
}

// companies draws the companies tab: every company with its address space, and details of the selected one.
func (f *frame) companies(room int) {
	all := f.State.Companies
	if len(all) == 0 {
		f.add(span{" no companies", faint})
		return
	}

	// The details of the selected company go below the table, but must leave it minTableLines.
	f.Row = clampIndex(f.Row, len(all))
	var details []string
	for _, text := range f.about(all[f.Row]) {
		details = append(details, wrapText(f.transliterate(text), max(f.width-2, 8))...)
	}
	maxDetails := max(room-minTableLines, 0)
	details = details[:min(len(details), maxDetails)]

	const ownTab = true
	f.companyTable(max(room-len(details)-1, 2), all, ownTab) // at least the titles and one row
	f.blank()
	for _, text := range details {
		f.add(span{" " + text, plain})
	}
}

// about returns the detailed description of a company.
func (f *frame) about(c picture.Company) (lines []string) {
	leader := "no leader"
	if c.Leader != nil {
		leader = "led by node " + c.Leader.String()
	}
	text := fmt.Sprintf("%s: %s, %s in term %s", c.ID.Name(), stateText(c.State), leader, message.TermText(c.Term))
	if c.Unknown {
		text = fmt.Sprintf("%s: %s; its leader, term and usage are unknown", c.ID.Name(), stateText(c.State))
	}
	if c.Why != "" {
		text += "; " + c.Why
	}
	lines = append(lines, text)
	if c.ID == 0 || c.Unknown {
		return lines
	}

	text = fmt.Sprintf("base %s: %s of %s used, %s",
		c.Base, message.RoughSize(c.Used), message.RoughSize(c.Capacity), plural.Count(c.Allocations, "allocation"))
	if c.Ops > 0 {
		text += ", " + rate(c.Ops) + " changes/s"
	}
	if s := c.Space; s != nil { // the address space has been measured
		holes := plural.Count(max(s.Holes, 0), "free range")
		text += fmt.Sprintf("; largest free range %s, %s between allocations", message.RoughSize(s.Free), holes)
		if f.NowMS-s.AtMS > staleAfter.Milliseconds() {
			text += ", measured " + age(f.NowMS-s.AtMS) + " ago"
		}
	}
	return append(lines, text)
}

func stateText(s health.State) string {
	if s == "" {
		return "unknown"
	}
	return string(s)
}

// space draws the occupancy of a company's address space.
func (f *frame) space(c picture.Company, width int) string {
	if c.ID == 0 || c.Unknown {
		return ""
	}
	if c.Space == nil {
		return usageBar(c.Used, c.Capacity, min(barWidth, width)) // the layout has not been measured
	}

	// The node divides the address space into cells of c.Space.Cell bytes, and reports each as a digit from 0 to 9 that says how
	// full it is. The map covers the company's capacity, or all reported cells if fragmentation has placed allocations beyond
	// it.
	cells := c.Space.Used
	cellCount := max(len(cells), 1)
	if c.Space.Cell > 0 {
		cellCount = max(cellCount, int(min(c.Capacity/c.Space.Cell, spaceCells)))
	}

	// Each character shows the average of the cells that it covers, scaled from the ten digits to the four shades.
	shades := []rune("░▒▓█")
	out := make([]rune, min(width, spaceCells))
	for i := range out {
		from := i * cellCount / len(out)
		to := max((i+1)*cellCount/len(out), from+1)
		sum := 0
		occupied := false
		for k := from; k < min(to, len(cells)); k++ {
			fill := int(cells[k]) - '0'
			sum += fill
			occupied = occupied || fill > 0
		}
		shade := sum * len(shades) / (10 * max(to-from, 1))
		if occupied {
			shade = max(shade, 1) // keep small allocations visible
		}
		out[i] = shades[clampIndex(shade, len(shades))]
	}
	return string(out)
}
