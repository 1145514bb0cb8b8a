package launcher

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// This file has the graph that a dotParser builds, and turns it into a Topology. A file that numbers all its nodes, and has a
// node 0, gives their IDs itself. In any other file, the nodes get their IDs in order of appearance.

// vertex is a node of the graph, numbered in order of appearance.
type vertex int

// edgeAt records the line of an edge's first occurrence, for the error if it is repeated with a different latency.
type edgeAt struct {
	latency time.Duration
	line    int
}

// isNumber reports whether a node's name consists of digits.
func isNumber(name string) bool { return name != "" && strings.Trim(name, "0123456789") == "" }

// vertexAt returns the node that t names, and adds it if it is new.
func (p *dotParser) vertexAt(t token) (vertex, error) {
	name := t.text
	if isNumber(name) {
		name = cmp.Or(strings.TrimLeft(name, "0"), "0")
	}
	if v, known := p.index[name]; known {
		return v, nil
	}
	if len(p.vertices) == message.MaxNodes {
		return 0, p.errorAt(t, "node %s is one too many: a cluster has at most %d nodes", t, message.MaxNodes)
	}

	p.index[name] = vertex(len(p.vertices))
	p.vertices = append(p.vertices, t)
	return p.index[name], nil
}

// nameOf returns a node's name for an error.
func (p *dotParser) nameOf(v vertex) string {
	t := p.vertices[v]
	if _, err := strconv.ParseUint(t.text, 10, 32); err == nil {
		return t.text
	}
	return t.String()
}

// edge adds an edge. It may be repeated, but only with the same latency. t is the position for errors.
func (p *dotParser) edge(t token, a, b vertex, latency time.Duration) error {
	if a == b {
		return p.errorAt(t, "node %s cannot have an edge to itself", p.nameOf(a))
	}

	ends := [2]vertex{min(a, b), max(a, b)}
	have, ok := p.edges[ends]
	if ok && have.latency != latency {
		return p.errorAt(t, "edge %s -- %s has latency %s here, but %s on line %d",
			p.nameOf(ends[0]), p.nameOf(ends[1]), latency, have.latency, have.line)
	}
	if !ok {
		p.edges[ends] = edgeAt{latency, t.line}
	}
	return nil
}

// topology returns the parsed graph as the topology of n nodes, or of as many as it has if n is 0.
func (p *dotParser) topology(n int) (t Topology, err error) {
	t.Warnings = p.warnings
	_, hasZero := p.index["0"]
	hasName := slices.ContainsFunc(p.vertices, func(t token) bool { return !isNumber(t.text) })

	var ids []message.NodeID // by vertex
	if len(p.vertices) == 0 || (hasZero && !hasName) {
		ids, t.Nodes, err = p.givenIDs(n)
	} else {
		ids, t.Names, err = p.assignIDs(n)
		t.Nodes = len(ids)
	}
	if err != nil {
		return t, err
	}

	t.Edges = make([]message.Edge, 0, len(p.edges))
	for ends, e := range p.edges {
		a, b := ids[ends[0]], ids[ends[1]]
		t.Edges = append(t.Edges, message.Edge{A: min(a, b), B: max(a, b), LatencyUS: e.latency.Microseconds()})
	}
	slices.SortFunc(t.Edges, func(a, b message.Edge) int {
		return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B))
	})
	return t, t.checkConnected(p.name)
}

// givenIDs takes the nodes' names as their IDs. It also returns the number of nodes, which is n unless that is 0.
func (p *dotParser) givenIDs(n int) (ids []message.NodeID, nodes int, err error) {
	limit := cmp.Or(n, message.MaxNodes)
	nodes = max(n, 1)
	for v, t := range p.vertices {
		id, err := strconv.Atoi(t.text)
		if err != nil || id >= limit {
			return nil, 0, p.errorAt(t, "node %s does not exist: a cluster of %d nodes has ids 0 to %d; start more nodes with -n",
				p.nameOf(vertex(v)), limit, limit-1)
		}
		ids = append(ids, message.NodeID(id))
		nodes = max(nodes, id+1)
	}
	return ids, nodes, nil
}

// assignIDs gives the nodes IDs in order of appearance, and returns their names too. There must be n of them, unless n is 0.
func (p *dotParser) assignIDs(n int) (ids []message.NodeID, names []string, err error) {
	if n != 0 && n != len(p.vertices) {
		return nil, nil, message.Errorf(message.InvalidArgument,
			"%s has %d nodes, but the cluster has %d; omit the number of nodes, or change the graph", p.name, len(p.vertices), n)
	}
	for v, t := range p.vertices {
		ids = append(ids, message.NodeID(v))
		names = append(names, t.text)
	}
	return ids, names, nil
}

// checkConnected returns an error unless the graph is connected. file is used only in errors.
func (t Topology) checkConnected(file string) error {
	neighbors := make([][]message.NodeID, t.Nodes)
	for _, e := range t.Edges {
		neighbors[e.A] = append(neighbors[e.A], e.B)
		neighbors[e.B] = append(neighbors[e.B], e.A)
	}

	// Search breadth-first from node 0.
	reached := make([]bool, t.Nodes)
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
		if t.Nodes > 1 && len(neighbors[n]) == 0 {
			return message.Errorf(message.InvalidArgument, "%s: node %s has no edge, but every node from %s to %s needs one; add an edge such as %[2]s -- %[5]s",
				file, t.label(n), t.label(0), t.label(t.Nodes-1), t.label((n+1)%t.Nodes))
		}
	}
	if n := slices.Index(reached, false); n >= 0 {
		return message.Errorf(message.InvalidArgument, "%s: node %s is unreachable from node %s; add an edge to connect the graph",
			file, t.label(n), t.label(0))
	}
	return nil
}

// label returns what the file calls a node.
func (t Topology) label(id int) string {
	if t.Names == nil {
		return strconv.Itoa(id)
	}
	return message.Quote(t.Names[id])
}

// Mapping lists the ID of each node that the file calls otherwise. It returns "" if the file uses the IDs.
func (t Topology) Mapping() string {
	var parts []string
	for id := range t.Names {
		parts = append(parts, t.label(id)+" is node "+strconv.Itoa(id))
	}
	return strings.Join(parts, ", ")
}
