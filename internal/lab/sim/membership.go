package sim

import (
	"maps"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file models changes of the cluster's layout. The directory's leader decides which replicas move (proposeChange). Each
// node starts and stops its replicas accordingly (applyAssignments). Each company's leader then adds, promotes and removes the
// members of its Raft group (reconcileMembers).

// These are the times, in milliseconds, for which a node must be down before the cluster reacts.
const (
	suspectAfter = 30  // membership changes of its companies wait
	deadAfter    = 60  // the node is considered dead
	replaceAfter = 300 // its replicas are reassigned
)

// dynamicMembership reports whether nodes join, leave or are replaced in this history.
func (w *world) dynamicMembership() bool { return w.faults&(Join|Leave|Replace) != 0 }

// silentFor returns how long a node has been down.
func (n *node) silentFor() int64 {
	if n.up {
		return 0
	}
	return n.w.now - n.downAt
}

// syncWithDirectory creates the nodes and companies that are new in the directory.
func (w *world) syncWithDirectory() {
	d := w.directory()
	for len(w.nodes) < len(d.Nodes) {
		n := newNode(w, message.NodeID(len(w.nodes)))
		n.dir = d
		n.downAt = w.now
		n.admitted = true // it stays down until join has the directory's reply
		n.registers = newRegisterReplica(n, message.Member{Node: n.id}, message.Registers{})
		w.nodes = append(w.nodes, n)
	}

	for i := len(w.groups); i < len(d.Companies); i++ {
		c := d.Companies[i]
		c.Capacity = 0 // set by an entry in the company's own log
		c.Owners = nil // the group starts with the founders, its initial owners; the same entry may have added others
		for _, f := range c.Founders {
			c.Owners = append(c.Owners, message.Owner{Node: f.Node, Replica: f.Replica})
		}

		g := newGroup(w, &c)
		w.groups = append(w.groups, g)
		w.count(statCompanyCreated)
		for k, o := range g.owners {
			if o.n.incarnation != c.Founders[k].Incarnation { // the node had lost its disk before the directory chose it
				o.lost = true // so this replica never runs
			} else if o.n.up {
				o.start()
			}
		}
	}
}

// join admits a new node.
func (w *world) join() {
	w.lastNodeKey++
	m := message.New(message.ADMIT)
	m.Data = message.JSON(message.Node{Key: w.lastNodeKey, Address: "there"}) // the key identifies it; the address is a dummy
	w.admin.do(0, m, noTimeout, func(a *message.Message, _ bool) {
		if a.Status == message.NoSuchNode {
			return // it was removed, and has left, before the admission was acknowledged
		}
		if a.Status != message.Done {
			w.fail("SIM9", "", "the directory rejected a joining node: %s", a.Text)
			return
		}

		n := w.nodes[a.Value] // Value is the ID that the directory gave the node
		w.after(1+w.rng.Int64N(60), func() {
			n.admitted = false
			n.revive() // starts its process for the first time
			w.count(statNodeJoined)
		})
	})
}

// removeNode asks the directory to remove a node, if at least three nodes remain.
func (w *world) removeNode(n *node) {
	if w.removingNode {
		return
	}
	stay := 0
	for _, x := range w.directory().Nodes {
		if !x.Leaving && !x.Gone && x.ID != n.id {
			stay++
		}
	}
	if stay < 3 || w.directory().Nodes[n.id].Leaving {
		return
	}

	w.say("", "the admin removes node %s", n.id)
	w.removingNode = true
	m := message.New(message.DISMISS)
	m.Value = uint64(n.id)
	w.admin.do(0, m, noTimeout, func(a *message.Message, _ bool) {
		w.removingNode = false
		if a.Status != message.Done {
			w.fail("SIM9", "", "the directory rejected the removal of node %s: %s", n.id, a.Text)
		}
	})
}

// gone reports whether the directory says that the node has left permanently.
func (n *node) gone() bool { return n.w.directory().Nodes[n.id].Gone }

// exit stops a node that the directory no longer needs.
func (n *node) exit() {
	if n.up {
		n.w.count(statNodeLeft)
		n.w.say("", "node %s leaves permanently", n.id)
		n.stop()
		for _, o := range n.owners {
			o.lost = true
		}
	}
}

// proposeChange has the directory's leader propose the next change of the cluster's layout.
func (n *node) proposeChange(o *owner) {
	w := n.w
	if !w.dynamicMembership() || n.planning { // planning: its previous proposal has not been answered yet
		return
	}

	dead := uint64(0) // a bit for each node whose replicas are to be reassigned
	for _, x := range w.nodes {
		if w.faults&Replace != 0 && x.silentFor() >= replaceAfter {
			dead |= 1 << x.id
		}
	}

	c := w.nextChange(o.dir.Current(), dead)

	// Encode the change: a replica moves (MOVE), a company is created (FOUND), a node has left (GONE), or the registers get new
	// members (REGCHANGE).
	m := message.New(c.Op)
	switch c.Op {
	case message.NONE:
		return
	case message.MOVE:
		m.Data = message.JSON(c.Move)
	case message.FOUND:
		m.Data = message.JSON(c.Company)
	case message.GONE:
		m.Value = uint64(c.Node)
	case message.REGCHANGE:
		m.Data = message.JSON(c.Nodes)
		message.Set(m, message.RegChangeRequest{Planned: true, Epoch: c.Epoch})
	}

	w.say("", "node %s, which leads the directory, plans %s %s%d", n.id, c.Op, m.Data, m.Value)
	n.planning = true
	n.self.do(0, m, backgroundTimeout, func(a *message.Message, _ bool) {
		n.planning = false
		if succeeded(a) && c.Op == message.MOVE {
			w.count(statMoveStarted)
		}
	})
}

// nextChange is ring.Next with its last result cached, because it is called far more often than the directory changes.
func (w *world) nextChange(d *message.Directory, dead uint64) ring.Change {
	if w.plannedFor != d || w.plannedDead != dead {
		w.plannedFor = d
		w.plannedDead = dead
		w.plannedChange = ring.Next(d, func(id message.NodeID) bool { return dead&(1<<id) != 0 })
	}
	return w.plannedChange
}

// updateCapacity proposes the capacity that the directory gives the company, if it differs.
func (o *owner) updateCapacity() {
	c := o.n.dir.Company(o.g.id)
	if !o.g.w.dynamicMembership() || c == nil {
		return
	}
	want := o.heap.ClampCapacity(c.Capacity) // what the company would make of that capacity
	if want == o.heap.Status().Capacity {
		return
	}

	m := message.New(message.CAPACITY)
	m.Company = o.g.id
	m.Value = c.Capacity
	o.handle(request{m, func(*message.Message) {}}) // the next tick tries again if this fails
}

// members returns the group's Raft configuration.
func (g *group) members() ring.Members {
	m := ring.Members{Voting: map[uint64]message.NodeID{}, Joining: g.learners, Gone: g.gone, Lost: map[uint64]bool{}}
	for _, o := range g.owners {
		if o.voting {
			m.Voting[o.replica] = o.n.id
			m.Lost[o.replica] = o.lost
		}
	}
	return m
}

// replica returns the owner with the given replica ID, or nil.
func (g *group) replica(id uint64) *owner {
	for _, o := range g.owners {
		if o.replica == id {
			return o
		}
	}
	return nil
}

// reconcileMembers moves the configuration of a company that o leads toward the directory's, using ring.NextStep. In Raft each
// configuration change is a log entry. Here it takes effect immediately if there is a quorum.
func (o *owner) reconcileMembers() {
	g, w := o.g, o.g.w
	c := o.n.dir.Company(g.id)
	if c == nil || !c.Changing() { // the directory asks for no change of its owners
		return
	}

	// Wait while it is unclear whether a silent node is dead.
	for _, x := range c.Owners {
		if s := w.nodes[x.Node].silentFor(); s >= suspectAfter && s < deadAfter {
			return
		}
	}

	caughtUp := func(replica uint64) bool {
		x := g.replica(replica)
		return x != nil && x.up() && x.applied >= o.applied
	}
	dead := func(id message.NodeID) bool { return w.nodes[id].silentFor() >= deadAfter }

	// Take steps for as long as o leads. A step that involves the directory or a new leader ends this round.
	for g.leader == o && g.hasQuorum() && o.leading {
		s := ring.NextStep(c, g.members(), o.replica, caughtUp, dead)
		if w.cfg.Tell && s.Kind != ring.Wait && s.Kind != ring.Settled {
			w.say("", "node %s, which leads company %s: step %d of replica %d on node %s", o.n.id, g.id, s.Kind, s.Replica, s.Node)
		}
		switch s.Kind {
		case ring.Join: // as a learner, which does not vote yet
			g.learners[s.Replica] = s.Node
		case ring.Promote:
			delete(g.learners, s.Replica)
			g.replica(s.Replica).voting = true
		case ring.Remove:
			g.remove(s.Replica)
		case ring.Handover: // of the leadership
			g.lead(g.replica(s.Replica))
			return
		case ring.Record, ring.Forget:
			// Tell the directory that the replica now votes (Record), or that it has left without a replacement (Forget).
			m := message.New(message.REPLACE)
			voters := slices.Sorted(maps.Keys(g.members().Voting))
			move := message.Move{Company: g.id, Node: s.Node, Replica: s.Replica, Voters: voters}
			if s.Kind == ring.Forget {
				move.Node = message.NoNode
			} else {
				w.count(statReplicaReplaced)
			}
			m.Data = message.JSON(move)
			o.n.self.do(0, m, backgroundTimeout, func(*message.Message, bool) {})
			return
		default: // there is nothing to do now
			return
		}
	}
}

// remove removes a replica from the group permanently, without notifying it.
func (g *group) remove(replica uint64) {
	delete(g.learners, replica)
	g.gone[replica] = true
	if o := g.replica(replica); o != nil {
		o.voting = false
		o.removed = true
		if !o.lost {
			g.w.count(statOwnerRemoved)
		}
	}

	hasDisk := func(o *owner) bool { return !o.lost }
	if live, all := g.voters(hasDisk); live <= all/2 {
		g.w.fail("SIM12", "", "company %s: only %d of its %d voters still have their disks after replica %d was removed",
			g.id, live, all, replica)
	}
}

// follows reports whether Raft replicates the log to the owner.
func (o *owner) follows() bool {
	_, learns := o.g.learners[o.replica]
	return o.voting || learns
}

// applyAssignments starts the replicas that the directory assigns to this incarnation, and stops those that it no longer lists.
func (n *node) applyAssignments() {
	me := n.dir.Node(n.id)
	if me.Incarnation != n.incarnation { // this view of the directory is about the node's previous disk
		return
	}
	if me.Leaving && n.holder != nil {
		n.holder.releaseAll()
	}

	// Stop the replicas that are no longer listed.
	for _, o := range n.owners {
		c := n.dir.Company(o.g.id)
		// c.Next is the next unused replica ID. A replica with that ID or a higher one is missing only because this view is
		// stale.
		unlisted := c != nil && o.replica < c.Next && c.Owner(o.replica) == nil
		if unlisted && !o.lost {
			n.w.say("", "node %s drops replica %d of company %s", n.id, o.replica, o.g.id)
			o.stop()
			o.lost = true
		}
	}

	// Start the replicas that are to join on this node.
	for i := range n.dir.Companies {
		for _, assigned := range n.dir.Companies[i].Owners {
			joinsHere := assigned.Node == n.id && assigned.Joining
			if !joinsHere || i >= len(n.w.groups) {
				continue
			}
			g := n.w.groups[i]
			if g.ownerOn(n.id) != nil || g.replica(assigned.Replica) != nil { // it has already started
				continue
			}

			o := newOwner(g, n, assigned.Replica)
			o.removed = o.g.gone[o.replica] // the move was abandoned before the replica started
			o.g.owners = append(o.g.owners, o)
			o.start()
			n.w.say("", "node %s joins company %d as replica %d", n.id, i, assigned.Replica)
		}
	}
}

// defunct reports whether an owner is no longer a replica: it lost its disk, it was removed, or neither Raft nor the directory
// lists it. Its node may not know yet.
func (o *owner) defunct() bool {
	if o.lost || o.removed {
		return true
	}
	return !o.follows() && o.g.w.directory().Company(o.g.id).Owner(o.replica) == nil
}

// replicas yields the owners that are not defunct.
func (g *group) replicas(yield func(*owner) bool) {
	for _, o := range g.owners {
		if !o.defunct() && !yield(o) {
			return
		}
	}
}
