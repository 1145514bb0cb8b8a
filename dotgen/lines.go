package dotgen

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

const (
	wide     = 900 // maximum width of a line of blocks, in points
	high     = 26  // two-row lines that fit on a screen; with more companies, a line has one row of text
	maxNamed = 12  // allocations spanning companies that the legend lists
)

// page is what all lines of a picture share.
type page struct {
	states  map[message.NodeID]string
	letters map[message.Addr]string      // labels of the allocations that span companies
	parts   map[message.CompanyID][]cell // their blocks outside the home company, by company
	lines   int                          // maximum per company
	thin    bool                         // a line has one row of text
}

// drawLines draws a line for each company: its nodes, and its blocks by address.
func drawLines(in Heap) string {
	nodeStates := states(in.State)
	companies := frames(in.State, nil)
	for _, id := range slices.Sorted(maps.Keys(in.Rows)) {
		if !slices.ContainsFunc(companies, func(c picture.Company) bool { return c.ID == id }) {
			companies = append(companies, picture.Company{ID: id})
		}
	}
	parts, spans := spanningAllocations(in.Rows)
	p := page{states: nodeStates, letters: map[message.Addr]string{}, parts: parts, lines: max(high/max(len(companies), 1), 1), thin: len(companies) > high}
	for i, a := range spans {
		p.letters[a.Address] = letter(i)
	}
	valign := "MIDDLE"
	if p.lines > 1 {
		valign = "TOP"
	}
	t := &table{}
	t.open(`BORDER="0" CELLSPACING="0" CELLPADDING="2"`)
	t.row(func() {
		t.cell(`ALIGN="RIGHT"`, coloured(inkGrey, "company "))
		t.cell(`ALIGN="LEFT" WIDTH="130"`, coloured(inkGrey, "nodes ("+signLead+" leads)"))
		t.cell(`ALIGN="RIGHT"`, coloured(inkGrey, "used "))
		t.cell(fmt.Sprintf(`ALIGN="LEFT" WIDTH="%d"`, wide+20), coloured(inkGrey, "blocks in address order; widths are on a logarithmic scale"))
	})
	for _, c := range companies {
		r := in.Rows[c.ID]
		t.row(func() {
			t.cell(attr("id", "company_"+c.ID.String())+`ALIGN="RIGHT" VALIGN="`+valign+`"`, bold(c.ID.String())+" ")
			owners, fill := p.owners(c)
			t.cell(`ALIGN="LEFT" VALIGN="`+valign+`"`+fill, owners)
			t.cell(`ALIGN="RIGHT" VALIGN="`+valign+`"`, " "+plain(ifKnown(c, short(c.Used)))+" ")
			t.cell(`ALIGN="LEFT"`, p.blocks(c, r))
		})
	}
	t.legend(spans, in.names())
	t.close()
	title := bold(plain(heading(in))) + "; " + count(len(in.State.Nodes), "node", "nodes") + plain(unhealthyText(in.State))
	return write(tableGraph("allocations", titled(title, in.State), t), "allocations")
}

// legend lists the allocations that span companies.
func (t *table) legend(spans []message.Allocation, names map[message.Addr]string) {
	for i, a := range spans {
		text := letter(i) + ": "
		if name := names[a.Address]; name != "" {
			text += name + ", "
		}
		text += fmt.Sprintf("%s, %s, spans companies", a.Address, message.SizeText(a.Size))
		if i == maxNamed {
			text = fmt.Sprintf("and %s spanning several companies", count(len(spans)-i, "allocation", "allocations"))
		} else {
			for n, b := range a.Blocks {
				text += strings.Repeat(",", min(n, 1)) + " " + b.Company.String()
			}
		}
		t.row(func() {
			t.cell(`COLSPAN="3"`, "")
			t.cell(`ALIGN="LEFT"`, coloured(inkGrey, plain(text)))
		})
		if i == maxNamed {
			break
		}
	}
}

// letter returns the label of the i-th allocation that spans companies: A to Z, then A1 to Z1, and so on.
func letter(i int) string {
	s := string(rune('A' + i%26))
	if i >= 26 {
		s += strconv.Itoa(i / 26)
	}
	return s
}

// owners lists a company's nodes, and marks the leader and any node that has a problem.
func (p *page) owners(c picture.Company) (content, attributes string) {
	words := []string{}
	for _, o := range c.Owners {
		id := o.Node.String()
		switch trouble := ownership(o, p.states); {
		case o.Mark == picture.Leads:
			words = append(words, bold(id+signLead))
		case o.Mark == picture.Away:
			words = append(words, coloured(inkRed, tagged("S", id)+" "+plain(trouble)))
			attributes = ` BGCOLOR="` + fillRed + `"`
		case trouble != "":
			words = append(words, id+" "+plain(trouble))
			attributes = cmp.Or(attributes, ` BGCOLOR="`+fillWarn+`"`)
		default:
			words = append(words, id)
		}
	}
	if c.State == health.Unavailable {
		words, attributes = append(words, bold(coloured(inkRed, "unavailable"))), ` BGCOLOR="`+fillRed+`"`
	}
	return strings.Join(words, "  "), attributes
}

// spanningAllocations returns the allocations that span companies and, by company, their blocks outside the home company.
func spanningAllocations(rows map[message.CompanyID]*Row) (map[message.CompanyID][]cell, []message.Allocation) {
	parts, spans := map[message.CompanyID][]cell{}, []message.Allocation{}
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		for _, a := range rows[id].spans {
			spans = append(spans, a)
			for n, b := range a.Blocks[1:] {
				parts[b.Company] = append(parts[b.Company], cell{from: b.Address, to: b.Address + message.Addr(b.Size), bytes: b.Size, count: 1, state: a.State,
					span: &a, part: n + 1, away: true})
			}
		}
	}
	return parts, spans
}

// blocks draws a company's own blocks in address order, followed by its blocks of allocations whose home is elsewhere. It merges
// neighbouring cells until they fit into the available lines.
func (p *page) blocks(c picture.Company, r *Row) string {
	if r == nil {
		text := emptyText(c, r)
		if c.Why != "" {
			return coloured(inkRed, plain(text+": "+c.Why))
		}
		return coloured(inkGrey, plain(text))
	}
	own, parts := r.cells, p.parts[c.ID]
	if len(own)+len(parts) == 0 {
		return coloured(inkGrey, "empty")
	}
	var wrapped [][]cell
	for maxBlocks := p.lines * wide / 40; ; maxBlocks = maxBlocks*9/10 - 1 {
		parts = fold(parts, max(maxBlocks/3, 1))
		own = fold(own, max(maxBlocks-len(parts), 1))
		if wrapped = p.wrap(append(slices.Clone(own), parts...)); len(wrapped) <= p.lines || maxBlocks <= 1 {
			break
		}
	}
	t := &table{}
	t.open(`BORDER="0" CELLBORDER="0" CELLSPACING="0" CELLPADDING="0"`)
	for _, line := range wrapped {
		// Each line is a table of its own, or the cells of one would be as wide as those above them.
		inner := &table{}
		inner.open(`BORDER="0" CELLBORDER="0" CELLSPACING="2" CELLPADDING="1"`)
		inner.row(func() {
			left := wide
			for _, x := range line {
				p.block(inner, c, x)
				left -= p.width(x) + 4
			}
			inner.cell(fmt.Sprintf(`WIDTH="%d"`, max(left, 0)), "") // or graphviz would spread the blocks over the line
		})
		inner.close()
		t.row(func() { t.cell(`ALIGN="LEFT"`, inner.String()) })
	}
	if r.Partly {
		t.row(func() {
			t.cell(`ALIGN="LEFT"`, coloured(inkGrey, fmt.Sprintf("showing %d of %d allocations; those after %s were not loaded", r.count, max(c.Allocations, uint64(r.count)), r.last)))
		})
	}
	t.close()
	return t.String()
}

// width is how wide a cell is drawn.
func (p *page) width(c cell) int {
	w := 22 + int(4*math.Log2(float64(max(c.bytes, 16))))
	switch {
	case p.thin && c.count > 1:
		w = max(w, 96)
	case c.count > 1:
		w = max(w, 56)
	}
	if c.name != "" {
		w = max(w, 8+7*min(len(c.name), maxName))
	}
	return w
}

// maxName is the number of characters of a name that a cell shows. Its tooltip has the full name.
const maxName = 14

// wrap puts cells into lines.
func (p *page) wrap(all []cell) (lines [][]cell) {
	left := 0
	for _, c := range all {
		w := p.width(c) + 4
		if w > left {
			lines = append(lines, nil)
			left = wide
		}
		lines[len(lines)-1] = append(lines[len(lines)-1], c)
		left -= w
	}
	return lines
}

// block draws a cell: its size or name, and where it begins in the company's window.
func (p *page) block(t *table, c picture.Company, x cell) {
	first, second := short(x.bytes), fmt.Sprintf("+%x", uint64(x.from)-uint64(c.ID.Base()))
	hint := fmt.Sprintf("%s: %s", x.from, message.SizeText(x.bytes))
	fill := shade(x.bytes)
	switch {
	case x.count > 1 && x.away:
		first, second = count(x.count, "part", "parts"), short(x.bytes)
		hint = fmt.Sprintf("%d parts of allocations that start in another company, %s", x.count, message.SizeText(x.bytes))
	case x.count > 1:
		first, second = count(x.count, "block", "blocks"), short(x.bytes)
		hint = fmt.Sprintf("%s to %s: %d blocks, %s", x.from, x.to-1, x.count, message.SizeText(x.bytes))
	case x.span != nil:
		second = fmt.Sprintf("%s %d/%d", p.letters[x.span.Address], x.part+1, len(x.span.Blocks))
		hint += fmt.Sprintf(", block %d of %d of %s (%s in total)", x.part+1, len(x.span.Blocks), x.span.Address, message.SizeText(x.span.Size))
	}
	if x.span != nil || x.away {
		fill = fillSpan
	}
	if x.name != "" {
		hint += ", named " + x.name
		if x.names > 1 {
			hint += fmt.Sprintf(" and %d more names", x.names-1)
		}
		if x.count == 1 && x.span == nil {
			second = first
		}
		first = cut(x.name, maxName)
	}
	if x.state != message.Allocated {
		fill = fillGone
		hint += ", " + x.state.String()
		second = x.state.String()
	}
	if c.State == health.Unavailable {
		fill, first, hint = fillRed, signAway+" "+first, hint+", unavailable"
	}
	text := plain(first)
	if x.name != "" {
		text = bold(text)
	}
	switch {
	case !p.thin:
		text += "<BR/>" + small("#444444", plain(second))
	case x.count > 1 || x.span != nil || x.state != message.Allocated:
		text += " " + small("#444444", plain(second))
	}
	t.cell(attr("id", "block_"+x.from.String())+attr("PORT", x.from.String())+attr("TITLE", hint)+
		fmt.Sprintf(`HREF="#" BGCOLOR="%s" WIDTH="%d"`, fill, p.width(x)), text)
}

// shade is darker for more bytes.
func shade(bytes uint64) string {
	switch {
	case bytes < 1<<10:
		return "#d3ecd9"
	case bytes < 1<<16:
		return "#b4dfc0"
	case bytes < 1<<20:
		return "#94cfa8"
	}
	return "#74bd91"
}

// short formats a size with at most about four digits.
func short(n uint64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		one := float64(uint64(1) << (40 - 10*i))
		if f := float64(n) / one; f >= 9.95 {
			return strconv.FormatFloat(f, 'f', 0, 64) + " " + unit
		} else if f >= 1 {
			return strings.TrimSuffix(strconv.FormatFloat(f, 'f', 1, 64), ".0") + " " + unit
		}
	}
	return strconv.FormatUint(n, 10) + " B"
}
