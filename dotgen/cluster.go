package dotgen

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/emicklei/dot"

	"dmalloc/internal/core/picture"
	"dmalloc/message"
)

const (
	alive   = "alive"
	unknown = "unknown"

	// maxHops limits the length of a network that is drawn as a graph.
	maxHops = 12
)

// DrawCluster draws a table of companies and nodes that shows who owns and leads what, and the links between the nodes.
func DrawCluster(s picture.State) string {
	s = ordered(s)
	if len(s.Nodes) == 0 && len(s.Companies) == 0 {
		g := newGraph("cluster")
		note(g, "note", "no information about the cluster")
		return write(g, "nodes, companies and links")
	}
	hops := networkLevels(s)
	g := drawMatrix(s, hops == nil)
	if hops != nil {
		drawNetwork(g, s, hops)
	}
	return write(g, "nodes, companies and links")
}

// networkLevels returns each node's distance in hops from the first node. It returns nil if the network would not be
// legible as a graph: if it is a mesh, or too large, dense or long, or not connected.
func networkLevels(s picture.State) map[message.NodeID]int {
	if s.Mesh || len(s.Nodes) < 2 || len(s.Nodes) > maxLinked {
		return nil
	}
	links := normalizeLinks(s.Links)
	if 2*len(links) > 3*len(s.Nodes) {
		return nil
	}
	hops := map[message.NodeID]int{s.Nodes[0].ID: 0}
	for level := range maxHops {
		for _, l := range links {
			for _, ends := range [2][2]message.NodeID{{l.A, l.B}, {l.B, l.A}} {
				_, reached := hops[ends[1]]
				if from, ok := hops[ends[0]]; ok && from == level && !reached {
					hops[ends[1]] = level + 1
				}
			}
		}
	}
	missing := func(n picture.Node) bool { _, ok := hops[n.ID]; return !ok }
	stray := func(l picture.Link) bool { _, ok := hops[l.A]; return !ok }
	if len(hops) != len(s.Nodes) || slices.ContainsFunc(s.Nodes, missing) || slices.ContainsFunc(links, stray) {
		return nil
	}
	return hops
}

func describeNode(n picture.Node) []string {
	lines := []string{nodeName(n.ID) + " " + stateWord(n.State)}
	if n.CatchingUp {
		lines[0] += ", catching up"
	}
	if n.Host != "" {
		lines = append(lines, n.Host)
	}
	if n.Address != "" {
		lines = append(lines, n.Address)
	}
	if len(n.Leads) > 0 {
		lines = append(lines, "leads "+list(n.Leads))
	}
	return lines
}

// drawNetwork draws the direct links next to the table, with one rank for each distance from the first node.
func drawNetwork(g *dot.Graph, s picture.State, hops map[message.NodeID]int) {
	g.Attr("ranksep", quote("0.15"))
	g.Attr("rankdir", dot.Literal("LR"))
	net := frame(g, "network", "network")
	net.Attr("fontname", dot.Literal("Helvetica"))
	net.Attr("color", quote(lineGrey))
	nodes := map[message.NodeID]dot.Node{}
	for _, n := range s.Nodes {
		label := n.ID.String()
		if n.State != alive {
			label += " " + stateWord(n.State)
		}
		x := box(net, "network_node_"+n.ID.String(), colourOfNode(n.State), label)
		x.Attr("shape", dot.Literal("box")).Attr("style", quote("filled,rounded")).Attr("width", quote("0.4")).Attr("height", quote("0.3"))
		nodes[n.ID] = x.Attr("fontname", dot.Literal("Helvetica")).Attr("fontsize", dot.Literal(pointSize))
	}
	// The table needs a rank of its own, or it would stretch the network. pack=true would do that too, but drops edge labels.
	g.Edge(g.Node("cluster"), nodes[s.Nodes[0].ID]).Attr("style", dot.Literal("invis"))
	for _, l := range normalizeLinks(s.Links) {
		if hops[l.A] > hops[l.B] {
			l.A, l.B = l.B, l.A
		}
		link := net.Edge(nodes[l.A], nodes[l.B]).Attr("dir", dot.Literal("none"))
		if hops[l.A] == hops[l.B] {
			link.Attr("minlen", dot.Literal("0"))
		}
		if text := linkText(l); text != "" {
			link.Attr("label", quote(" "+text)).Attr("fontname", dot.Literal("Helvetica")).Attr("fontsize", dot.Literal("9"))
		}
		if l.Cut || l.Loss > 0 {
			link.Attr("style", dot.Literal("dashed")).Attr("color", quote(inkRed)).Attr("fontcolor", quote(inkRed))
		}
	}
}

// linkText describes a link's cut, delay or loss. It returns "" for a normal link.
func linkText(l picture.Link) string {
	if l.Cut {
		return "cut"
	}
	words := []string{}
	if l.SlowUS != 0 {
		words = append(words, strconv.FormatFloat(float64(l.SlowUS)/1000, 'f', -1, 64)+" ms")
	}
	if l.Loss > 0 {
		words = append(words, strconv.FormatFloat(l.Loss*100, 'f', -1, 64)+"% loss")
	}
	return strings.Join(words, ", ")
}

// normalizeLinks orders the ends of each link, sorts the links, and drops duplicates and self-links.
func normalizeLinks(all []picture.Link) []picture.Link {
	var out []picture.Link
	for _, l := range all {
		if l.A > l.B {
			l.A, l.B = l.B, l.A
		}
		if l.A != l.B {
			out = append(out, l)
		}
	}
	return uniqueFunc(out, func(a, b picture.Link) int {
		return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B), strings.Compare(linkText(a), linkText(b)))
	})
}

func colourOfNode(state string) string {
	switch state {
	case alive:
		return green
	case "paused", "starting", "silent":
		return yellow
	case "dead":
		return red
	}
	return grey
}

func companyName(id message.CompanyID) string {
	if id == 0 {
		return "directory"
	}
	return "company " + id.String()
}
