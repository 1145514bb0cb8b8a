package launcher

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// This file has the graph that a DOT file describes, and turns it into a Topology. A file that numbers all its nodes, and has a
// node 0, gives their IDs itself. In any other file, the nodes get their IDs in order of appearance.

// vertex is a node of the graph, numbered in order of appearance.
type vertex int

// dotGraph collects the nodes and edges of a file.
type dotGraph struct {
	name     string                      // of the file, for errors
	vertices []string                    // the name of each node, as it is first written
	index    map[string]vertex           // by name
	edges    map[[2]vertex]time.Duration // the latencies by the ends of their edges, with the earlier one first
	warnings []string
}

func (g *dotGraph) errorf(format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, "%s: %s", g.name, fmt.Sprintf(format, args...))
}

// isNumber reports whether a node's name consists of digits.
func isNumber(name string) bool { return name != "" && strings.Trim(name, "0123456789") == "" }

// vertexNamed returns a node, and adds it if it is new.
func (g *dotGraph) vertexNamed(written string) (vertex, error) {
	name := written
	if isNumber(name) {
		name = cmp.Or(strings.TrimLeft(name, "0"), "0")
	}
	if v, known := g.index[name]; known {
		return v, nil
	}
	if len(g.vertices) == message.MaxNodes {
		return 0, g.errorf("node %s is one too many: a cluster has at most %d nodes", message.Quote(written), message.MaxNodes)
	}

	g.index[name] = vertex(len(g.vertices))
	g.vertices = append(g.vertices, written)
	return g.index[name], nil
}

// nameOf returns a node's name for an error.
func (g *dotGraph) nameOf(v vertex) string {
	name := g.vertices[v]
	if _, err := strconv.ParseUint(name, 10, 32); err == nil {
		return name
	}
	return message.Quote(name)
}

// connect adds an edge from each node of one group to each of another. An edge may be repeated, but only with the same latency.
func (g *dotGraph) connect(from, to []vertex, latency time.Duration) error {
	for _, a := range from {
		for _, b := range to {
			if a == b {
				return g.errorf("node %s cannot have an edge to itself", g.nameOf(a))
			}
			ends := [2]vertex{min(a, b), max(a, b)}
			if have, ok := g.edges[ends]; ok && have != latency {
				return g.errorf("edge %s -- %s has the latencies %s and %s; remove one", g.nameOf(ends[0]), g.nameOf(ends[1]), have, latency)
			}
			g.edges[ends] = latency
		}
	}
	return nil
}

// topology returns the parsed graph as the topology of n nodes, or of as many as it has if n is 0.
func (g *dotGraph) topology(n int) (t Topology, err error) {
	t.Warnings = g.warnings
	_, hasZero := g.index["0"]
	hasName := slices.ContainsFunc(g.vertices, func(name string) bool { return !isNumber(name) })

	var ids []message.NodeID // by vertex
	if len(g.vertices) == 0 || (hasZero && !hasName) {
		ids, t.Nodes, err = g.givenIDs(n)
	} else {
		ids, t.Names, err = g.assignIDs(n)
		t.Nodes = len(ids)
	}
	if err != nil {
		return t, err
	}

	t.Edges = make([]message.Edge, 0, len(g.edges))
	for ends, latency := range g.edges {
		a, b := ids[ends[0]], ids[ends[1]]
		t.Edges = append(t.Edges, message.Edge{A: min(a, b), B: max(a, b), LatencyUS: latency.Microseconds()})
	}
	slices.SortFunc(t.Edges, func(a, b message.Edge) int {
		return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B))
	})
	return t, t.checkConnected(g.name)
}

// givenIDs takes the nodes' names as their IDs. It also returns the number of nodes, which is n unless that is 0.
func (g *dotGraph) givenIDs(n int) (ids []message.NodeID, nodes int, err error) {
	limit := cmp.Or(n, message.MaxNodes)
	nodes = max(n, 1)
	for v, name := range g.vertices {
		id, err := strconv.Atoi(name)
		if err != nil || id >= limit {
			return nil, 0, g.errorf("node %s does not exist: a cluster of %d nodes has ids 0 to %d; start more nodes with -n",
				g.nameOf(vertex(v)), limit, limit-1)
		}
		ids = append(ids, message.NodeID(id))
		nodes = max(nodes, id+1)
	}
	return ids, nodes, nil
}

// assignIDs gives the nodes IDs in order of appearance, and returns their names too. There must be n of them, unless n is 0.
func (g *dotGraph) assignIDs(n int) (ids []message.NodeID, names []string, err error) {
	if n != 0 && n != len(g.vertices) {
		return nil, nil, message.Errorf(message.InvalidArgument,
			"%s has %d nodes, but the cluster has %d; omit the number of nodes, or change the graph", g.name, len(g.vertices), n)
	}
	for v := range g.vertices {
		ids = append(ids, message.NodeID(v))
	}
	return ids, g.vertices, nil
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
