package matrix

import (
	"context"
	"io"
	"slices"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Operation is something that happens to a cluster, or that its operator does.
type Operation struct {
	Name string

	perform func(*run) // leaves every node running and every fault healed
	nodes   int        // that it needs at least
	options []testcluster.Option
	skew    time.Duration // the largest difference between two clocks that it causes
	fills   bool          // it fills the heap
	packed  bool          // the cluster has three nodes, and fills its companies one after another
	resizes bool          // half of the seeds use --learn, with which it changes the size of every quorum
}

// Operations lists the columns of the matrix.
func Operations() []Operation {
	return []Operation{
		{Name: "kill", perform: outage(kill)},
		{Name: "power failure of one node", perform: outage(func(r *run) { r.powerFailure(r.running()[:1]) })},
		{Name: "power failure of all nodes", perform: outage(func(r *run) { r.powerFailure(r.running()) })},
		{Name: "stall", perform: outage(stall)},
		{Name: "partition", perform: outage(partition)},
		{Name: "one-way cut", perform: outage(oneWayCut)},
		{Name: "half-open connections", perform: outage(halfOpen)},
		clockSteps("small clock steps", 500*time.Millisecond),
		clockSteps("large clock steps", time.Hour),
		{Name: "lead", perform: func(r *run) { r.lead(false) }},
		{Name: "lead to a stalled node", perform: func(r *run) { r.lead(true) }},
		{Name: "rolling restart", perform: rollingRestart},
		{Name: "node add and remove", perform: addAndRemove, resizes: true},
		{Name: "snapshot", perform: func(r *run) { r.dropSnapshot(r.snapshot()) }},
		{Name: "restore", perform: func(r *run) { r.whileCompacting(restore) }},
		{Name: "recover", perform: outage(func(r *run) { r.recover(false) }), nodes: 5},
		{Name: "recover from a stale replica", perform: outage(func(r *run) { r.recover(true) }), nodes: 5},
		{Name: "recover registers", perform: outage(recoverRegisters), nodes: 5},
		{Name: "salvage", perform: outage(salvage)},
		{Name: "salvage from stale nodes", perform: outage(salvageStale)},
		{Name: "upgrade", perform: upgrade, options: []testcluster.Option{testcluster.Format(5)}},
		{Name: "upgrade from format 6", perform: upgrade, options: []testcluster.Option{testcluster.Format(6)}},
		{Name: "upgrade from format 7", perform: upgrade, options: []testcluster.Option{testcluster.Format(7)}},
		{Name: "full heap", perform: fullHeap, fills: true},
		{Name: "nearly full disk", perform: nearlyFullDisk, fills: true},
		{Name: "change of memory", perform: changeMemory},
		{Name: "another cluster", perform: outage(anotherCluster)},
		{Name: "trace", perform: outage(traceKill)},
		{Name: "full packed heap", perform: fullHeap, fills: true, packed: true},
		{Name: "widen a packed heap", perform: func(r *run) { widen(r); outage(kill)(r) }, packed: true},
		{Name: "node add and remove in a packed heap", perform: addAndRemove, packed: true},
		{Name: "sql", perform: queryPageTables},
		{Name: "abandoned drop", perform: func(r *run) { r.whileCompacting(abandonDrop) }},
		{Name: "killed restore", perform: killedRestore},
	}
}

// lead transfers the leadership of each company. With stalled, the successor stands still for the first part of the transfer.
func (r *run) lead(stalled bool) {
	d := r.directory()
	for _, c := range shuffled(r.dice, d.Companies) {
		to := r.owners(&c)[0]
		if stalled {
			r.relieve(d, to)
			length, host := r.between(300*time.Millisecond, 1500*time.Millisecond), r.Host(to)
			r.fault("stall node %s for %v", to, length)
			host.Stall(true)
			time.AfterFunc(length, func() { host.Stall(false) })
		}
		r.transfer(c.ID, to)
		r.pass(r.between(100*time.Millisecond, 400*time.Millisecond))
	}
}

func (r *run) transfer(c message.CompanyID, to message.NodeID) {
	r.operate("lead "+c.String()+" "+to.String(), func(ctx context.Context) error { return r.admin.Lead(ctx, c, to) })
}

// relieve takes all leaderships from a node, so that stalling it deposes no leader.
func (r *run) relieve(d *message.Directory, id message.NodeID) {
	for _, c := range d.Companies {
		if owners := r.owners(&c); slices.Contains(owners, id) {
			r.transfer(c.ID, slices.DeleteFunc(owners, func(o message.NodeID) bool { return o == id })[0])
		}
	}
}

// stopGracefully stops a node as SIGTERM does.
func (r *run) stopGracefully(id message.NodeID) {
	r.result.Operations++
	r.note("stop node %s", id)
	if err := r.Nodes[id].Drain(r.ctx); err != nil {
		r.note("node %s did not drain completely: %v", id, err)
		defer r.load.MayLoseLeader()()
		defer time.Sleep(election)
	}
	r.Stop(id)
}

func rollingRestart(r *run) {
	for _, id := range r.running() {
		r.stopGracefully(id)
		r.pass(r.between(0, 300*time.Millisecond))
		r.restart(id)
		r.awaitHealth()
	}
}

// addAndRemove replaces a node: replicas, registers and snapshots move to the new one, and away from the old one.
func addAndRemove(r *run) {
	old, id := r.running()[0], r.snapshot()
	r.result.Operations++
	r.note("add a node")
	r.Join(1 + r.dice.Uint64N(1<<32))
	r.Announce()
	r.publish()
	r.pass(r.lasts())
	r.operate("remove node "+old.String(), func(ctx context.Context) error {
		_, err := r.admin.Control.RemoveNode(ctx, old, func(string) { r.pass(200 * time.Millisecond) })
		return err
	})
	r.Stop(old)
	r.publish()
	r.operate("read the snapshot", func(ctx context.Context) error {
		_, err := r.admin.SaveSnapshot(ctx, io.Discard, id, "", nil)
		return err
	})
}

// upgrade raises the format in the first round. In later ones the cluster has the data of both formats.
func upgrade(r *run) {
	rollingRestart(r)
	r.operate("upgrade", func(ctx context.Context) error { _, err := r.admin.Control.Upgrade(ctx); return err })
	r.await("start the other workloads", r.load.Upgraded)
}

// fullHeap allocates all memory, and frees it after a while.
func fullHeap(r *run) {
	var blocks []message.Addr
	for size := uint64(4 << 20); size >= 16; size /= 8 {
		r.await("fill the heap", func(ctx context.Context) error {
			for {
				a, err := r.admin.Malloc(ctx, size)
				if message.CodeOf(err) == message.OutOfMemory {
					return nil
				} else if err != nil {
					return err
				}
				blocks = append(blocks, a.Address)
			}
		})
	}
	r.fault("the heap is full")
	r.pass(time.Second + r.lasts())
	r.note("free the heap")
	for _, a := range blocks {
		r.await("free "+a.String(), func(ctx context.Context) error { return r.admin.Free(ctx, a) })
	}
}
