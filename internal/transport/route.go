package transport

import (
	"slices"
	"time"

	"dmalloc/message"
)

// routes is a routing table: it gives the next hop toward each node. It is immutable.
type routes struct {
	self   message.NodeID
	parent []message.NodeID // by destination: the previous node on its path; NoNode if unreachable
	next   []message.NodeID // by destination: the first hop of its path
	mesh   bool             // full mesh: every node is a neighbor
}

// newRoutes computes the paths with the fewest hops from self to each of n nodes, and breaks ties by lower node IDs. No edges
// means a full mesh. A node that is down is not used as a relay, but remains a valid destination, because the belief that it is
// down may be wrong.
func newRoutes(self message.NodeID, n int, edges []message.Edge, down map[message.NodeID]bool) *routes {
	if len(edges) == 0 || !isNode(self) {
		return &routes{self: self, mesh: true}
	}

	n = max(n, int(self)+1)
	r := &routes{
		self:   self,
		parent: make([]message.NodeID, n),
		next:   make([]message.NodeID, n),
	}
	near := neighbors(n, edges)
	for i := range n {
		r.parent[i] = message.NoNode
		r.next[i] = message.NoNode
	}
	r.parent[self] = self

	// Breadth-first search, visiting lower IDs first. The queue stays sorted by path, so the first path found to a node is the
	// lexicographically smallest of the shortest ones.
	for queue := []message.NodeID{self}; len(queue) > 0; queue = queue[1:] {
		node := queue[0]
		if node != self && down[node] {
			continue
		}
		for _, neighbor := range near[node] {
			if r.parent[neighbor] != message.NoNode {
				continue // already reached
			}
			r.parent[neighbor] = node
			if node == self {
				r.next[neighbor] = neighbor
			} else {
				r.next[neighbor] = r.next[node]
			}
			queue = append(queue, neighbor)
		}
	}
	return r
}

// neighbors returns the sorted adjacency list of each node. It ignores self-loops and edges to nodes that do not exist.
func neighbors(n int, edges []message.Edge) [][]message.NodeID {
	near := make([][]message.NodeID, n)
	for _, e := range edges {
		bothExist := int64(e.A) < int64(n) && int64(e.B) < int64(n)
		if bothExist && e.A != e.B {
			near[e.A] = append(near[e.A], e.B)
			near[e.B] = append(near[e.B], e.A)
		}
	}
	for _, list := range near {
		slices.Sort(list)
	}
	return near
}

// nextHop returns the neighbor to which frames for a node are sent.
func (r *routes) nextHop(to message.NodeID) (message.NodeID, bool) {
	if to == r.self || !isNode(to) {
		return message.NoNode, false
	}
	if r.mesh {
		return to, true
	}
	if int(to) >= len(r.next) || r.next[to] == message.NoNode {
		return message.NoNode, false
	}
	return r.next[to], true
}

// path returns the nodes from the next hop to the destination, inclusive, or nil if there is no route.
func (r *routes) path(to message.NodeID) []message.NodeID {
	if _, ok := r.nextHop(to); !ok {
		return nil
	}
	if r.mesh {
		return []message.NodeID{to}
	}

	var path []message.NodeID
	for at := to; at != r.self; at = r.parent[at] {
		path = append(path, at)
	}
	slices.Reverse(path)
	return path
}

// LongestRoundTrip returns the largest round-trip latency between any two of n nodes, along the routes that apply when no node is
// down. It returns 0 if there are no edges (a full mesh).
func LongestRoundTrip(n int, edges []message.Edge) time.Duration {
	type hop struct{ from, to message.NodeID }
	latency := map[hop]time.Duration{}
	for _, e := range edges {
		d := time.Duration(e.LatencyUS) * time.Microsecond
		latency[hop{e.A, e.B}] = d
		latency[hop{e.B, e.A}] = d
	}

	oneWay := make([]time.Duration, n*n) // indexed by from*n + to
	for from := range n {
		routes := newRoutes(message.NodeID(from), n, edges, nil)
		for to := range n {
			at := message.NodeID(from)
			for _, next := range routes.path(message.NodeID(to)) {
				oneWay[from*n+to] += latency[hop{at, next}]
				at = next
			}
		}
	}

	var longest time.Duration
	for from := range n {
		for to := range from {
			longest = max(longest, oneWay[from*n+to]+oneWay[to*n+from])
		}
	}
	return longest
}
