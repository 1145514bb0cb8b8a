package matrix

import (
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/node"
)

const sampleInterval = 200 * time.Millisecond

// truth records what really happens to a cluster: each injected fault, and samples of the replicas. It is safe for concurrent use.
type truth struct {
	ctx      context.Context // ends the tasks
	tasks    sync.WaitGroup  // the sampler and the looks
	lowDisks *sync.Map       // has the IDs of the nodes whose disks are nearly full

	mu       sync.Mutex
	nodes    map[message.NodeID]*node.Node // those that are running
	timeline period
	untrue   []string // the findings of looks that the script has not collected yet
}

// forgetTruth discards the timeline, and begins a new one for a new cluster, whose nodes must be ready.
func (r *run) forgetTruth() {
	t := &truth{
		ctx:      r.ctx,
		lowDisks: &r.LowDisks,
		nodes:    maps.Clone(r.Nodes),
		timeline: period{{faults: map[fault]bool{}, directory: &message.Directory{}}},
	}
	t.timeline = t.sample()[1:] // without the empty moment that the first sample is derived from
	r.truth = t

	t.tasks.Go(func() {
		for wait.Sleep(t.ctx, sampleInterval) {
			t.sample()
		}
	})
	r.T.Cleanup(t.tasks.Wait)
}

// sample records the present moment without a change, and returns the whole timeline.
func (t *truth) sample() period { return t.record(func(*moment) {}) }

// record appends the present moment to the timeline, and returns the timeline. The moment starts as a copy of the previous one,
// which change may modify under the lock. Then record adds each running node's status and the newest directory.
func (t *truth) record(change func(*moment)) period {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := *t.timeline.last()
	m.at = time.Now()
	m.faults = maps.Clone(m.faults)
	m.nodes = map[message.NodeID]*message.NodeStatus{}
	change(&m)

	for id, n := range t.nodes {
		m.nodes[id] = new(n.Status())
		_, m.faults[fault{lowDisk, id, id}] = t.lowDisks.Load(id) // the fault is on if the map has the node
		// Ask the node for its own copy of the directory. Handle calls the function before it returns.
		n.Handle(message.New(message.DIRECTORY), func(a *message.Message) {
			d := new(message.Directory)
			if a.Epoch > m.directory.Epoch && json.Unmarshal(a.Data, d) == nil {
				m.directory = d
			}
		})
	}
	t.timeline = append(t.timeline, &m)
	return t.timeline
}

// begin injects a fault with set, and returns the function that ends it.
func (t *truth) begin(f fault, set func(on bool)) (end func()) {
	turn := func(on bool) {
		t.record(func(m *moment) {
			set(on)
			m.faults[f] = on
		})
	}
	turn(true)
	return func() { turn(false) }
}

// stopping records that nodes are about to stop, which also ends their stalls.
func (t *truth) stopping(ids ...message.NodeID) {
	t.record(func(m *moment) {
		for _, id := range ids {
			delete(t.nodes, id)
			delete(m.faults, fault{stalled, id, id})
		}
	})
}

// started records that a node runs, and returns it.
func (t *truth) started(n *node.Node) *node.Node {
	t.record(func(*moment) { t.nodes[n.Status().ID] = n })
	return n
}

// Kill, PowerOff, Stop, Restart and Join shadow the methods of the cluster, so that the truth misses none of them.
func (r *run) Kill(ids ...message.NodeID) {
	r.truth.stopping(ids...)
	r.Cluster.Kill(ids...)
}

func (r *run) PowerOff(dice *rand.Rand, ids ...message.NodeID) {
	r.truth.stopping(ids...)
	r.Cluster.PowerOff(dice, ids...)
}

func (r *run) Stop(id message.NodeID) {
	r.truth.stopping(id)
	r.Cluster.Stop(id)
}

func (r *run) Restart(id message.NodeID) *node.Node { return r.truth.started(r.Cluster.Restart(id)) }

func (r *run) Join(key uint64) *node.Node {
	r.truth.record(func(m *moment) { m.joining = true })
	defer r.truth.record(func(m *moment) { m.joining = false })
	return r.truth.started(r.Cluster.Join(key))
}
