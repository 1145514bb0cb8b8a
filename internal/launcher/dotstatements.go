package launcher

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"gonum.org/v1/gonum/graph/formats/dot/ast"

	"dmalloc/message"
)

// This file interprets the statements of a DOT graph.

// block adds the statements of a graph or subgraph, and returns its nodes. latency is the default for its edges.
func (g *dotGraph) block(statements []ast.Stmt, latency time.Duration) ([]vertex, error) {
	var all []vertex
	for _, statement := range statements {
		var nodes []vertex
		var err error
		switch s := statement.(type) {
		case *ast.EdgeStmt:
			nodes, err = g.chain(s, latency)
		case *ast.NodeStmt:
			g.ignore(s.Attrs...)
			nodes, err = g.nodesOf(s.Node, latency)
		case *ast.Subgraph:
			nodes, err = g.block(s.Stmts, latency)
		case *ast.Attr:
			g.ignore(s)
		case *ast.AttrStmt:
			if s.Kind == ast.EdgeKind {
				latency, err = g.latencyOf(s.Attrs, latency)
			} else {
				g.ignore(s.Attrs...)
			}
		}
		if err != nil {
			return nil, err
		}
		all = append(all, nodes...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// chain adds "a -- b -- {c d} [attributes]", which connects each node of a group to each node of the next, and returns the nodes.
func (g *dotGraph) chain(s *ast.EdgeStmt, byDefault time.Duration) ([]vertex, error) {
	latency, err := g.latencyOf(s.Attrs, byDefault)
	if err != nil {
		return nil, err
	}
	from, err := g.nodesOf(s.From, byDefault)
	if err != nil {
		return nil, err
	}

	all := from
	for e := s.To; e != nil; e = e.To {
		to, err := g.nodesOf(e.Vertex, byDefault)
		if err == nil {
			err = g.connect(from, to, latency)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, to...)
		from = to
	}
	return all, nil
}

// nodesOf adds one end of an edge: a node, or a subgraph, which means all nodes in it.
func (g *dotGraph) nodesOf(end ast.Vertex, latency time.Duration) ([]vertex, error) {
	if s, ok := end.(*ast.Subgraph); ok {
		return g.block(s.Stmts, latency)
	}
	id := end.(*ast.Node).ID
	if id[0] == '-' || id[0] == '.' { // DOT reads web-1 as two nodes, and 10.0.0.1 as three
		return nil, g.errorf(`a name is split before %s; put it in quotes, as in "web-1" or "10.0.0.1"`, message.Quote(id))
	}
	v, err := g.vertexNamed(unquoteID(id))
	return []vertex{v}, err
}

// unquoteID returns the text of a DOT identifier, which may be a quoted string or an HTML string.
func unquoteID(id string) string {
	switch id[0] {
	case '"':
		return strings.ReplaceAll(id[1:len(id)-1], `\"`, `"`)
	case '<':
		return id[1 : len(id)-1]
	}
	return id
}

// latencyOf returns the latency that the attributes of an edge specify, or else byDefault.
func (g *dotGraph) latencyOf(attributes []*ast.Attr, byDefault time.Duration) (time.Duration, error) {
	latency, given := byDefault, false
	for _, a := range attributes {
		if unquoteID(a.Key) != latencyName {
			g.ignore(a)
			continue
		}
		value := unquoteID(a.Val)
		d, err := message.ParseDuration(value)
		d = d.Truncate(time.Microsecond)
		switch {
		case err != nil:
			return 0, g.errorf(`invalid latency %s: expected a duration, such as "20ms"`, message.Quote(value))
		case d < 0 || d > maxLatency:
			return 0, g.errorf("invalid latency %s: expected 0 to %s", message.Quote(value), maxLatency)
		case given && d != latency:
			return 0, g.errorf("a statement has the latencies %s and %s; remove one", latency, d)
		}
		latency, given = d, true
	}
	return latency, nil
}

// ignore warns about those of the attributes that look like a latency. Otherwise the link would silently have no delay.
func (g *dotGraph) ignore(attributes ...*ast.Attr) {
	for _, a := range attributes {
		key := unquoteID(a.Key)
		if len(g.warnings) == maxWarnings || !resemblesLatency(key) {
			continue
		}
		why := fmt.Sprintf("unknown attribute %s is ignored; did you mean %s?", message.Quote(key), latencyName)
		if key == latencyName {
			why = `latency applies only to edges: use 0 -- 1 [latency="20ms"] for one edge, or edge [latency="20ms"] for all later edges`
		}
		g.warnings = append(g.warnings, g.name+": "+why)
	}
}

const (
	latencyName = "latency"
	maxWarnings = 8
)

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
