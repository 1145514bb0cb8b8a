package top

import (
	"fmt"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// signs are the symbols for owners, and their meanings. They are ASCII, so that they look the same on every terminal.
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
}

func signOf(m picture.Mark) span {
	for _, s := range signs {
		if s.mark == m {
			return span{s.sign, s.style}
		}
	}
	return span{"o", plain} // an unknown mark from a newer version; the node is still an owner
}

const (
	barWidth    = 20  // of the usage bar
	spaceCells  = 512 // maximum width of an address space map
	matrixShare = 3   // fifths of the screen's width, beyond which the node columns are packed closer
)

// companyTable draws one row per company, in at most room lines. A room of 0 means no limit.
func (f *frame) companyTable(room int, all []picture.Company, whole bool) {
	if room == 1 || len(all) == 0 {
		return
	}
	first, last := 0, len(all)
	if room > 0 {
		chosen := 0
		if whole {
			chosen = f.Row
		}
		first, last = window(len(all), chosen, room-1)
	}
	owners, title := f.matrix()
	columns := []column{{title: " company", minWidth: 10}, {title: title}, {title: "term", minWidth: 4, right: true, dropOrder: 4}, {title: "used", minWidth: 4, right: true, dropOrder: 1}}
	if f.width > 0 && f.width < narrow+20 || len(title) > 40 {
		columns[0].title, columns[0].minWidth = " co.", 4
	}
	bar := column{title: "", minWidth: barWidth, dropOrder: 6}
	if whole {
		bar = column{title: "address space", minWidth: barWidth, maxWidth: spaceCells, flexible: true, dropOrder: 3}
	}
	columns = append(columns, bar, column{title: "", dropOrder: 5})
	var rows [][]cell
	for i, c := range all[first:last] {
		name := c.ID.String()
		if c.ID == 0 && columns[0].minWidth < 10 {
			name = "dir"
		} else if c.ID == 0 {
			name = "directory"
		}
		row := []cell{word(" " + name), owners(c), word(message.TermText(c.Term)), {}, {}, f.note(c)}
		if whole && first+i == f.Row {
			row[0] = styled(">"+name, strong)
		}
		if c.ID != 0 {
			row[3] = word(percent(c.Used, c.Capacity))
			row[4] = word(usageBar(c.Used, c.Capacity, barWidth))
		}
		if c.Unknown {
			row[2], row[3], row[4] = word("?"), word("?"), nil
		}
		if whole {
			row[5] = nil // the details below include the note
		}
		rows = append(rows, row)
	}
	f.table(columns, rows, func(row, width int) cell { return word(f.space(all[first+row], width)) })
	hint := "tab shows all"
	if whole {
		hint = ""
	}
	f.more(len(all), first, last, "companies", hint)
}

// matrix chooses how to show a company's owners: in one column per node, or as a list if there are too many nodes.
func (f *frame) matrix() (owners func(picture.Company) cell, title string) {
	widest := 1
	for _, n := range f.Nodes {
		widest = max(widest, len(n.ID.String()))
	}
	place := widest + 2
	if f.width > 0 && len(f.Nodes)*place > f.width*matrixShare/5+len(f.Nodes)*widest { // closer together
		place = widest + 1
	}
	if f.width > 0 && len(f.Nodes)*place > f.width*4/5 {
		return list, "owners"
	}
	at := map[message.NodeID]int{}
	for i, n := range f.Nodes {
		at[n.ID] = i
		name := n.ID.String()
		if place == widest+2 {
			name = "n" + name
		}
		title += name + strings.Repeat(" ", place-len(name))
	}
	return func(c picture.Company) cell {
		marks := make([]span, len(f.Nodes))
		for i := range marks {
			marks[i].text = " "
		}
		for _, o := range c.Owners {
			if i, ok := at[o.Node]; ok {
				marks[i] = signOf(o.Mark)
			}
		}
		var row cell
		for _, m := range marks {
			row = append(row, m, span{strings.Repeat(" ", place-1), plain})
		}
		return row
	}, strings.TrimRight(title, " ")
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
		text := fmt.Sprintf("candidate n%s", v.Asks)
		if v.PreVote {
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
	case c.Leader == nil && c.LostMS > 0 && f.NowMS >= c.LostMS:
		lost := f.NowMS - c.LostMS
		if lost < 10_000 { // elections are shorter than a second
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
	f.Row = max(min(f.Row, len(all)-1), 0)
	c := all[f.Row]
	about := f.about(c)
	var words []string
	for _, text := range about {
		words = append(words, wrapText(f.transliterate(text), max(f.width-2, 8))...)
	}
	words = words[:min(len(words), max(room-minTableLines, 0))]
	f.companyTable(max(room-len(words)-1, 2), all, true)
	f.blank()
	for _, text := range words {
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
	text = fmt.Sprintf("base %s: %s of %s used, %s", c.Base, message.RoughSize(c.Used), message.RoughSize(c.Capacity), count(c.Allocations, "allocation"))
	if c.Ops > 0 {
		text += ", " + rate(c.Ops) + " changes/s"
	}
	if s := c.Space; s != nil {
		text += fmt.Sprintf("; largest free range %s, %s between allocations", message.RoughSize(s.Free), count(uint64(max(s.Holes, 0)), "free range"))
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
	cells := c.Space.Used
	all := max(len(cells), 1) // fragmentation can place allocations beyond the capacity
	if c.Space.Cell > 0 {
		all = max(all, int(min(c.Capacity/c.Space.Cell, spaceCells)))
	}
	shades := []rune("░▒▓█")
	out := make([]rune, min(width, spaceCells))
	for i := range out {
		from := i * all / len(out)
		to := max((i+1)*all/len(out), from+1)
		sum, any := 0, false
		for k := from; k < min(to, len(cells)); k++ {
			d := int(cells[k]) - '0'
			sum += d
			any = any || d > 0
		}
		shade := sum * len(shades) / (10 * max(to-from, 1))
		if any {
			shade = max(shade, 1) // keep small allocations visible
		}
		out[i] = shades[max(min(shade, len(shades)-1), 0)]
	}
	return string(out)
}
