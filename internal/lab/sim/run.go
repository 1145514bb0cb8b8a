package sim

import (
	"cmp"
	"fmt"
	"slices"

	"dmalloc/message"
)

// Run plays one history: a fault-free setup, a phase with faults, and a fault-free phase in which all operations must finish.
// Then it checks the history. A history that fails is replayed with Config.Tell set, to record its story. The replay has the
// same events, because the simulation is deterministic.
func Run(c Config) Result {
	r := play(c)
	if r.Failed() && !c.Tell {
		c.Tell = true
		r.Story = play(c).Story
	}
	return r
}

// play runs and checks one history.
func play(c Config) Result {
	w := newWorld(c)
	w.simulate()
	for _, stop := range w.paused { // end the coroutines of reads that never resumed
		stop()
	}
	if w.failure == nil {
		w.checkLinearizable()
		w.checkBank()
	}

	r := Result{
		Config:     c,
		Operations: w.ops,
		Unknown:    w.unknown,
		Events:     w.events,
		Hash:       w.hash,
		Deeds:      w.stats,
	}
	if f := w.failure; f != nil {
		r.Check = f.check
		r.Err = message.Errorf(message.Internal, "%s: %s; rerun with the same seed and options to reproduce it", f.check, f.text)
	}
	if c.Tell {
		r.Story = w.story()
	}
	return r
}

// simulate runs all phases of a history, but not the checks of the recorded operations.
func (w *world) simulate() {
	// Set up the workloads and the shared cells, without faults.
	ready := w.openBank() && w.openDoc() && w.allocateShared() && w.runUntil(max(faultsStartAt, w.now))
	if !ready {
		w.stuck("the shared allocations were not created")
		return
	}
	if w.faults&Snaps != 0 {
		w.startSnapshots()
	}

	// Run the clients under faults.
	w.faultFree = false
	for i := range w.cfg.Clients {
		w.newClient(fmt.Sprintf("client %d", i+1), w.cfg.Ops).workSoon()
	}
	w.doc.startDevices()
	w.after(w.rng.Int64N(100), w.injectFault)
	if !w.runUntil(faultsEndAt) {
		w.stuck("simulated time stopped advancing")
		return
	}

	// End the faults. Once all work has finished, read everything, free it, and check that nothing is left.
	w.heal()
	if w.settle("the clients' work") {
		w.audit()
	}
}

// settle runs until the clients and then the cluster are idle, and reports whether that happened. If it did not, the history
// fails, with a message that begins with the text work.
func (w *world) settle(work string) bool {
	if w.run(w.clientsIdle) && w.run(w.clusterIdle) {
		return true
	}
	w.stuck(work + " did not finish: " + cmp.Or(w.pendingWork(), "a client is still waiting"))
	return false
}

func (w *world) clientsIdle() bool {
	if w.snapshots != nil && w.snapshots.busy > 0 {
		return false
	}
	working := func(c *client) bool { return c.left > 0 || c.busy } // left counts the operations that it has yet to start
	return !slices.ContainsFunc(w.clients, working) && w.doc.settled()
}

// stuck reports a violation of SIM8, unless another failure came first.
func (w *world) stuck(problem string) { w.fail("SIM8", "", "%s", problem) }

func (w *world) clusterIdle() bool { return w.pendingWork() == "" }

// pendingWork describes some background work that the cluster has in progress. It returns "" if there is none.
func (w *world) pendingWork() string {
	d := w.directory()
	if len(d.Registers.Next) > 0 {
		return fmt.Sprintf("the register replicas are changing from %v to %v in epoch %d",
			d.Registers.Members, d.Registers.Next, d.Registers.Epoch)
	}

	for i, g := range w.groups {
		for _, o := range d.Companies[i].Owners {
			if o.Joining {
				return fmt.Sprintf("replica %d on node %s is joining company %d", o.Replica, o.Node, i)
			}
		}
		for o := range g.replicas { // omits the owners that were lost or removed
			switch {
			case !o.up() || len(o.queue)+len(o.inFlight) > 0:
				return "an owner is down or has unanswered requests"
			case o.applied < g.length():
				return fmt.Sprintf("node %s has applied %d of %d entries of company %d", o.n.id, o.applied, g.length(), i)
			case o.heap != nil && len(o.heap.Pending()) > 0:
				return fmt.Sprintf("company %d has an unfinished transaction on node %s: %v", i, o.n.id, o.heap.Pending()[0])
			}
		}
	}

	down := func(n *node) bool { return !n.gone() && (n.retiring || !n.up) } // retiring: it is replacing a lost disk
	if slices.ContainsFunc(w.nodes, down) {
		return "a node is down"
	}
	if c := w.nextChange(d, 0); w.dynamicMembership() && c.Op != message.NONE { // 0: no node is dead
		return fmt.Sprintf("the directory has a pending %s: %v", c.Op, c)
	}
	return ""
}
