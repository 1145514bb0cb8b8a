package dotgen

import (
	"strconv"

	"github.com/emicklei/dot"
)

// sheet arranges graph nodes in left-aligned lines, like words on a page, with the plain dot layout. Each line is one of dot's
// ranks (rows), and invisible edges keep the lines, and the nodes within a line, in order.
type sheet struct {
	g      *dot.Graph
	line   *dot.Graph // receives the nodes of the current line: g itself, or a subgraph
	lines  int        // the number of lines so far
	first  dot.Node   // the first node of the last line that has one
	last   dot.Node   // the last node of the current line
	inLine int        // nodes in the current line
	height int        // of all lines, in points
}

// gap is the space between two lines, and between the nodes of a line, in points. dot keeps ranks at least this far apart.
const gap = 8

func newSheet(name string) *sheet {
	g := dot.NewGraph(dot.Directed)
	g.ID(name)
	g.Attr("ranksep", inches(gap))
	g.Attr("nodesep", inches(gap))
	g.Attr("splines", dot.Literal("line"))
	g.Attr("outputorder", dot.Literal("nodesfirst"))
	return &sheet{g: g}
}

// newLine starts a line, which must get at least one node. shared must be set if it may get several.
func (s *sheet) newLine(height int, shared bool) {
	s.line = s.g
	s.inLine = 0
	s.lines++
	s.height += height + gap
	if shared {
		// A subgraph with rank=same keeps its nodes side by side.
		s.line = s.g.Subgraph(strconv.Itoa(s.lines))
		s.line.Delete("label")
		s.line.Attr("rank", dot.Literal("same"))
	}
}

// add appends a node to the current line. id must be unique.
func (s *sheet) add(id string) dot.Node {
	n := s.line.Node(id)
	n.Attr("id", quote(id))
	n.Attr("fontname", dot.Literal("monospace"))
	switch {
	case s.inLine > 0: // to the right of the previous node
		s.g.Edge(s.last, n).Attr("style", dot.Literal("invis"))
	case s.lines > 1: // below the previous line; joining the west (left) sides aligns the two
		s.g.EdgeWithPorts(s.first, n, "w", "w").Attr("style", dot.Literal("invis"))
	}
	if s.inLine == 0 {
		s.first = n
	}
	s.last = n
	s.inLine++
	return n
}

// addTable adds a line with one node, which is a table.
func (s *sheet) addTable(id string, height, fontSize int, rows func(*table)) {
	t := &table{}
	t.Grow(1024)
	t.open(tightTable)
	rows(t)
	t.close()
	s.newLine(height, false)
	n := s.add(id)
	n.Attr("shape", dot.Literal("plain"))
	n.Attr("fontsize", fontSize)
	n.Attr("label", dot.HTML(t.String()))
}

const tightTable = `BORDER="0" CELLPADDING="0" CELLSPACING="0"`

// nested adds a cell that is a table of one row, whose columns are independent of those above it.
func (t *table) nested(cells func()) {
	t.WriteString("<TD>")
	t.open(tightTable)
	t.row(cells)
	t.close()
	t.WriteString("</TD>")
}

// pad extends the sheet to a fixed size with an invisible node. xdot keeps its zoom when it reloads a file, so the picture must
// start at the size to which it may grow.
func (s *sheet) pad(width, height int) {
	missing := max(height-s.height, 1)
	s.newLine(missing, false)
	n := fixSize(s.add("padding"), width, missing)
	n.Attr("label", "")
	n.Attr("style", dot.Literal("invis"))
}

// fixSize makes a node a box of exactly the given size in points.
func fixSize(n dot.Node, width, height int) dot.Node {
	n.Attr("shape", dot.Literal("box")).Attr("fixedsize", dot.Literal("true"))
	return n.Attr("width", inches(width)).Attr("height", inches(height))
}

func inches(points int) dot.Literal {
	return dot.Literal(strconv.FormatFloat(float64(points)/72, 'f', 3, 64))
}
