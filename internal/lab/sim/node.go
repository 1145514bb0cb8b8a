package sim

import (
	"slices"

	"dmalloc/message"
)

// node is a process and its disk: its replicas of companies, its register replica, and its background work.
type node struct {
	w           *world
	id          message.NodeID
	incarnation uint64 // incremented when the node loses its disk
	starts      uint64 // of this incarnation
	drift       int64  // of its clock, in hundredths of a percent

	// The state of its process, which the faults change.
	up       bool
	run      int   // incremented at each start and stop, which cancels its pending events
	downAt   int64 // when it last stopped
	cutOff   bool  // partitioned from the other nodes
	admitted bool  // it is being added to the cluster, and stays down until the directory has replied
	retiring bool  // its disk is lost, and it stays down until the directory knows its new incarnation

	// A frozen process is paused, but keeps its memory.
	frozen    bool
	deferred  []func() // events that arrived while it was frozen, and run when it thaws
	frozenAt  int64    // when it was last frozen
	frozenFor int64    // total time spent frozen
	stalls    int      // how often it was frozen for long enough to notice; see sendRequest

	// What runs on it.
	owners    []*owner // its replicas of companies, including those whose data is lost or that were removed
	registers *registerReplica
	holder    *holder            // nil before its first lease
	dir       *message.Directory // this node's view of the directory, which may be stale
	self      *session           // for the node's own requests
	mover     *registerMover     // set while it carries out a change of the registers' members
	planning  bool               // a change that it proposed is on its way to the directory
}

func newNode(w *world, id message.NodeID) *node {
	n := &node{w: w, id: id, dir: w.plan, drift: w.driftOf(id)}
	n.registers = newRegisterReplica(n, message.Member{Node: id}, w.plan.Registers)
	return n
}

// whenRunning calls do now, or when the node thaws.
func (n *node) whenRunning(do func()) {
	if n.frozen {
		n.deferred = append(n.deferred, do)
		return
	}
	do()
}

// unlessRestarted returns a function that calls do, unless the node has started or stopped since.
func (n *node) unlessRestarted(do func()) func() {
	run := n.run
	return func() {
		if n.run == run {
			do()
		}
	}
}

// sendTo sends a message that runs do at a node, if the node is up when it arrives.
func (w *world) sendTo(id message.NodeID, do func(n *node)) {
	n := w.nodes[id]
	w.transmit(func() {
		if n.up {
			n.whenRunning(n.unlessRestarted(func() { do(n) }))
		}
	})
}

// later runs do after a delay, unless the node stops first.
func (n *node) later(delay int64, do func()) {
	guarded := n.unlessRestarted(do)
	n.w.after(delay, func() { n.whenRunning(guarded) })
}

// start starts the process from its disk.
func (n *node) start() {
	n.run++
	n.starts++
	n.up = true
	n.frozen = false
	n.self = n.w.newSession("node " + n.id.String())
	n.mover = nil
	n.planning = false

	for _, o := range n.owners {
		if !o.lost { // a lost replica has no data any more
			o.start()
		}
	}
	n.learn(n.dir) // acts on the directory that it had before
	n.announce()
	n.later(10+n.w.rng.Int64N(40), n.tick)
}

// stop ends the process and discards its memory.
func (n *node) stop() {
	n.run++
	n.up = false
	n.frozen = false
	n.deferred = nil
	n.downAt = n.w.now
	n.self.closed = true

	for _, o := range n.owners {
		o.stop()
	}
	n.registers.stop()
	if n.holder != nil {
		n.holder.die()
		n.holder = nil
	}
}

// announce reports the start to the directory, and retries until it is answered.
func (n *node) announce() {
	m := message.New(message.BOOT)
	m.Data = message.JSON(message.Node{ID: n.id, Address: "there", Boot: n.starts, Incarnation: n.incarnation})
	n.self.do(0, m, noTimeout, func(a *message.Message, _ bool) {
		if a.Status == message.NoSuchNode && n.gone() { // it has been removed from the cluster
			n.exit()
		} else if a.Status != message.Done {
			n.w.fail("SIM9", "", "the directory rejected the start of node %s: %s", n.id, a.Text)
		}
	})
}

// learn adopts a newer directory.
func (n *node) learn(d *message.Directory) {
	if d.Epoch > n.dir.Epoch {
		n.dir = d
	}
	if n.dir.Node(n.id).Incarnation == n.incarnation { // otherwise the view is from before the node lost its disk
		n.registers.adopt(n.dir.Registers)
	}
	if n.dir.Node(n.id).Gone {
		n.later(0, n.exit)
	}
}

// tick does a node's background work: it refreshes the directory and applies its replica assignments. For the companies that it
// leads, it also reconciles the membership and finishes transactions whose coordinator has gone silent.
func (n *node) tick() {
	w := n.w
	n.later(45+w.rng.Int64N(20), n.tick)
	n.askDirectory()
	n.applyAssignments()
	if n.holder != nil {
		n.holder.tick()
	}

	for _, o := range n.owners {
		switch {
		case !o.leading || !o.up():
		case o.g.id == 0: // the directory
			n.moveRegisters()
			o.reconcileMembers()
			n.proposeChange(o)
		default:
			o.recoverTxns()
			o.reconcileMembers()
			o.updateCapacity()
		}
	}
}

// askDirectory fetches the directory from one of its owners or, with dynamic membership, sometimes from any node.
func (n *node) askDirectory() {
	if n.w.dynamicMembership() && n.w.oneIn(2) {
		n.w.sendTo(n.w.anyNode(), func(x *node) {
			d := x.dir
			n.w.sendTo(n.id, func(n *node) { n.learn(d) })
		})
		return
	}

	owners := n.w.groups[0].owners
	from := owners[n.w.rng.IntN(len(owners))]
	n.w.sendTo(from.n.id, func(*node) {
		if d := from.dir; d != nil {
			current := d.Current()
			n.w.sendTo(n.id, func(n *node) { n.learn(current) })
		}
	})
}

// loseDisk destroys the node's disk. The node restarts as a new incarnation once the directory has recorded that.
func (n *node) loseDisk() {
	w := n.w
	n.stop()
	if w.cfg.planted == sameMember { // the planted bug loses the registers, but keeps the member's identity
		clear(n.registers.disk)
		w.after(1+w.rng.Int64N(60), n.start)
		return
	}

	for _, o := range n.owners {
		o.lost = true
		o.snapshot = nil
	}
	n.incarnation++
	n.starts = 0
	n.retiring = true
	n.dir = w.directory()
	n.registers = newRegisterReplica(n, message.Member{Node: n.id, Incarnation: n.incarnation}, message.Registers{})

	// The admin tells the directory of the new incarnation. Until then, retiring keeps the node from being restarted.
	m := message.New(message.RETIRE)
	m.Data = message.JSON(message.Node{ID: n.id, Incarnation: n.incarnation})
	w.admin.do(0, m, noTimeout, func(a *message.Message, _ bool) {
		if a.Status == message.NoSuchNode && n.gone() { // the node was removed from the cluster meanwhile
			n.retiring = false
			return
		}
		if a.Status != message.Done {
			w.fail("SIM9", "", "the directory rejected the new incarnation of node %s: %s", n.id, a.Text)
			return
		}
		w.after(1+w.rng.Int64N(60), func() {
			w.say("", "node %s starts as incarnation %d", n.id, n.incarnation)
			n.retiring = false
			n.start()
		})
	})
}

// changeRegisterMembers asks the directory to move the registers to a random set of nodes.
func (w *world) changeRegisterMembers() {
	var nodes []message.NodeID
	for _, n := range w.nodes {
		if w.oneIn(3) && !n.gone() {
			nodes = append(nodes, n.id)
		}
	}
	for len(nodes) < min(2, len(w.nodes)) { // at least two
		if id := w.anyNode(); !slices.Contains(nodes, id) {
			nodes = append(nodes, id)
		}
	}

	m := message.New(message.REGCHANGE)
	m.Data = message.JSON(nodes)
	w.say(aboutRegisters, "the admin moves the registers to nodes %v", nodes)
	w.admin.do(0, m, backgroundTimeout, func(*message.Message, bool) {})
}

// anyNode returns a random node that has not left.
func (w *world) anyNode() message.NodeID {
	for {
		if n := w.nodes[w.rng.IntN(len(w.nodes))]; !n.gone() {
			return n.id
		}
	}
}
