package registers

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"

	"dmalloc/message"
)

// simulation is a deterministic, single-threaded simulation of replicas, clients, a directory and a mover, which performs
// membership changes. It has one timer heap and one random number generator, so a run depends only on its seed.
//
//	client ── request ─▶ [delay, loss, duplication] ─▶ replica ─▶ disk ─▶ reply ─▶ [the same] ─▶ client
//	                                                     ▲
//	directory ─▶ mover ── configuration, list, copy ─────┘
type simulation struct {
	seed    uint64
	planted variants
	swarm   swarm
	rng     *rand.Rand
	now     int64
	seq     uint64
	queue   timerHeap
	nodes   []*node
	config  message.Registers // of the directory
	clients []*client
	mover   *mover
	history []event
	values  uint64 // last value written
	healed  bool   // all faults are healed, and no more are injected
	hash    uint64 // of all delivered messages
	logging bool
	log     []string
}

// swarm selects the faults and features of one run. Each seed enables a random subset (swarm testing), so that one fault does not
// always mask another.
type swarm struct {
	replicas, clients, registers, ops                      int
	drop, duplicate, tail, crash, power, pause, lose, move bool
	pipeline, writeAll, hedge, large, slowDisk, restart    bool
}

func (w *simulation) chooseSwarm() {
	coin := func() bool { return w.rng.IntN(2) == 0 }
	w.swarm = swarm{
		replicas: []int{2, 3, 3, 3, 4, 5, 5}[w.rng.IntN(7)], clients: 2 + w.rng.IntN(3), registers: 1 + w.rng.IntN(2), ops: 6 + w.rng.IntN(8),
		drop: coin(), duplicate: coin(), tail: coin(), crash: coin(), power: coin(), pause: coin(), lose: coin(), move: coin(),
		pipeline: coin(), writeAll: w.rng.IntN(6) == 0, hedge: coin(), large: coin(), slowDisk: coin(), restart: coin(),
	}
}

// timer is a scheduled action.
type timer struct {
	at  int64
	seq uint64
	do  func()
}

type timerHeap []timer

func (q timerHeap) Len() int { return len(q) }
func (q timerHeap) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q timerHeap) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *timerHeap) Push(x any)   { *q = append(*q, x.(timer)) }
func (q *timerHeap) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

// after schedules do to run after a delay. Timers with the same time run in the order of their creation.
func (w *simulation) after(after int64, do func()) {
	w.seq++
	heap.Push(&w.queue, timer{w.now + after, w.seq, do})
}

func (w *simulation) logf(format string, args ...any) {
	if w.logging {
		w.log = append(w.log, fmt.Sprintf("%6d ", w.now)+fmt.Sprintf(format, args...))
	}
}

func (w *simulation) mix(n ...uint64) {
	for _, x := range n {
		w.hash = (w.hash ^ x) * 0x100000001b3
		w.hash ^= w.hash >> 29
	}
}

// transmit simulates the network: it runs do after a delay, and may drop or duplicate it.
func (w *simulation) transmit(do func()) {
	if w.swarm.drop && !w.healed && w.rng.IntN(12) == 0 {
		return
	}
	w.after(w.delay(), do)
	if w.swarm.duplicate && w.rng.IntN(8) == 0 {
		w.after(w.delay(), do)
	}
}

func (w *simulation) delay() int64 {
	if w.swarm.tail && w.rng.IntN(10) == 0 {
		return 1 + w.rng.Int64N(400)
	}
	return 1 + w.rng.Int64N(20)
}

// node is a replica that can crash or be paused.
type node struct {
	w       *simulation
	mem     *Memory
	down    bool
	frozen  bool
	held    []func() // actions that arrived while it was frozen
	boot    int
	syncing bool
}

func (w *simulation) join(id int) *node {
	n := &node{w: w, mem: NewMemory(message.Member{Node: message.NodeID(id)}, message.Registers{})}
	n.mem.planted = w.planted
	w.nodes = append(w.nodes, n)
	return n
}

// sendTo runs do at a node after a network delay, unless the node is down by then.
func (w *simulation) sendTo(id message.NodeID, do func(n *node)) {
	n := w.nodes[id]
	w.transmit(func() {
		switch {
		case n.down:
		case n.frozen:
			n.held = append(n.held, func() { do(n) })
		default:
			do(n)
		}
	})
}

func (n *node) handle(q Request) {
	w := n.w
	w.mix(uint64(w.now), uint64(q.Kind), uint64(q.To.Node), q.ID.Seq, q.ID.Phase, q.Tag.TS)
	w.logf("node %s gets of %s: %s", n.mem.Self, q.ID, q)
	n.answer(n.mem.Step(q))
	if n.mem.Dirty() && !n.syncing {
		n.syncing = true
		boot, long := n.boot, int64(10)
		if w.swarm.slowDisk {
			long = 150
		}
		w.after(1+w.rng.Int64N(long), func() { n.sync(boot) })
	}
}

func (n *node) sync(boot int) {
	if n.boot != boot {
		return
	}
	if n.frozen {
		n.held = append(n.held, func() { n.sync(boot) })
		return
	}
	n.syncing = false
	n.answer(n.mem.Sync())
}

func (n *node) answer(replies []Reply) {
	for _, r := range replies {
		n.w.transmit(func() {
			n.w.mix(uint64(n.w.now), uint64(r.From.Node), r.ID.Seq, r.ID.Phase, r.Tag.TS, r.Epoch)
			for _, c := range n.w.clients {
				c.receive(r)
			}
			n.w.mover.receive(r)
		})
	}
}

// stop crashes the node, which loses its unsynced puts. If lost is true, it also loses its disk.
func (n *node) stop(lost bool) {
	n.mem.Crash()
	n.boot++
	n.down, n.frozen, n.syncing, n.held = true, false, false, nil
	if lost {
		n.w.logf("node %s loses its disk", n.mem.Self)
		n.mem.Lose()
		n.recover()
	} else {
		n.w.logf("node %s crashes", n.mem.Self)
	}
}

// recover implements the variant recoverAndServe: the node copies the registers from a quorum of the others.
func (n *node) recover() {
	if !n.mem.planted.has(recoverAndServe) {
		return
	}
	others := slices.DeleteFunc(slices.Clone(n.w.config.Members), func(m message.Member) bool { return m == n.mem.Self })
	n.w.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, m := range others[:min(len(others), Quorum(len(n.w.config.Members)))] {
		from := n.w.nodes[m.Node].mem
		rows, _ := from.List(message.RegisterID{}, 100)
		for _, row := range rows {
			n.mem.keep(row.Register, from.Cell(row.Register))
		}
	}
}

func (n *node) thaw() {
	n.frozen = false
	held := n.held
	n.held = nil
	for _, do := range held {
		do()
	}
}

// hasDisk reports whether a member still has its disk.
func (w *simulation) hasDisk(m message.Member) bool { return w.nodes[m.Node].mem.Self == m }

func (w *simulation) survivors(group []message.Member) (n int) {
	for _, m := range group {
		if w.hasDisk(m) {
			n++
		}
	}
	return n
}

// fault injects a random fault, and schedules its repair.
func (w *simulation) fault() {
	if w.healed {
		return
	}
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	long := 20 + w.rng.Int64N(300)
	switch k := w.rng.IntN(8); {
	case k < 2 && w.swarm.crash && !n.down:
		n.stop(false)
		w.after(long, func() { n.down = false })
	case k == 2 && w.swarm.power:
		w.logf("the power fails")
		for _, n := range w.nodes {
			n.stop(false)
			w.after(long, func() { n.down = false })
		}
	case k < 5 && w.swarm.pause && !n.down && !n.frozen:
		w.logf("node %s freezes", n.mem.Self)
		n.frozen = true
		w.after(long, func() { n.thaw() })
	case k < 7 && w.swarm.lose && w.mayLose(n.mem.Self):
		n.stop(true)
		w.after(1+w.rng.Int64N(40), func() { n.down = false })
	case k == 7 && w.swarm.restart:
		w.clients[w.rng.IntN(len(w.clients))].restart()
	}
	w.after(10+w.rng.Int64N(200), w.fault)
}

// mayLose reports whether the protocol tolerates the loss of m's disk. Enough old replicas must remain to intersect every quorum,
// and a quorum of the new ones.
func (w *simulation) mayLose(m message.Member) bool {
	left := func(group []message.Member) int {
		if n := w.survivors(group); slices.Contains(group, m) {
			return n - 1
		} else {
			return n
		}
	}
	if !slices.Contains(w.config.Members, m) && !slices.Contains(w.config.Next, m) {
		return false
	}
	return left(w.config.Members) >= IntersectionSize(len(w.config.Members)) && (w.config.Next == nil || left(w.config.Next) >= Quorum(len(w.config.Next)))
}
