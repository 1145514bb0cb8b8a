package dotgen

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/emicklei/dot"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// piece is a block and the allocation that it belongs to.
type piece struct {
	message.Block
	n     int // index in its allocation
	whole *message.Allocation
}

// stack is a company and its boxes. They are positioned once all of them are known.
type stack struct {
	company picture.Company
	frame   *dot.Graph
	boxes   []dot.Node
	letters int // characters in the longest line; starts large enough that one dead node does not change it
	lines   int // in the tallest box
}

// drawBoxes draws each company as a frame and each block as a box. Arrows link the blocks of an allocation that spans companies.
func drawBoxes(in Heap) string {
	g := newGraph("allocations")
	pieces := piecesOf(in.Rows)
	names := in.names()
	nodeStates := states(in.State)
	var all []*stack
	of := map[message.CompanyID]*stack{}
	for _, c := range frames(in.State, pieces) {
		s := &stack{company: c, frame: frameOf(g, c), letters: len("nodes 0*, 1, 2 (dead)")}
		all, of[c.ID] = append(all, s), s
	}
	ids := idSet{}
	var before dot.Node
	for i, p := range pieces {
		s := of[p.Company]
		colour, lines := colourOf(p.whole.State), describe(p, names[p.Address], ownersOf(s.company, p.Block, nodeStates))
		if s.company.State == health.Unavailable {
			colour, lines = red, append(lines, "unavailable")
		}
		n := s.add(ids.id("block_"+p.Address.String()), colour, lines...)
		if p.n > 0 && i > 0 {
			g.Edge(before, n)
		}
		before = n
	}
	for _, s := range all {
		if len(s.boxes) > 0 {
			continue
		}
		colour, style := white, "dotted"
		if s.company.State == health.Unavailable {
			colour, style = red, "dotted,filled"
		}
		s.add("empty_"+s.company.ID.String(), colour, emptyText(s.company, in.Rows[s.company.ID]), ownersText(s.company, nodeStates)).Attr("style", quote(style))
	}
	place(all)
	corner(g, boxesFrame, 0)
	// Use our own positions. Graphviz would stack all companies vertically, in an order of its own.
	g.Attr("layout", dot.Literal("nop"))
	g.Attr("splines", dot.Literal("true"))
	title := "no allocations"
	if len(pieces) > 0 || slices.ContainsFunc(shards(in.State), func(c picture.Company) bool { return emptyText(c, in.Rows[c.ID]) != "empty" }) {
		title = heading(in)
	}
	if len(in.State.Nodes) > 0 {
		title += "; " + count(len(in.State.Nodes), "node", "nodes") + unhealthyText(in.State) + "; " + signLead + " leader"
	}
	g.Attr("label", quote(append([]string{title}, verdict(in.State, 110)...)...))
	g.Attr("labelloc", dot.Literal("t"))
	return write(g, "allocations")
}

// add adds a box to the company's frame.
func (s *stack) add(id, colour string, lines ...string) dot.Node {
	n := box(s.frame, id, colour, lines...)
	for _, l := range lines {
		s.letters = max(s.letters, utf8.RuneCountInString(l))
	}
	s.lines = max(s.lines, len(lines))
	s.boxes = append(s.boxes, n)
	return n
}

// Dimensions of the box layout, in points. The font is monospaced.
const (
	letterWide = 8.5
	lineHigh   = 17
	space      = 16
	titleHigh  = 24
	boxesFrame = 1220 // the width of the line layout
	boxesWide  = 1300 // companies wrap at this width, which place increases if there are many
)

// place positions every frame and box, and widens the picture until it has roughly the aspect ratio of a screen.
func place(all []*stack) {
	for wide := float64(boxesWide); placeWithin(all, wide) > wide*3/4 && wide < 3*boxesWide; {
		wide *= 1.2
	}
}

// placeWithin lays out the companies in rows of limited width, and the boxes in rows within each company. It returns the total height.
func placeWithin(all []*stack, maxWidth float64) float64 {
	x, y, rowHigh := 0.0, 0.0, 0.0
	minColumns := max(1, 5/max(len(all), 1)) // minimum columns per company, so that a few companies fill the width
	for _, s := range all {
		wide, high := float64(s.letters)*letterWide+20, float64(s.lines)*lineHigh+10
		columns := min(max(len(s.boxes), minColumns), max(minColumns, int(math.Sqrt(float64(len(s.boxes))*1.6*(high+space)/(wide+space)))))
		rows := (len(s.boxes) + columns - 1) / columns
		frameWide := float64(columns)*(wide+space) + space
		frameHigh := float64(rows)*(high+space) + space + titleHigh
		if x > 0 && x+frameWide > maxWidth {
			x, y, rowHigh = 0, y-rowHigh-space, 0
		}
		s.frame.Attr("bb", quote(fmt.Sprintf("%.0f,%.0f,%.0f,%.0f", x, y-frameHigh, x+frameWide, y)))
		s.frame.Attr("lp", quote(fmt.Sprintf("%.0f,%.0f", x+frameWide/2, y-titleHigh/2-2)))
		for i, n := range s.boxes {
			left, top := x+space+float64(i%columns)*(wide+space), y-titleHigh-space-float64(i/columns)*(high+space)
			n.Attr("pos", quote(fmt.Sprintf("%.0f,%.0f", left+wide/2, top-high/2)))
			n.Attr("width", quote(fmt.Sprintf("%.2f", wide/72)))
			n.Attr("height", quote(fmt.Sprintf("%.2f", high/72)))
		}
		x, rowHigh = x+frameWide+space, max(rowHigh, frameHigh)
	}
	return rowHigh - y
}

// frames returns the companies in the state, plus any that only a block refers to.
func frames(s picture.State, pieces []piece) []picture.Company {
	all := shards(s)
	for _, p := range pieces {
		if !slices.ContainsFunc(all, func(c picture.Company) bool { return c.ID == p.Company }) {
			all = append(all, picture.Company{ID: p.Company})
		}
	}
	slices.SortFunc(all, func(a, b picture.Company) int { return int(a.ID) - int(b.ID) })
	return all
}

func frameOf(g *dot.Graph, c picture.Company) *dot.Graph {
	id := c.ID.String()
	label, colour := "company "+id, ""
	switch {
	case c.State == health.Unavailable:
		label, colour = label+": unavailable", inkRed
	case slices.ContainsFunc(c.Owners, func(o picture.Owner) bool { return o.Mark == picture.Away }):
		label, colour = label+": degraded", inkOrange
	}
	f := frame(g, "company_"+id, label)
	if colour != "" {
		f.Attr("color", quote(colour))
		f.Attr("penwidth", dot.Literal("2"))
	}
	return f
}

// emptyText returns the placeholder for a company that has no boxes.
func emptyText(c picture.Company, r *Row) string {
	switch {
	case r == nil && c.Unknown:
		return "unknown: no owner is reachable"
	case r == nil && c.State == health.Unavailable:
		return count(int(c.Allocations), "allocation", "allocations") + ", unavailable"
	case r != nil || c.Allocations == 0:
		return "empty"
	case c.Allocations == 1:
		return "1 allocation (not loaded)"
	}
	return fmt.Sprintf("%d allocations (not loaded)", c.Allocations)
}

// piecesOf lists the blocks of all allocations, by address.
func piecesOf(rows map[message.CompanyID]*Row) (out []piece) {
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		for i := range rows[id].first {
			a := rows[id].first[i]
			a.Blocks = sortedBlocks(&a)
			for n, b := range a.Blocks {
				out = append(out, piece{b, n, &a})
			}
		}
	}
	return out
}

// sortedBlocks returns an allocation's blocks, sorted and with sorted nodes. An allocation that lists no blocks counts as one block.
func sortedBlocks(a *message.Allocation) []message.Block {
	if len(a.Blocks) == 0 {
		company, _ := a.Address.Company()
		return []message.Block{{Address: a.Address, Size: a.Size, Company: company}}
	}
	blocks := slices.Clone(a.Blocks)
	for i := range blocks {
		blocks[i].Nodes = unique(blocks[i].Nodes)
	}
	slices.SortFunc(blocks, compareBlocks)
	return blocks
}

// describe returns the lines of a block's label.
func describe(p piece, name, nodes string) []string {
	lines := []string{p.Address.String(), message.SizeText(p.Size)}
	if total := len(p.whole.Blocks); total > 1 {
		lines[1] += fmt.Sprintf(", block %d of %d", p.n+1, total)
		if p.n == 0 {
			lines = append(lines, "of "+message.SizeText(p.whole.Size))
		}
	}
	if p.n == 0 && name != "" {
		lines = append(lines, "named "+name)
	}
	if p.Behind != 0 && p.Behind != p.Address {
		lines = append(lines, "stored at "+p.Behind.String())
	}
	if p.whole.State != message.Allocated {
		lines = append(lines, p.whole.State.String())
	}
	if nodes != "" {
		lines = append(lines, nodes)
	}
	return lines
}

// ownersOf lists the nodes that hold a block. It takes them from the company's state if possible, and otherwise from the block.
func ownersOf(c picture.Company, b message.Block, nodeStates map[message.NodeID]string) string {
	if len(c.Owners) == 0 {
		for _, n := range b.Nodes {
			c.Owners = append(c.Owners, picture.Owner{Node: n, Mark: picture.Owns})
		}
	}
	if len(c.Owners) == 0 {
		return ""
	}
	return ownersText(c, nodeStates)
}

func colourOf(s message.State) string {
	switch s {
	case message.Allocated:
		return green
	case message.Reserved, message.Part:
		return yellow
	}
	return grey
}

func compareBlocks(a, b message.Block) int {
	return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Size, b.Size), cmp.Compare(a.Company, b.Company),
		cmp.Compare(a.Behind, b.Behind), slices.Compare(a.Nodes, b.Nodes))
}
