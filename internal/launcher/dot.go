package launcher

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// maxDot limits the size of a topology file. Even a verbose complete graph of 1024 nodes is smaller.
const maxDot = 32 << 20

// Topology is the network that a DOT file describes.
type Topology struct {
	Nodes    int
	Edges    []message.Edge // sorted, each with its lower node first
	Names    []string       // what the file calls each node, by ID; nil if it uses the IDs
	Warnings []string       // likely mistakes; may be set even if there is an error
}

// ReadTopology reads the network topology of a cluster of n nodes from a file. If n is 0, the file determines the number.
func ReadTopology(path string, n int) (Topology, error) {
	f, err := os.Open(path)
	if err != nil {
		return Topology{}, message.Errorf(message.InvalidArgument, "cannot read the topology file: %v", err)
	}
	defer f.Close()

	b, err := io.ReadAll(io.LimitReader(f, maxDot+1)) // a pipe or a device has no size to check
	if err != nil {
		return Topology{}, message.Errorf(message.InvalidArgument, "cannot read the topology file: %v", err)
	}
	if len(b) > maxDot {
		return Topology{}, message.Errorf(message.InvalidArgument, "%s exceeds the %s limit for a topology file; check that it is the right file", path, message.SizeText(maxDot))
	}

	if b, err = text.Decode(b); err != nil { // handles a byte-order mark
		return Topology{}, message.Errorf(message.InvalidArgument, "%s: %v", path, err)
	}
	return ParseTopology(path, string(b), n)
}

// ParseTopology parses an undirected DOT graph of n nodes. It accepts this subset of DOT:
//
//	graph      [strict] graph [ID] { statements }
//	statement  a node or a chain of edges, "1 -- 2 -- {3 4} [latency="20ms"]"; NAME=VALUE; node, edge, graph [...]; or a subgraph
//	comments   //, /* */ and #
//
// The attribute latency is the one-way delay, as a Go duration. Unlike in DOT, it needs no quotes. "edge [latency=…]" sets the
// default for the later edges of its subgraph. Other attributes are ignored. The graph must be connected. If n is 0, the text
// determines the number of nodes. dotgraph.go says how they get their IDs. name is used only in errors.
func ParseTopology(name, text string, n int) (Topology, error) {
	if n < 0 || n > message.MaxNodes {
		return Topology{}, message.Errorf(message.InvalidArgument, "invalid number of nodes %d for a topology: expected 1 to %d", n, message.MaxNodes)
	}

	p := &dotParser{
		lexer: lexer{name: name, text: normalizeSpace(text), line: 1, column: 1},
		index: map[string]vertex{},
		edges: map[[2]vertex]edgeAt{},
	}
	if err := p.graph(); err != nil {
		return Topology{Warnings: p.warnings}, err
	}
	return p.topology(n)
}

// dotParser is a recursive descent parser with one token of lookahead. advance consumes that token, and expect does so after
// checking its kind. A kind is a punctuation character, or one of word, line (--), arrow (->) and end (of the text).
type dotParser struct {
	lexer
	vertices []token              // the first occurrence of each node
	index    map[string]vertex    // by name
	edges    map[[2]vertex]edgeAt // by their ends, with the earlier one first
	latency  time.Duration        // the default for edges that specify none
	depth    int                  // subgraph nesting depth
	next     token                // the lookahead, which has not been consumed yet
	warnings []string
}

// maxDepth limits the nesting of subgraphs, which are parsed recursively.
const maxDepth = 100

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
	node vertex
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
	seen := map[vertex]bool{}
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

// nodesAt parses one end of an edge: a list of nodes, whose first token has already been consumed, or a subgraph, which means all
// nodes in it.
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

	var nodes []nodeRef
	for {
		n, err := p.node(t)
		if !slices.ContainsFunc(nodes, func(r nodeRef) bool { return r.node == n }) {
			nodes = append(nodes, nodeRef{node: n, at: t})
		}
		if err != nil || p.next.kind != ',' {
			return nodes, err
		}
		if err := p.advance(); err != nil {
			return nil, err
		}
		t = p.next
		if err := p.expect(word); err != nil {
			return nil, err
		}
	}
}

// node records the node that t names, and skips any port after it, which matters only for drawing.
func (p *dotParser) node(t token) (vertex, error) {
	for p.next.kind == ':' {
		if err := p.advance(); err != nil {
			return 0, err
		}
		if err := p.expect(word); err != nil {
			return 0, err
		}
	}
	return p.vertexAt(t)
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
