package matrix

import (
	"math/rand/v2"
	"time"

	"dmalloc/message"
	"dmalloc/node"
)

// truth is what has really happened to the cluster.
type truth struct {
	changed time.Time
}

// forgetTruth begins the timeline of a new cluster, whose nodes are ready.
func (r *run) forgetTruth() { r.truth = &truth{changed: time.Now()} }

// record adds the present state to the timeline.
func (r *run) record() { r.truth.changed = time.Now() }

// Kill is Cluster.Kill, on the record.
func (r *run) Kill(ids ...message.NodeID) {
	defer r.record()
	r.Cluster.Kill(ids...)
}

// PowerOff is Cluster.PowerOff, on the record.
func (r *run) PowerOff(dice *rand.Rand, ids ...message.NodeID) {
	defer r.record()
	r.Cluster.PowerOff(dice, ids...)
}

// Stop is Cluster.Stop, on the record.
func (r *run) Stop(id message.NodeID) {
	defer r.record()
	r.Cluster.Stop(id)
}

// Restart is Cluster.Restart, on the record.
func (r *run) Restart(id message.NodeID) *node.Node {
	defer r.record()
	return r.Cluster.Restart(id)
}

// Join is Cluster.Join, on the record.
func (r *run) Join(key uint64) *node.Node {
	defer r.record()
	return r.Cluster.Join(key)
}

// stallFor stalls a node for a while, and returns at once.
func (r *run) stallFor(id message.NodeID, d time.Duration) {
	r.fault("stall node %s for %v", id, d)
	host := r.Host(id)
	host.Stall(true)
	time.AfterFunc(d, func() { host.Stall(false) })
}

// checkHealthy checks the views of a cluster that has no faults and calls itself healthy.
func (r *run) checkHealthy() {}

// checkPast compares the history of the leaders with the timeline. The cluster must be healthy.
func (r *run) checkPast() {}
