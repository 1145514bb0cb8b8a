package dotgen

import (
	"fmt"
	"strconv"
	"strings"
)

// sheet puts graph nodes at exact positions with the plain dot layout, which needs no plugin, and paints shapes behind them.
//
// Nodes are added in lines, from the top. Each line is one of dot's ranks (rows), and begins with an invisible anchor. Invisible
// edges keep the anchors below each other, and set the distances within a line. Every node has a fixed size, so no position
// depends on a font, and the shapes, which dot does not lay out, meet the nodes.
//
// Positions are in points, from the top left corner. Those of nodes, and their sizes, must be multiples of grid, because dot
// rounds the center of a node to a whole point.
type sheet struct {
	body       strings.Builder
	shapes     []shape
	nodes      int // the number of nodes so far, which is also the name of the last one
	anchor     int // the node that begins the current line
	right      int // where the last node of the current line ends
	lineHeight int // of the current line
	inset      int // the blank space at the top of the current line, which is part of its height
	bottom     int // where the next line can begin
}

// grid is the unit of positions, and the least distance between two nodes.
const grid = 2

// lineGap is the least distance between two lines. dot keeps ranks this far apart, even if ranksep is less.
const lineGap = 8

// boxLineGap is the least distance above a line whose nodes are not tables: the space for an anchor between the two lines.
const boxLineGap = 2*lineGap + grid

// sheetLeft is the distance from the left edge of the drawing to position 0. The anchors take that space.
const sheetLeft = 2 * grid

// snap rounds a length down to the grid.
func snap(points int) int { return points / grid * grid }

// shape is a filled quadrilateral whose top and bottom are horizontal.
type shape struct {
	top, bottom   edge
	fill, outline string
}

// edge is a horizontal side of a shape.
type edge struct{ left, right, y float64 }

// rectangle returns a shape with the given top side.
func rectangle(top edge, height float64, fill, outline string) shape {
	bottom := top
	bottom.y += height
	return shape{top: top, bottom: bottom, fill: fill, outline: outline}
}

// paint adds a shape, which covers those that were added before.
func (s *sheet) paint(shape shape) { s.shapes = append(s.shapes, shape) }

// line starts a line of nodes at y, at least lineGap below the previous one.
func (s *sheet) line(y, height int) {
	// A line that has only its anchor fills the space above y. If there is too little for that, this line begins higher, and its
	// tables begin with a blank row.
	if space := y - s.bottom - lineGap; space >= grid {
		s.addAnchor("", space)
	}
	s.inset = y - s.bottom
	s.addAnchor("", s.inset+height)
}

func (s *sheet) addAnchor(attributes string, height int) {
	if s.anchor != 0 {
		s.body.WriteString("\t}\n")
	}
	s.nodes++
	fmt.Fprintf(&s.body, "\tn%d[%sstyle=invis,width=%.4f,height=%.4f];\n", s.nodes, attributes, inches(grid), inches(height))
	if s.anchor != 0 {
		fmt.Fprintf(&s.body, "\tn%d->n%d;\n", s.anchor, s.nodes)
	}
	s.body.WriteString("\t{rank=same;\n")

	s.anchor = s.nodes
	s.right = -grid
	s.lineHeight = height
	s.bottom += height + lineGap
}

// add appends a node to the current line, at x. attributes are in DOT syntax.
func (s *sheet) add(x, width int, attributes string) {
	s.nodes++
	fmt.Fprintf(&s.body, "\t\tn%d[%s,width=%.4f,height=%.4f];\n", s.nodes, attributes, inches(width), inches(s.lineHeight))
	// Within a rank, minlen is the distance between two nodes, in multiples of nodesep.
	fmt.Fprintf(&s.body, "\t\tn%d->n%d[minlen=%d];\n", s.nodes-1, s.nodes, (x-s.right)/grid)
	s.right = x + width
}

// addTable appends a node that is a table. rows must give the cells sizes that add up to that of the node.
func (s *sheet) addTable(x, width int, attributes string, rows func(*table)) {
	t := &table{}
	t.Grow(1024)
	t.WriteString(attributes)
	t.WriteString(",shape=none,label=<")
	t.open(tightTable)
	if s.inset > 0 {
		t.row(func() { t.cell(`HEIGHT="`+strconv.Itoa(s.inset)+`"`, "") })
	}
	rows(t)
	t.close()
	t.WriteString(">")
	s.add(x, width, t.String())
}

const tightTable = `BORDER="0" CELLPADDING="0" CELLSPACING="0"`

// nested adds a row whose columns are independent of those above it.
func (t *table) nested(cells func()) {
	t.WriteString("<TR><TD>")
	t.open(tightTable)
	t.row(cells)
	t.close()
	t.WriteString("</TD></TR>")
}

// finish returns the graph, extended to a height with an invisible node. xdot keeps its zoom when it reloads a file, so the
// picture must start at the size to which it may grow.
func (s *sheet) finish(name string, height int) string {
	s.addAnchor(`id="padding",`, max(height-s.bottom, grid))

	var b strings.Builder
	b.Grow(s.body.Len() + 100*len(s.shapes) + 512)
	fmt.Fprintf(&b, "digraph %s {\n", name)
	fmt.Fprintf(&b, "\tranksep=%.4f;nodesep=%.4f;splines=none;\n", inches(lineGap), inches(grid))
	b.WriteString("\tnode[shape=box,fixedsize=true,margin=0,fontname=monospace,label=\"\"];\n")
	b.WriteString("\tedge[style=invis];\n")
	b.WriteString(s.body.String())
	b.WriteString("\t}\n")
	s.writeShapes(&b)
	b.WriteString("}\n")
	return b.String()
}

// writeShapes writes the attribute _background, which holds drawing operations in the xdot format. Each shape is a string of its
// own, joined by +, because Graphviz 2.43 cannot read one of more than 16 KiB.
func (s *sheet) writeShapes(b *strings.Builder) {
	if len(s.shapes) == 0 {
		return
	}
	height := float64(s.bottom - lineGap)
	var op []byte
	colour := func(letter, value string) {
		op = append(op, letter...)
		op = strconv.AppendInt(op, int64(len(value)), 10)
		op = append(op, " -"...)
		op = append(op, value...)
		op = append(op, ' ')
	}
	point := func(x, y float64) {
		op = strconv.AppendFloat(op, x+sheetLeft, 'f', 1, 64)
		op = append(op, ' ')
		op = strconv.AppendFloat(op, height-y, 'f', 1, 64) // Graphviz counts from the bottom
		op = append(op, ' ')
	}

	b.WriteString("\t_background=\"\"")
	for _, shape := range s.shapes {
		op = append(op[:0], "\n\t\t+\""...)
		colour("c ", shape.outline)
		colour("C ", shape.fill)
		op = append(op, "P 4 "...)
		point(shape.top.left, shape.top.y)
		point(shape.top.right, shape.top.y)
		point(shape.bottom.right, shape.bottom.y)
		point(shape.bottom.left, shape.bottom.y)
		b.Write(op)
		b.WriteByte('"')
	}
	b.WriteString(";\n")
}

// inches converts points. It adds a trace, so that the number is not less than the points once it is written with four decimals.
func inches(points int) float64 { return float64(points)/72 + 0.00005 }
