package dotgen

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

const (
	maxDrawn     = 32 // nodes that are drawn as a graph; the links of more are rows of the table
	maxSmall     = 8  // nodes of a network whose links are all straight and bold
	maxCutLabels = 6  // with more cut links, they get no labels, and only the legend explains them
	maxBold      = 24 // with more faulty links of one kind, they are drawn less prominently, or they would hide everything else
	inkOrange    = "#b45f06"
	nodeRadius   = 30 // in points
)

// writeNetwork draws the nodes on a circle around the origin, with their links. It writes DOT itself, because a mesh has hundreds
// of edges and a live view redraws them often.
func writeNetwork(b *strings.Builder, s picture.State) {
	b.Grow(400*len(s.Nodes) + 40*len(s.Nodes)*len(s.Nodes))
	fmt.Fprintf(b, "\tnode [shape=circle, style=filled, fixedsize=shape, width=%.2f, margin=0, fontsize=15];\n", 2*nodeRadius/72.0)
	b.WriteString("\tedge [dir=none, fontname=Helvetica, fontsize=12];\n")

	links := drawnLinks(s)
	n := network{state: s, states: states(s), at: placeNodes(s, links)}
	for _, x := range s.Nodes {
		n.writeNode(b, x)
	}

	// A link's style depends on how many others have the same kind of fault.
	for _, l := range links {
		if l.Cut {
			n.cut++
		} else if linkText(l) != "" {
			n.impaired++
		}
	}
	if n.cut > 0 {
		// A link only says that it is cut. The faults say in which directions. The nodes are sorted, so the last has the highest ID.
		n.cuts = health.CutBy(s.Faults, int(s.Nodes[len(s.Nodes)-1].ID)+1)
	}
	for _, l := range links {
		n.writeLink(b, l)
	}
}

// network is the information that writeNode and writeLink need about the whole picture.
type network struct {
	state         picture.State
	states        map[message.NodeID]string
	at            map[message.NodeID]point
	cuts          health.Cuts // by direction
	cut, impaired int         // the numbers of cut links, and of slow or lossy ones
}

// writeNode writes the circle for a node.
func (n *network) writeNode(b *strings.Builder, x picture.Node) {
	id := x.ID.String()
	b.WriteString("\tn" + id + ` [id="network_node_` + id + `"`)
	b.WriteString(", label=<" + nodeLabel(x) + ">")
	b.WriteString(", tooltip=" + string(tooltip(describeNode(x)...)))
	b.WriteString(", " + nodeStyle(x))
	b.WriteString(`, pos="` + n.at[x.ID].String() + "\"];\n")
}

// writeLink writes the edge for a link.
func (n *network) writeLink(b *strings.Builder, l picture.Link) {
	// A link that is cut in only one direction is drawn as an arrow in that direction.
	text := linkText(l)
	cutForward := n.cuts[[2]message.NodeID{l.A, l.B}]
	cutBackward := n.cuts[[2]message.NodeID{l.B, l.A}]
	oneWay := l.Cut && cutForward != cutBackward
	if oneWay {
		if cutBackward {
			l.A, l.B = l.B, l.A
		}
		text = fmt.Sprintf("cut %s→%s", l.A, l.B)
	}
	faulty := text != ""

	style, labeled := n.linkStyle(l, faulty)
	b.WriteString("\tn" + l.A.String() + " -> n" + l.B.String() + " [")
	b.WriteString(style)
	if !faulty && n.state.Mesh {
		b.WriteString("];\n") // Graphviz draws a straight line
		return
	}

	// The edge is a curve with one control point. In a large network it bends toward the center, because a straight line could
	// pass under the nodes between its ends.
	from, to := n.at[l.A], n.at[l.B]
	control := from.toward(to, 0.5)
	if n.large() && (faulty || from.distance(to) > 4*nodeRadius) {
		control = control.toward(point{}, 0.45)
	}

	// The curve begins and ends at the rims of the nodes, and leaves space for an arrowhead.
	from = from.toward(control, nodeRadius/from.distance(control))
	to = to.toward(control, nodeRadius/to.distance(control))
	arrow := ""
	if oneWay {
		arrow = "e," + to.String() + " "
		to = to.toward(control, 12/to.distance(control))
		b.WriteString(", dir=forward")
	}
	// Graphviz expects a cubic Bézier curve, with two control points. Those at two thirds of the way to ours give the same curve.
	fmt.Fprintf(b, `, pos="%s%s %s %s %s"`, arrow, from, from.toward(control, 2.0/3), to.toward(control, 2.0/3), to)

	if faulty {
		fmt.Fprintf(b, `, id="link_%s_%s", tooltip=%s`, min(l.A, l.B), max(l.A, l.B), tooltip(text))
	}
	if faulty && labeled {
		along := 0.45 // of the curve; not the middle, where links cross
		position := from.toward(control, along).toward(control.toward(to, along), along)
		fmt.Fprintf(b, `, lp="%s", label=<<TABLE BORDER="0" BGCOLOR="white" CELLPADDING="1" CELLSPACING="0"><TR><TD>%s</TD></TR></TABLE>>`,
			position, strings.ReplaceAll(plain(text), ", ", "<BR/>"))
	}
	b.WriteString("];\n")
}

func (n *network) large() bool { return len(n.state.Nodes) > maxSmall }

// linkStyle returns the attributes of a link's edge, and whether there is space to label its fault.
func (n *network) linkStyle(l picture.Link, faulty bool) (style string, labeled bool) {
	switch {
	case l.Cut && n.cut > maxBold:
		return `style=dashed, color="#f0a8a2"`, false
	case l.Cut:
		return `style=dashed, penwidth=2, color="` + inkRed + `", fontcolor="` + inkRed + `"`, n.cut <= maxCutLabels
	case faulty:
		return `penwidth=2.5, color="` + inkOrange + `", fontcolor="` + inkOrange + `"`, n.impaired <= maxBold
	case n.states[l.A] == "dead" || n.states[l.B] == "dead":
		return `style=dotted, color="#cccccc"`, false
	case n.large() && n.state.Mesh && n.cut <= maxBold:
		return `color="#d8d8d8", penwidth=0.6`, false
	case n.large() && n.state.Mesh: // with that many cuts, the working links show the sides of the partition
		return `color="#a8a8a8", penwidth=0.6`, false
	}
	return `color="#777777"`, false
}

// point is a position in points, relative to the center of the network.
type point struct{ x, y float64 }

func (p point) String() string {
	return strconv.Itoa(int(math.Round(p.x))) + "," + strconv.Itoa(int(math.Round(p.y)))
}

func (p point) distance(q point) float64 { return math.Hypot(q.x-p.x, q.y-p.y) }

// toward returns the point at the given fraction of the way from p to q.
func (p point) toward(q point, share float64) point {
	return point{p.x + share*(q.x-p.x), p.y + share*(q.y-p.y)}
}

// drawnLinks returns the links between the nodes of s. The faulty ones come last, so that they are drawn on top.
func drawnLinks(s picture.State) []picture.Link {
	known := states(s)
	listed := slices.DeleteFunc(normalizeLinks(s.Links), func(l picture.Link) bool {
		_, a := known[l.A]
		_, b := known[l.B]
		return !a || !b
	})

	// The state of a full mesh lists only its faulty links, so add a plain link for every other pair of nodes.
	all := make([]picture.Link, 0, len(s.Nodes)*(len(s.Nodes)-1)/2)
	for i, a := range s.Nodes {
		for _, b := range s.Nodes[i+1:] {
			joinsPair := func(l picture.Link) bool { return l.A == a.ID && l.B == b.ID }
			if s.Mesh && !slices.ContainsFunc(listed, joinsPair) {
				all = append(all, picture.Link{A: a.ID, B: b.ID})
			}
		}
	}
	return append(all, listed...)
}

// networkRadius returns the distance of the nodes from the center. The circumference holds all nodes, at least 8 points apart, and
// in a small network leaves space for a label between neighbors.
func networkRadius(nodes int) float64 {
	return math.Ceil(max(165, float64(nodes)*(2*nodeRadius+8)/(2*math.Pi)))
}

// placeNodes puts the nodes on a circle, clockwise from the top. Those of a topology are in depth-first order, in which the links
// of a line, a ring or a tree do not cross.
func placeNodes(s picture.State, links []picture.Link) map[message.NodeID]point {
	n := float64(len(s.Nodes))
	radius := networkRadius(len(s.Nodes))
	at := make(map[message.NodeID]point, len(s.Nodes))
	var visit func(message.NodeID)
	visit = func(id message.NodeID) {
		if _, placed := at[id]; placed {
			return
		}
		sin, cos := math.Sincos(2 * math.Pi * float64(len(at)) / n) // len(at) is the next free place on the circle
		at[id] = point{radius * sin, radius * cos}
		for _, l := range links {
			if !s.Mesh && (l.A == id || l.B == id) {
				visit(l.A + l.B - id) // the other end
			}
		}
	}
	for _, x := range s.Nodes {
		visit(x.ID)
	}
	return at
}

// nodeLabel shows a node's name, with its state if it is not alive, and otherwise with the companies that it leads.
func nodeLabel(n picture.Node) string {
	var details []string
	switch {
	case n.State != alive:
		details = []string{stateWord(n.State)}
	case len(n.Leads) > 0:
		details = leadLines(unique(n.Leads))
	case n.CatchingUp:
		details = []string{"catching up"}
	}
	label := bold("n" + n.ID.String())
	for _, line := range details {
		label += "<BR/>" + tagged(`FONT POINT-SIZE="11"`, plain(cut(line, 12)))
	}
	return label
}

// leadLines lists companies on the two lines that fit in a node's circle. If there are too many, it counts them, because a part of
// the list would mislead.
func leadLines(leads []message.CompanyID) []string {
	const width = 10
	lines := []string{signLead}
	for _, word := range strings.Fields(list(leads)) {
		last := &lines[len(lines)-1]
		if utf8.RuneCountInString(*last)+1+len(word) <= width {
			*last += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	if len(lines) > 2 {
		return []string{signLead + " leads", strconv.Itoa(len(leads)) + " in all"}
	}
	return lines
}

func nodeStyle(n picture.Node) string {
	switch n.State {
	case alive:
		return `fillcolor="` + fillOwn + `", color="` + fillLead + `"`
	case "dead":
		return `fillcolor="` + fillRed + `", color="` + inkRed + `", style="filled,dashed"`
	}
	return `fillcolor="` + fillWarn + `", color="` + inkOrange + `"`
}

// networkLegend explains the lines that the network has, other than working links.
func networkLegend(s picture.State) (entries []string) {
	if !hasNetwork(s) {
		return nil
	}
	if slices.ContainsFunc(s.Links, func(l picture.Link) bool { return l.Cut }) {
		entries = append(entries, "dashed link: cut")
	}
	if slices.ContainsFunc(s.Links, func(l picture.Link) bool { return !l.Cut && linkText(l) != "" }) {
		entries = append(entries, "thick link: slow or lossy")
	}
	return entries
}
