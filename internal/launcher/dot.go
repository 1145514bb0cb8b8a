package launcher

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// maxDot limits the size of a topology file. Even a verbose complete graph of 1024 nodes is smaller.
const maxDot = 32 << 20

// ReadTopology reads the network topology of a cluster of n nodes from a file. If n is 0, the file determines the number.
// warnings lists likely mistakes, and may be set even if there is an error.
func ReadTopology(path string, n int) (edges []message.Edge, warnings []string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot read the topology file: %v", err)
	}
	defer f.Close()

	b, err := io.ReadAll(io.LimitReader(f, maxDot+1)) // a pipe or a device has no size to check
	if err != nil {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot read the topology file: %v", err)
	}
	if len(b) > maxDot {
		return nil, nil, message.Errorf(message.InvalidArgument, "%s exceeds the %s limit for a topology file; check that it is the right file", path, message.SizeText(maxDot))
	}

	if b, err = text.Decode(b); err != nil { // handles a byte-order mark
		return nil, nil, message.Errorf(message.InvalidArgument, "%s: %v", path, err)
	}
	return ParseTopology(path, string(b), n)
}

// ParseTopology parses an undirected DOT graph with the nodes 0 to n-1. It returns the edges in sorted order, each with its lower
// node first. It accepts this subset of DOT:
//
//	graph      [strict] graph [ID] { statements }
//	statement  a node or a chain of edges, "1 -- 2 -- {3 4} [latency="20ms"]"; NAME=VALUE; node, edge, graph [...]; or a subgraph
//	comments   //, /* */ and #
//
// The attribute latency is the one-way delay, as a Go duration. Unlike in DOT, it needs no quotes. "edge [latency=…]" sets the
// default for the later edges of its subgraph. Other attributes are ignored. The graph must be connected. If n is 0, the highest
// node in the text is the last one. name is used only in errors.
func ParseTopology(name, text string, n int) (edges []message.Edge, warnings []string, err error) {
	if n < 0 || n > message.MaxNodes {
		return nil, nil, message.Errorf(message.InvalidArgument, "invalid number of nodes %d for a topology: expected 1 to %d", n, message.MaxNodes)
	}

	p := &dotParser{
		lexer: lexer{name: name, text: normalizeSpace(text), line: 1, column: 1},
		nodes: cmp.Or(n, message.MaxNodes),
		edges: map[[2]message.NodeID]edgeAt{},
	}
	if err := p.graph(); err != nil {
		return nil, p.warnings, err
	}
	if n == 0 {
		p.nodes = p.highest + 1
	}
	if err := p.checkConnected(); err != nil {
		return nil, p.warnings, err
	}

	edges = make([]message.Edge, 0, len(p.edges))
	for ends, e := range p.edges {
		edges = append(edges, message.Edge{A: ends[0], B: ends[1], LatencyUS: e.latency.Microseconds()})
	}
	slices.SortFunc(edges, func(a, b message.Edge) int {
		return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B))
	})
	return edges, p.warnings, nil
}

// dotParser is a recursive descent parser with one token of lookahead. advance consumes that token, and expect does so after
// checking its kind. A kind is a punctuation character, or one of word, line (--), arrow (->) and end (of the text).
type dotParser struct {
	lexer
	nodes    int                          // the number of nodes, which limits the valid IDs
	highest  int                          // the highest node ID seen so far
	edges    map[[2]message.NodeID]edgeAt // by their ends, with the lower ID first
	latency  time.Duration                // the default for edges that specify none
	depth    int                          // subgraph nesting depth
	next     token                        // the lookahead, which has not been consumed yet
	warnings []string
}

// maxDepth limits the nesting of subgraphs, which are parsed recursively.
const maxDepth = 100

// edgeAt records the line of an edge's first occurrence, for the error if it is repeated with a different latency.
type edgeAt struct {
	latency time.Duration
	line    int
}

// graph parses the whole text: "[strict] graph [ID] { statements }".
func (p *dotParser) graph() error {
	if err := p.advance(); err != nil {
		return err
	}
	if p.next.keyword("strict") {
		if err := p.advance(); err != nil {
			return err
		}
	}

	if p.next.keyword("digraph") {
		return p.errorAt(p.next, "digraph is not supported, because links are bidirectional; use graph and --")
	}
	if !p.next.keyword("graph") {
		return p.errorAt(p.next, "unexpected %s; expected a graph, such as graph { 0 -- 1; }", p.next)
	}
	if err := p.advance(); err != nil {
		return err
	}
	if p.next.kind == word { // the graph's name
		if err := p.advance(); err != nil {
			return err
		}
	}

	if _, err := p.block(); err != nil {
		return err
	}
	if p.next.kind != end {
		return p.errorAt(p.next, "unexpected %s after the graph; the file must contain exactly one graph", p.next)
	}
	return nil
}

// nodeRef is an occurrence of a node in the text.
type nodeRef struct {
	node message.NodeID
	at   token
}

// block parses "{ statements }" and returns the nodes in it.
func (p *dotParser) block() ([]nodeRef, error) {
	p.depth++
	if p.depth > maxDepth+1 { // the graph itself is a block too
		return nil, p.errorAt(p.next, "subgraphs are nested more than %d levels deep", maxDepth)
	}
	outerLatency := p.latency // a default that is set in this block ends with it
	defer func() {
		p.depth--
		p.latency = outerLatency
	}()

	if err := p.expect('{'); err != nil {
		return nil, err
	}
	var all []nodeRef // the first occurrence of each node
	seen := map[message.NodeID]bool{}
	for p.next.kind != '}' {
		nodes, err := p.statement()
		if err != nil {
			return nil, err
		}
		for _, n := range nodes {
			if !seen[n.node] {
				all = append(all, n)
			}
			seen[n.node] = true
		}
	}
	return all, p.advance()
}

// statement parses a statement and returns the nodes in it.
func (p *dotParser) statement() ([]nodeRef, error) {
	first := p.next
	switch {
	case first.kind == ';':
		return nil, p.advance()
	case first.kind == end:
		return nil, p.errorAt(first, "unexpected end of file: missing }")
	case first.kind == '{' || first.keyword("subgraph"):
		return p.chain(first)
	case first.kind != word:
		return nil, p.errorAt(first, "unexpected %s; expected a node", first)
	}

	if err := p.advance(); err != nil {
		return nil, err
	}
	setsDefaults := first.keyword("node") || first.keyword("edge") || first.keyword("graph")
	if setsDefaults {
		latency, given, err := p.attributes(first.keyword("edge")) // only "edge [...]" can set the default latency
		if given {
			p.latency = latency
		}
		return nil, err
	}

	if p.next.kind == '=' {
		if err := p.advance(); err != nil {
			return nil, err
		}
		const ofEdges = false           // NAME=VALUE is an attribute of the graph
		p.warnIfLatency(first, ofEdges) // a latency has no effect here
		return nil, p.expect(word)
	}
	return p.chain(first)
}

// chain parses "a -- b -- {c d} [attributes]". If first is a node, it has already been consumed, because statement had to look
// past it for "=". The first token of a subgraph is still the lookahead.
func (p *dotParser) chain(first token) ([]nodeRef, error) {
	nodes, err := p.nodesAt(first)
	if err != nil {
		return nil, err
	}
	groups := [][]nodeRef{nodes} // the groups of nodes between the "--"
	for {
		if p.next.kind == arrow {
			return nil, p.errorAt(p.next, "directed edges (->) are not supported, because links are bidirectional; use --")
		}
		if p.next.kind != line { // the token --
			break
		}

		if err := p.advance(); err != nil {
			return nil, err
		}
		at := p.next
		isSubgraph := at.kind == '{' || at.keyword("subgraph")
		if !isSubgraph {
			if err := p.expect(word); err != nil {
				return nil, err
			}
		}
		nodes, err = p.nodesAt(at)
		if err != nil {
			return nil, err
		}
		groups = append(groups, nodes)
	}

	hasEdges := len(groups) > 1
	latency, given, err := p.attributes(hasEdges)
	if err != nil {
		return nil, err
	}
	if !given {
		latency = p.latency
	}

	// Connect each node of a group to each node of the next group.
	for i := range groups[1:] {
		for _, a := range groups[i] {
			for _, b := range groups[i+1] {
				if err := p.edge(b.at, a.node, b.node, latency); err != nil {
					return nil, err
				}
			}
		}
	}
	return slices.Concat(groups...), nil
}

// nodesAt parses one end of an edge: a node, whose token has already been consumed, or a subgraph, which means all nodes in it.
func (p *dotParser) nodesAt(t token) ([]nodeRef, error) {
	if t.keyword("subgraph") {
		if err := p.advance(); err != nil {
			return nil, err
		}
		if p.next.kind == word { // the subgraph's name
			if err := p.advance(); err != nil {
				return nil, err
			}
		}
		return p.block()
	}
	if t.kind == '{' {
		return p.block()
	}
	n, err := p.node(t)
	return []nodeRef{{node: n, at: t}}, err
}

// node parses a node ID and skips any port after it, which matters only for drawing.
func (p *dotParser) node(t token) (message.NodeID, error) {
	n, err := strconv.ParseUint(t.text, 10, 32)
	if err != nil {
		return 0, p.errorAt(t, "invalid node id %s: expected 0 to %d", t, p.nodes-1)
	}
	if n >= uint64(p.nodes) {
		return 0, p.errorAt(t, "node %d does not exist: a cluster of %d nodes has ids 0 to %d; start more nodes with -n", n, p.nodes, p.nodes-1)
	}

	for p.next.kind == ':' {
		if err := p.advance(); err != nil {
			return 0, err
		}
		if err := p.expect(word); err != nil {
			return 0, err
		}
	}
	p.highest = max(p.highest, int(n))
	return message.NodeID(n), nil
}

// edge adds an edge. It may be repeated, but only with the same latency. t is the position for errors.
func (p *dotParser) edge(t token, a, b message.NodeID, latency time.Duration) error {
	if a == b {
		return p.errorAt(t, "node %s cannot have an edge to itself", a)
	}

	ends := [2]message.NodeID{min(a, b), max(a, b)}
	have, ok := p.edges[ends]
	if ok && have.latency != latency {
		return p.errorAt(t, "edge %s -- %s has latency %s here, but %s on line %d", ends[0], ends[1], latency, have.latency, have.line)
	}
	if !ok {
		p.edges[ends] = edgeAt{latency, t.line}
	}
	return nil
}

// attributes parses any number of attribute lists. If they belong to edges, it returns the latency that they specify.
func (p *dotParser) attributes(ofEdges bool) (latency time.Duration, given bool, err error) {
	for p.next.kind == '[' {
		if err := p.advance(); err != nil {
			return 0, false, err
		}
		for p.next.kind != ']' {
			key, value, err := p.attribute()
			if err != nil {
				return 0, false, err
			}

			p.warnIfLatency(key, ofEdges)
			if ofEdges && key.text == latencyName {
				earlier := latency
				latency, err = p.duration(value)
				if err != nil {
					return 0, false, err
				}
				if given && latency != earlier {
					return 0, false, p.errorAt(value, "the latency is %s here, but %s earlier in the statement; remove one", latency, earlier)
				}
				given = true
			}

			if p.next.kind == ',' || p.next.kind == ';' {
				if err := p.advance(); err != nil {
					return 0, false, err
				}
			}
		}
		if err := p.advance(); err != nil {
			return 0, false, err
		}
	}
	return latency, given, nil
}

// attribute parses "key [= value]". If the value is missing, it returns the token after the key in its place, so that the error
// for a latency without a value has a position.
func (p *dotParser) attribute() (key, value token, err error) {
	key = p.next
	if err := p.expect(word); err != nil {
		return token{}, token{}, err
	}
	if p.next.kind != '=' {
		return key, p.next, nil
	}

	if err := p.advance(); err != nil {
		return token{}, token{}, err
	}
	value = p.next
	if err := p.expect(word); err != nil {
		return token{}, token{}, err
	}
	return key, value, nil
}

const (
	latencyName = "latency"
	maxWarnings = 8
)

// warnIfLatency warns about an ignored attribute that looks like a latency. Otherwise the link would silently have no delay.
func (p *dotParser) warnIfLatency(key token, ofEdges bool) {
	isUsed := ofEdges && key.text == latencyName
	if len(p.warnings) == maxWarnings || !resemblesLatency(key.text) || isUsed {
		return
	}

	why := fmt.Sprintf("unknown attribute %s is ignored; did you mean %s?", message.Quote(key.text), latencyName)
	if key.text == latencyName {
		why = `latency applies only to edges: use 0 -- 1 [latency="20ms"] for one edge, or edge [latency="20ms"] for all later edges`
	}
	p.warnings = append(p.warnings, fmt.Sprintf("%s:%d:%d: %s", p.name, key.line, key.column, why))
}

// resemblesLatency reports whether name, ignoring case, contains "latency" or differs from it in at most two adjacent letters.
func resemblesLatency(name string) bool {
	name = strings.ToLower(name)
	if strings.Contains(name, latencyName) {
		return true
	}

	// Measure the common prefix and the common suffix. What lies between them differs.
	shorter := min(len(name), len(latencyName))
	prefix := 0
	for prefix < shorter && name[prefix] == latencyName[prefix] {
		prefix++
	}
	suffix := 0
	for suffix < shorter-prefix && name[len(name)-1-suffix] == latencyName[len(latencyName)-1-suffix] {
		suffix++
	}
	differing := max(len(name), len(latencyName)) - prefix - suffix
	return differing <= 2
}

// maxLatency exceeds the latency of any real link. A much slower link would always look broken to Raft.
const maxLatency = time.Minute

// duration parses the value of a latency attribute.
func (p *dotParser) duration(t token) (time.Duration, error) {
	d, err := message.ParseDuration(t.text)
	if err != nil {
		return 0, p.errorAt(t, "invalid latency %s: expected a duration, such as 20ms", t)
	}
	if d < 0 || d > maxLatency {
		return 0, p.errorAt(t, "invalid latency %s: expected 0 to %s", d, maxLatency)
	}
	return d.Truncate(time.Microsecond), nil
}

// checkConnected returns an error unless the graph is connected.
func (p *dotParser) checkConnected() error {
	neighbors := make([][]message.NodeID, p.nodes)
	for ends := range p.edges {
		neighbors[ends[0]] = append(neighbors[ends[0]], ends[1])
		neighbors[ends[1]] = append(neighbors[ends[1]], ends[0])
	}

	// Search breadth-first from node 0.
	reached := make([]bool, p.nodes)
	reached[0] = true
	for queue := []message.NodeID{0}; len(queue) > 0; queue = queue[1:] {
		for _, n := range neighbors[queue[0]] {
			if !reached[n] {
				reached[n] = true
				queue = append(queue, n)
			}
		}
	}

	// Report a node without any edge first, because that error can suggest an edge.
	for n := range reached {
		if p.nodes > 1 && len(neighbors[n]) == 0 {
			return message.Errorf(message.InvalidArgument, "%s: node %d has no edge, but every node from 0 to %d needs one; add an edge such as %d -- %d",
				p.name, n, p.nodes-1, n, (n+1)%p.nodes)
		}
	}
	for n, ok := range reached {
		if !ok {
			return message.Errorf(message.InvalidArgument, "%s: node %d is unreachable from node 0; add an edge to connect the graph", p.name, n)
		}
	}
	return nil
}
