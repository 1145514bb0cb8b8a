package matrix

import (
	"slices"
	"sort"
	"time"

	"dmalloc/message"
)

// fault is an injected fault of the link between two nodes. For a fault of one node, both ends are that node. message.NoNode
// stands for the clients.
type fault struct {
	kind     int
	from, to message.NodeID
}

// The kinds of fault.
const (
	stalled  = iota // nothing passes to or from the node
	severed         // nothing passes in this direction
	silenced        // the connections are half-open, but new ones work
	lowDisk
	replaced // another cluster answers at all addresses
)

// moment is the true state of the cluster, from its time until the next moment.
type moment struct {
	at        time.Time
	faults    map[fault]bool
	skew      time.Duration                          // the largest error of a clock so far
	nodes     map[message.NodeID]*message.NodeStatus // those that are running
	joining   bool                                   // a node is joining, and may be running although nodes lacks it
	held      *message.CompanyID                     // the company under the fault `raft hold`, or nil
	directory *message.Directory                     // the newest that any node has had
}

// mayReach reports whether a may get an answer from b, so false is certain. Over half-open connections it may or may not.
func (m *moment) mayReach(a, b message.NodeID) bool {
	sends := func(a, b message.NodeID) bool {
		return !m.faults[fault{stalled, a, a}] && !m.faults[fault{severed, a, b}]
	}
	if m.nodes[b] == nil {
		return false
	}
	return a == b || (sends(a, b) && sends(b, a))
}

// reaches reports whether a is certain to get an answer from b.
func (m *moment) reaches(a, b message.NodeID) bool {
	return m.mayReach(a, b) && !m.faults[fault{silenced, a, a}] && !m.faults[fault{silenced, b, b}]
}

// delays reports whether a fault may be holding up a node's last messages, which then make it look alive when they arrive.
func (m *moment) delays(from message.NodeID) bool {
	for to := range m.nodes {
		if !m.reaches(from, to) {
			return true
		}
	}
	return false
}

// replica returns the state of a node's replica of a company, or the zero value.
func (m *moment) replica(c message.CompanyID, id message.NodeID) message.ReplicaStatus {
	if n := m.nodes[id]; n != nil {
		if i := slices.IndexFunc(n.Replicas, func(r message.ReplicaStatus) bool { return r.Company == c }); i >= 0 {
			return n.Replicas[i]
		}
	}
	return message.ReplicaStatus{}
}

func (m *moment) owners(c message.CompanyID) []message.Owner {
	if x := m.directory.Company(c); x != nil {
		return x.Owners
	}
	return nil
}

// spare returns how many more failures a company tolerates, or a negative number if it has no majority. It finds the owner that
// may reach the most owners, and subtracts a majority from that number. The result is an upper bound, because Raft changes its
// members before the directory does.
func (m *moment) spare(c message.CompanyID) int {
	best, owners := 0, m.owners(c)
	for _, a := range owners {
		if m.nodes[a.Node] != nil {
			best = max(best, countOf(owners, func(b message.Owner) bool { return m.mayReach(a.Node, b.Node) }))
		}
	}
	voters := countOf(owners, func(o message.Owner) bool { return !o.Joining && !o.Leaving })
	majority := voters/2 + 1
	return best - majority
}

// leader returns the state of the replica that a majority follows and reaches, or the zero value. A company under `raft hold`
// counts as having no leader.
func (m *moment) leader(c message.CompanyID) message.ReplicaStatus {
	if m.held != nil && *m.held == c {
		return message.ReplicaStatus{}
	}
	for _, a := range m.owners(c) {
		// Owner o follows a if it runs the replica that the directory lists, has a vote, and names a as its leader. For a itself,
		// that means that it takes itself for the leader.
		follows := func(o message.Owner) bool {
			r := m.replica(c, o.Node)
			return r.Replica == o.Replica && !o.Joining && isNode(r.Leader, a.Node) && m.reaches(a.Node, o.Node)
		}
		if follows(a) && 2*countOf(m.owners(c), follows) > len(m.owners(c)) {
			return m.replica(c, a.Node)
		}
	}
	return message.ReplicaStatus{}
}

// period is a part of the timeline. It is never empty.
type period []*moment

func (p period) last() *moment { return p[len(p)-1] }

// around returns the moments that were true at some time from t-before to t+after.
func (p period) around(t time.Time, before, after time.Duration) period {
	count := func(t time.Time) int { // the number of moments that began no later than t, but at least 1
		return max(1, sort.Search(len(p), func(i int) bool { return p[i].at.After(t) }))
	}
	return p[count(t.Add(-before))-1 : count(t.Add(after))]
}

func (p period) never(is func(*moment) bool) bool  { return !slices.ContainsFunc(p, is) }
func (p period) always(is func(*moment) bool) bool { return countOf(p, is) == len(p) }

// leader returns the state of the replica that led a company throughout the period, in one term.
func (p period) leader(c message.CompanyID) (r message.ReplicaStatus, ok bool) {
	r = p[0].leader(c)
	return r, r.Leader != nil && p.always(func(m *moment) bool { return m.leader(c).Term == r.Term })
}

// isNode reports whether the optional node p is id.
func isNode(p *message.NodeID, id message.NodeID) bool { return p != nil && *p == id }

func countOf[T any](all []T, is func(T) bool) (n int) {
	for _, x := range all {
		if is(x) {
			n++
		}
	}
	return n
}
