package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/sim/engine"
	"dmalloc/message"
)

// Times are in simulated milliseconds.
const (
	faultsStartAt = 120     // the shared allocations are made before this
	faultsEndAt   = 2600    // all faults are healed at this time
	finishTimeout = 60_000  // for each phase to finish
	maxEvents     = 400_000 // per history
)

// world is a whole cluster and its clients, run as a discrete-event simulation on one goroutine with one event queue and one random
// generator. Changing the order of random draws or of scheduled events changes every seed's history.
type world struct {
	cfg       Config
	faults    Faults
	rng       *rand.Rand
	now       int64
	seq       uint64
	queue     engine.Queue
	events    int
	hash      uint64
	faultFree bool // no faults are injected now

	plan         *message.Directory // the initial directory
	nodes        []*node
	groups       []*group // by company; the first is the directory's
	clients      []*client
	admin        *session // the operator, who changes membership and replaces disks
	placements   map[placementKey][][]message.Member
	shared       []*cell // the cells that all clients use
	lastValue    uint64  // each value is written only once
	lastNodeKey  uint64  // of a joining node
	lastClientID uint64  // client IDs are never reused
	lastOrigin   uint64  // see owner.origin

	upgradeAt int64 // when the first node begins to propose in the latest format

	ops, unknown int
	stats        Stats
	late         lateTracker
	history      []record
	allocations  []*allocation // the clients' records, including freed allocations
	lostMallocs  []*allocation // mallocs with an unknown outcome
	// lateWrites holds the values of unanswered writes to allocations that were then freed. Such a write may still be applied, to
	// whichever allocation has the address by then.
	lateWrites   []uint64
	removingNode bool               // one node is removed at a time, so that enough remain
	nextOf       *message.Directory // the cache of nextChange
	nextDead     uint64
	nextIs       ring.Change
	paused       []func()          // stop functions of the coroutines of paused reads
	snapshots    *snapshotWorkload // nil without the class Snaps
	bank         *bank
	edits        *editWorkload
	doc          *sharedDoc
	failure      *failure // the first failure
	storyLines   []storyLine
	buffer       bytes.Buffer // reused to encode and load Raft snapshots
}

// placementKey identifies a register's replica placement in one epoch.
type placementKey struct {
	epoch uint64
	id    message.RegisterID
}

// failure is a violated invariant.
type failure struct {
	check, about, text string
}

// storyLine is one line of the story.
type storyLine struct {
	at    int64
	about string // its subject; "" is relevant to everything
	text  string
}

func newWorld(c Config) *world {
	w := &world{cfg: c, rng: rand.New(rand.NewPCG(c.Seed, c.Salt)), faultFree: true, hash: 0xcbf29ce484222325,
		placements: map[placementKey][][]message.Member{}}
	w.doc = &sharedDoc{w: w, edits: map[string]*appliedEdit{}, sigs: map[string]bool{}}
	w.chooseFormat()
	w.chooseScenario()
	return w
}

// chooseScenario derives the fault classes, cluster size and clients from the seed. Its generator does not depend on the salt.
func (w *world) chooseScenario() {
	d := rand.New(rand.NewPCG(w.cfg.Seed, 0xca57))
	w.faults = Faults(d.Uint32())
	if w.faults>>31 == 0 { // enabled less often, because it is expensive
		w.faults &^= Documents
	}
	w.faults = (w.faults&allFaults | w.cfg.with) &^ w.cfg.Without
	w.late = newLateTracker(w.faults)
	nodes, companies := 3+d.IntN(3), 2+d.IntN(2)
	if w.faults&Wide != 0 {
		companies++ // the shared allocations fill one
	}
	settings := message.Settings{Nodes: nodes, Replicas: []int{2, 3, 3, 3, 5}[d.IntN(5)], Companies: companies,
		RegisterReplicas: []int{2, 3, 3, 3, 4, 5}[d.IntN(6)], Memory: uint64(24+d.IntN(24)) * message.PageSize}
	w.cfg.Clients = cmp.Or(w.cfg.Clients, 2+d.IntN(4))
	w.cfg.Ops = cmp.Or(w.cfg.Ops, max(1, 150/w.cfg.Clients))
	if w.faults&(Bank|Edits|Documents) != 0 {
		settings.Memory *= 6 // key values reserve space in each company
	}
	w.plan = ring.Plan(settings, nil)
	w.createCluster()
	w.say("", "%d nodes, %d companies of %d owners, registers on %d; faults: %s", nodes, companies, len(w.plan.Companies[1].Owners),
		settings.RegisterReplicas, w.faults)
}

// createCluster creates and starts the initial nodes and companies.
func (w *world) createCluster() {
	for i := range w.plan.Nodes {
		w.nodes = append(w.nodes, newNode(w, message.NodeID(i)))
	}
	for i := range w.plan.Companies {
		w.groups = append(w.groups, newGroup(w, &w.plan.Companies[i]))
	}
	for _, n := range w.nodes {
		n.start()
	}
	w.admin = w.newSession("the admin")
	w.openEdits()
}

// has reports whether a fault class is active now.
func (w *world) has(f Faults) bool { return !w.faultFree && w.faults&f != 0 }

// oneIn returns true with probability 1/n.
func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

// after schedules do to run after a delay.
func (w *world) after(after int64, do func()) { w.queue.Push(w.now+after, do) }

// stamp returns a unique, increasing logical time, which orders calls and returns.
func (w *world) stamp() int64 {
	w.seq++
	return int64(w.seq)
}

// transmit is the network. It may drop, delay or duplicate a message, and reports whether it duplicated it.
func (w *world) transmit(do func()) (twice bool) {
	if w.has(Loss) && w.oneIn(16) {
		return false
	}
	w.after(w.delay(), do)
	if w.has(Twice) && w.oneIn(10) {
		w.after(w.delay(), do)
		return true
	}
	return false
}

func (w *world) delay() int64 {
	if w.has(Tail) && w.oneIn(12) {
		return 1 + w.rng.Int64N(400)
	}
	return 1 + w.rng.Int64N(8)
}

// run executes events until over returns true. It returns false after a failure, or if it runs out of time or events.
func (w *world) run(over func() bool) bool {
	deadline := w.now + finishTimeout
	for !over() {
		if len(w.queue) == 0 || w.now > deadline || w.events > maxEvents {
			return false
		}
		at, do := w.queue.Pop()
		w.now = at
		w.events++
		do()
		if w.failure != nil {
			return false
		}
	}
	return true
}

// runUntil executes events up to time t.
func (w *world) runUntil(t int64) bool {
	reached := false
	w.after(t-w.now, func() { reached = true })
	return w.run(func() bool { return reached })
}

// trace mixes values into the trace hash.
func (w *world) trace(n ...uint64) {
	h := w.hash
	for _, x := range n {
		h = (h ^ x) * 0x100000001b3
		h ^= h >> 29
	}
	w.hash = h
}

// say appends a line to the story. Callers on the hot path check Config.Tell first.
func (w *world) say(about, format string, args ...any) {
	if w.cfg.Tell {
		w.storyLines = append(w.storyLines, storyLine{w.now, about, fmt.Sprintf(format, args...)})
	}
}

// fail records the first violated invariant.
func (w *world) fail(check, about, format string, args ...any) {
	if w.failure == nil {
		w.failure = &failure{check, about, fmt.Sprintf(format, args...)}
	}
}

// directory returns the directory with all committed entries applied, regardless of which owners have applied them.
func (w *world) directory() *message.Directory { return w.groups[0].truth.Current() }

// replicasOf returns a register's replica groups: the current one and, during a membership change, the next.
func (w *world) replicasOf(c message.Registers, id message.RegisterID) [][]message.Member {
	key := placementKey{c.Epoch, id}
	g, ok := w.placements[key]
	if !ok {
		g = ring.Groups(c, ring.Shard(id))
		w.placements[key] = g
	}
	return g
}

// newClientID returns an unused client ID.
func (w *world) newClientID() (id message.ClientID) {
	w.lastClientID++
	id[0], id[1], id[15] = byte(w.lastClientID>>8), byte(w.lastClientID), 1
	return id
}

func (w *world) newValue() uint64 {
	w.lastValue++
	return w.lastValue
}

// extract removes the elements that match from a list, and returns them in order.
func extract[T any](list *[]T, match func(T) bool) (removed []T) {
	kept := (*list)[:0]
	for _, x := range *list {
		if match(x) {
			removed = append(removed, x)
		} else {
			kept = append(kept, x)
		}
	}
	*list = kept
	return removed
}
