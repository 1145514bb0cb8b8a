package sim

import (
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// maxNodes is the number of nodes at which no more join. Nodes that have left still count.
const maxNodes = 8

// injectFault injects a random fault, schedules its end, and reschedules itself.
func (w *world) injectFault() {
	if w.faultFree {
		return
	}
	w.after(10+w.rng.Int64N(160), w.injectFault)

	n := w.nodes[w.rng.IntN(len(w.nodes))]
	duration := 20 + w.rng.Int64N(400)
	if w.faults&Replace != 0 && w.oneIn(4) {
		duration += 900 // enough for the node's replicas to be reassigned
	}

	// Draw a kind of fault. If its class is off, or it does not apply to the node, nothing happens this time.
	switch w.rng.IntN(10) {
	case 0:
		if w.has(Crash) && n.up {
			n.crash(duration)
		}
	case 1:
		if w.has(Power) && w.oneIn(3) {
			w.say("", "the power fails")
			for _, n := range w.nodes {
				if n.up {
					n.crash(duration + w.rng.Int64N(50))
				}
			}
		}
	case 2:
		if w.has(Pause) && n.up && !n.frozen {
			n.freeze(duration)
		}
	case 3:
		if w.has(Cut) && n.up && !n.cutOff {
			n.isolate(duration)
		}
	case 4:
		if w.has(Disk) && n.up && w.mayLoseDisk(n) {
			w.say("", "node %s loses its disk", n.id)
			n.loseDisk()
		}
	case 5:
		if w.has(Members) {
			w.changeRegisterMembers()
		}
	case 8:
		if w.has(Join) && len(w.nodes) < maxNodes {
			w.join()
		}
	case 9:
		if w.has(Leave) {
			w.removeNode(n)
		}
	default: // 6 and 7
		if w.has(Death) && w.oneIn(2) {
			w.clients[w.rng.IntN(len(w.clients))].die()
		}
	}
}

// crash stops the node, and restarts it after the given time.
func (n *node) crash(duration int64) {
	w := n.w
	w.trace(traceCrash, uint64(w.now), uint64(n.id))
	w.say("", "node %s crashes", n.id)
	n.stop()
	w.after(duration, n.unlessRestarted(n.revive))
}

// revive starts a stopped node. It does nothing if the node has left the cluster, or if another step will start it: after the
// directory has recorded its new incarnation (retiring) or its admission (admitted).
func (n *node) revive() {
	if !n.up && !n.retiring && !n.admitted && !n.gone() {
		n.w.say("", "node %s restarts", n.id)
		n.start()
	}
}

// freeze pauses the node for the given time. Its events are deferred until it thaws.
func (n *node) freeze(duration int64) {
	n.w.say("", "node %s pauses", n.id)
	n.frozen = true
	n.frozenAt = n.w.now
	n.w.after(duration, n.unlessRestarted(n.thaw))
}

// thaw resumes a frozen node. Its deferred events run in random order, because timers and messages race.
func (n *node) thaw() {
	if !n.frozen {
		return
	}
	n.w.say("", "node %s resumes", n.id)
	n.frozen = false
	n.frozenFor += n.w.now - n.frozenAt
	if n.w.now-n.frozenAt > minStall { // long enough for the process to notice
		n.stalls++ // so it refuses the logged requests that have waited meanwhile (late.go)
	}

	held := n.deferred
	n.deferred = nil
	n.w.rng.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
	for _, do := range held {
		do()
	}
}

// isolate partitions the node from the other nodes for the given time.
func (n *node) isolate(duration int64) {
	n.w.say("", "node %s is partitioned from the others", n.id)
	n.cutOff = true
	n.w.after(duration, n.rejoin)
}

func (n *node) rejoin() {
	if n.cutOff {
		n.w.say("", "node %s reconnects to the others", n.id)
		n.cutOff = false
	}
}

// heal ends all faults.
func (w *world) heal() {
	w.say("", "all faults are healed")
	w.faultFree = true
	w.doc.healed = w.now // the devices have a limited time from now on to catch up
	for _, n := range w.nodes {
		n.rejoin()
		n.thaw()
		n.revive()
	}
}

// mayLoseDisk reports whether the guarantees still hold without this node's disk. Each company must keep a majority of its voters.
// Each register must keep enough old replicas to intersect every quorum, and a quorum of its new replicas.
func (w *world) mayLoseDisk(n *node) bool {
	for _, o := range n.owners {
		if o.lost { // this replica's data is already gone
			continue
		}
		keepsDisk := func(x *owner) bool { return !x.lost && x != o }
		if live, all := o.g.voters(keepsDisk); live <= all/2 {
			return false
		}
	}
	if n.gone() { // it has left the cluster
		return false
	}

	// While nodes join, new companies are created. The directory may choose this node as an initial owner (a founder) before it
	// knows of the lost disk. The new company survives that only if it has at least three owners, and no other disk loss is
	// unreported.
	if w.faults&Join != 0 {
		retiring := func(x *node) bool { return x.retiring }
		if w.plan.Settings.Replicas < 3 || slices.ContainsFunc(w.nodes, retiring) {
			return false
		}
	}

	c := w.directory().Registers
	for i := range numRegisters {
		groups := w.replicasOf(c, registerAt(i))
		for k, g := range groups { // group 0 has the old replicas, and group 1, during a membership change, the new ones
			need := registers.IntersectionSize(len(g))
			if k > 0 {
				need = registers.Quorum(len(g))
			}
			if w.survivors(g, n) < need {
				return false
			}
		}
	}
	return true
}

// survivors counts the members of a group that still have their disks, excluding the one on the given node.
func (w *world) survivors(group []message.Member, without *node) (count int) {
	for _, x := range group {
		if n := w.nodes[x.Node]; n != without && n.incarnation == x.Incarnation {
			count++
		}
	}
	return count
}
