package dotgen

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/emicklei/dot"

	"dmalloc/message"
)

const (
	white = "white"
	red   = "lightpink"
	grey  = "grey85"
)

// newGraph starts a graph. Its nodes are plain boxes, whose labels Graphviz does not parse (DOTGEN2). options are pairs of an
// attribute's name and its value.
func newGraph(name string, options ...string) *dot.Graph {
	g := dot.NewGraph(dot.Directed)
	g.ID(name)
	g.Attr("fontname", dot.Literal("monospace"))
	g.Attr("rankdir", dot.Literal("LR"))
	for i := 0; i+1 < len(options); i += 2 {
		g.Attr(options[i], quote(options[i+1]))
	}
	g.NodeInitializer(func(n dot.Node) {
		n.Attr("shape", dot.Literal("box"))
		n.Attr("style", dot.Literal("filled"))
		n.Attr("fontname", dot.Literal("monospace"))
	})
	g.EdgeInitializer(func(e dot.Edge) { e.Attr("fontname", dot.Literal("monospace")) })
	return g
}

// write returns a graph's DOT text after a header that describes it. The header has nothing volatile, such as a timestamp.
func write(g *dot.Graph, title string) string { return header(title) + g.String() }

// Signature begins every graph, and tells its file from a DOT file that a user has written.
const Signature = "// dmalloc: "

func header(title string) string {
	return Signature + title + ". View this file with xdot, or render it with dot -Tsvg.\n"
}

// box adds a graph node. id must be unique in the graph, and is also written as an attribute.
func box(g *dot.Graph, id, colour string, lines ...string) dot.Node {
	n := g.Node(id)
	n.Attr("id", quote(id))
	n.Attr("label", quote(lines...))
	if strings.HasPrefix(colour, "#") {
		colour = string(quote(colour)) // DOT accepts a colour's name without quotes, but not #rrggbb
	}
	n.Attr("fillcolor", dot.Literal(colour))
	return n
}

// list formats ids in order and without duplicates. It returns "none" for an empty list.
func list[T ~uint32](ids []T) string {
	if len(ids) == 0 {
		return "none"
	}
	words := []string{}
	for _, id := range unique(ids) {
		words = append(words, strconv.FormatUint(uint64(id), 10))
	}
	return strings.Join(words, ", ")
}

// unique returns a sorted copy without duplicates.
func unique[T cmp.Ordered](all []T) []T {
	all = slices.Clone(all)
	slices.Sort(all)
	return slices.Compact(all)
}

// uniqueFunc returns a copy that is sorted by order, without elements that compare equal. order must cover every field that is
// drawn, or the output would depend on which duplicate survives (DOTGEN1).
func uniqueFunc[T any](all []T, order func(a, b T) int) []T {
	all = slices.Clone(all)
	slices.SortFunc(all, order)
	return slices.CompactFunc(all, func(a, b T) bool { return order(a, b) == 0 })
}

// idSet makes ids unique by adding a suffix to repeats, so that input that names a thing twice is still drawn in full.
type idSet map[string]int

func (s idSet) id(id string) string {
	s[id]++
	if n := s[id]; n > 1 {
		return id + "_" + strconv.Itoa(n)
	}
	return id
}

// seconds formats milliseconds as seconds.
func seconds(ms int64) string {
	sign := ""
	if ms < 0 {
		sign = "-"
	}
	n := uint64(max(ms, -ms)) // also correct for MinInt64
	fraction := strconv.FormatUint(n%1000, 10)
	whole := strconv.FormatUint(n/1000, 10)
	return sign + whole + "." + strings.Repeat("0", 3-len(fraction)) + fraction + " s"
}

func nodeName(n message.NodeID) string {
	if n == message.NoNode {
		return "no node"
	}
	return "node " + n.String()
}
