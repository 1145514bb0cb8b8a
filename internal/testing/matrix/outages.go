package matrix

import (
	"slices"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/message"
)

// This file has the operations that inject a fault and then heal it. Four helpers of other files recur:
//
//   - r.truth.begin(fault{kind, from, to}, set) records a fault in the timeline, and calls set(true) to inject it. Its result
//     calls set(false), and records the end. For a fault of one node, from and to are both that node.
//   - r.truth.sample().last() is the true state of the cluster now.
//   - r.view(id) is the set of faults that a node injects into itself. Changes take effect at r.inject, which r.pass also calls.
//   - r.burst, in a sequence, starts a burst of requests, so that the next action meets many of them in flight.

// lasts draws the length of a fault. Some are shorter than an election timeout, and some longer than a request's.
func (r *run) lasts() time.Duration {
	if r.hurried { // set by storm
		return r.between(100*time.Millisecond, election)
	}
	return r.between(100*time.Millisecond, 2500*time.Millisecond)
}

// storm injects short faults in quick succession, each before the cluster has recovered from the last one.
func storm(r *run) {
	r.hurried = true
	defer func() { r.hurried = false }()
	for range 6 {
		r.burst()
		inject := oneOf(r.dice, kill, powerFailureOfOne, stall, stallDisk, stallDisk, partition, oneWayCut)
		inject(r)
		r.pass(r.between(0, election/2))
	}
}

func powerFailureOfOne(r *run) { r.powerFailure(r.victims()[:1]) }

// stallDisk blocks the syncs of a node's Raft logs, and sometimes also partitions it from the other nodes. Unlike a leader that
// is only cut off, such a leader cannot even step down, and clients still reach it.
func stallDisk(r *run) {
	id := r.victims()[0]
	resumed := make(chan struct{})
	r.fault("the disk of node %s stalls", id)
	// For the views, such a node is like one with half-open connections (silenced): it may or may not answer.
	endFault := r.truth.begin(fault{silenced, id, id}, func(bool) {})
	defer endFault()
	r.world.stalledDisks.Store(id, resumed) // the node's syncs now wait for resumed; see world.awaitDisk
	defer close(resumed)
	if r.dice.IntN(2) == 0 {
		others := slices.DeleteFunc(r.running(), func(other message.NodeID) bool { return other == id })
		heal := r.separate([]message.NodeID{id}, others)
		defer heal()
	}

	for range 2 {
		r.pass(r.between(election/4, 2*election)) // followers wait for a while for a leader that is syncing
		r.burst()
	}
}

// endure waits while a fault is in effect. The wait is either short, or so long that every view must show the fault, and endure
// then checks all views. A severe fault, which leaves some company without a majority, is long in three of four cases. Any other
// is long in one of four.
func (r *run) endure() {
	defer r.burst()
	now := r.truth.sample().last()
	lacksMajority := func(c message.Company) bool { return now.spare(c.ID) < 0 } // spare: the failures that it still tolerates
	severe := len(r.Nodes) > 0 && slices.ContainsFunc(now.directory.Companies, lacksMajority)
	unusual := r.dice.IntN(4) == 0
	short := severe == unusual // a severe fault is usually long, and any other is usually short
	if short || r.hurried {
		r.pass(r.lasts())
		return
	}

	r.pass(election + detection) // detection is how long a view may lag behind the truth
	wait := r.lookAt(views()...)
	wait()
}

// victims returns the running nodes in random order. Half of the time, the leader of some company comes first.
func (r *run) victims() []message.NodeID {
	ids := r.running()
	now := r.truth.sample().last()
	company := shuffled(r.dice, now.directory.Companies)[0]
	leader := now.leader(company.ID).Leader
	if leader != nil && r.dice.IntN(2) == 0 {
		i := slices.Index(ids, *leader)
		ids[0], ids[i] = ids[i], ids[0]
	}
	return ids
}

// kill kills up to a majority of the nodes, together or one after another.
func kill(r *run) {
	var dead []message.NodeID
	for left := 1 + r.dice.IntN(len(r.Nodes)/2+1); left > 0; {
		ids := r.victims()[:1+r.dice.IntN(left)]
		r.fault("kill nodes %v", ids)
		r.Kill(ids...)
		dead = append(dead, ids...)
		left -= len(ids)
		if left > 0 {
			r.pass(r.between(0, election))
		}
	}
	r.restartLater(dead)
}

// crashBeforeReplying kills nodes that have just executed requests without answering them. Their clients, and the nodes that relay
// for them, cannot know the outcome.
func crashBeforeReplying(r *run) {
	const silence = 20 * time.Millisecond // too short for a client to suspect the node
	for range 3 {
		id := r.dataLeader()
		r.fault("node %s loses all replies for %v, and is killed", id, silence)
		r.view(id).DropReplies = 1
		r.inject()
		endHurry := r.load.HurryAll()       // makes the workloads' callers impatient
		r.load.Burst(r.world.rate, silence) // about a second's worth of requests, within the silence
		time.Sleep(silence)
		endHurry()
		r.Kill(id)

		r.calm()
		time.Sleep(election / 2)
		r.restart(id)
		r.awaitHealth()
	}
}

// dataLeader returns the leader of a random company other than the directory's, or any running node if that company has none.
func (r *run) dataLeader() message.NodeID {
	now := r.truth.sample().last()
	company := oneOf(r.dice, now.directory.Companies[1:]...)
	if leader := now.leader(company.ID).Leader; leader != nil {
		return *leader
	}
	return r.running()[0]
}

// powerFailure cuts the power of some nodes, checks that the first has lost no entry that it had applied, and restarts them.
func (r *run) powerFailure(ids []message.NodeID) {
	r.fault("power failure of nodes %v", ids)
	before := r.truth.sample().last()
	r.PowerOff(r.dice, ids...)
	r.checkDisk(ids[0], before)
	r.restartLater(ids)
}

// restartLater lets the outage last for a while, and then restarts the nodes. Some may return first, and those need not have the
// newest data.
func (r *run) restartLater(ids []message.NodeID) {
	r.endure()
	ids = shuffled(r.dice, ids)
	first := r.dice.IntN(len(ids))
	if first > 0 {
		r.restart(ids[:first]...)
		r.pass(r.between(0, election))
	}
	r.restart(ids[first:]...)
}

// stall holds all traffic of a node for a while, as if its process were stopped.
func stall(r *run) {
	id := r.victims()[0]
	r.fault("stall node %s", id)
	endStall := r.beginStall(id)
	defer endStall()
	r.endure()
}

// stallFor stalls a node for a while, and returns at once.
func (r *run) stallFor(id message.NodeID, d time.Duration) {
	r.fault("stall node %s for %v", id, d)
	time.AfterFunc(d, r.beginStall(id))
}

func (r *run) beginStall(id message.NodeID) (end func()) {
	return r.truth.begin(fault{stalled, id, id}, r.Host(id).Stall)
}

// partition separates up to half of the nodes from the others. Clients reach both sides, and sometimes one node does too.
func partition(r *run) {
	ids := r.victims()
	few := 1 + r.dice.IntN(max(1, len(ids)/2))
	if len(ids) > 2 && r.dice.IntN(3) == 0 { // leave one node on neither side
		ids = ids[:len(ids)-1]
	}
	heal := r.separate(ids[:few], ids[few:])
	defer heal()
	r.endure()
}

// separate blocks the network between two groups of nodes.
func (r *run) separate(some, others []message.NodeID) (heal func()) {
	r.fault("partition %v from %v", some, others)
	set := func(on bool) {
		r.truth.record(func(m *moment) {
			for _, a := range some {
				for _, b := range others {
					r.Network.Block(r.Host(a), r.Host(b), on)
					r.Network.Block(r.Host(b), r.Host(a), on)
					m.faults[fault{severed, a, b}] = on
					m.faults[fault{severed, b, a}] = on
				}
			}
		})
	}
	set(true)
	return func() { set(false) }
}

// oneWayCut drops the messages that a node sends to some others, or that it receives from them.
func oneWayCut(r *run) {
	ids := r.victims()
	outgoing := r.dice.IntN(2) == 0
	others := ids[1:min(len(ids), 2+r.dice.IntN(len(ids)))]
	r.fault("cut one way between node %s and %v; outgoing: %t", ids[0], others, outgoing)
	for _, other := range others {
		f := fault{severed, other, ids[0]}
		if outgoing {
			f.from, f.to = f.to, f.from
		}
		// Cut the link from f.from to f.to.
		end := r.truth.begin(f, func(on bool) {
			r.view(f.from).Links[f.to] = faults.Link{Cut: on}
			r.inject()
		})
		defer end()
	}
	r.endure()
}

// halfOpen silences the connections of a node, or those of the clients. New connections work.
func halfOpen(r *run) {
	id := r.victims()[0]
	host := r.Host(id)
	whose := "node " + id.String()
	if r.dice.IntN(3) == 0 {
		id = message.NoNode
		host = r.Clients
		whose = "the clients"
	}

	r.fault("the connections of %s are half-open", whose)
	end := r.truth.begin(fault{silenced, id, id}, func(bool) {}) // only records the fault, which the next lines inject
	defer end()
	host.DropConnections()
	r.pass(2 * r.lasts())
	host.Boot() // resets the half-open connections
}
