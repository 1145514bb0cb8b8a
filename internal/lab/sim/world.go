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
	faults    Faults // the classes that the seed has enabled
	rng       *rand.Rand
	now       int64  // the simulated time
	seq       uint64 // the last stamp
	queue     engine.Queue
	events    int    // executed so far
	hash      uint64 // of the trace
	faultFree bool   // no faults are injected now

	// The cluster and its clients.
	plan         *message.Directory // the initial directory
	nodes        []*node
	groups       []*group // by company; the first is the directory's
	clients      []*client
	admin        *session                            // the operator, who changes membership and replaces disks
	placements   map[placementKey][][]message.Member // caches the results of replicasOf
	shared       []*cell                             // the cells that all clients use
	lastValue    uint64                              // the last result of newValue
	lastNodeKey  uint64                              // the key with which the last joining node identified itself
	lastClientID uint64                              // client IDs are never reused
	lastOrigin   uint64                              // numbers the owners' starts, so that each recognizes its own batches

	upgradeAt int64 // when the first node begins to propose in the latest format

	// What the clients have done, for the result and the checks.
	ops, unknown int // operations started, and those that ended without a reply
	stats        Stats
	late         lateTracker   // for SIM13
	history      []record      // the operations on cells and registers, for the linearizability check
	allocations  []*allocation // the clients' records, including freed allocations
	lostMallocs  []*allocation // mallocs with an unknown outcome
	// lateWrites holds the values of unanswered writes to allocations that were then freed. Such a write may still be applied, to
	// whichever allocation has the address by then.
	lateWrites []uint64

	removingNode bool // one node is removed at a time, so that enough remain

	// The method nextChange, which plans the next membership change, caches its last arguments and its result here.
	plannedFor    *message.Directory
	plannedDead   uint64 // a bit for each dead node
	plannedChange ring.Change

	// The state of the workloads.
	paused    []func()          // a holder's read may pause midway, as a coroutine; play calls these to end such coroutines
	snapshots *snapshotWorkload // nil without the class Snaps
	bank      *bank             // the accounts of the class Bank
	edits     *editWorkload     // the documents that clients edit, in the class Edits
	doc       *sharedDoc        // the document that devices edit, in the class Documents

	failure    *failure // the first failure
	storyLines []storyLine
	buffer     bytes.Buffer // reused to encode and load Raft snapshots
}

// placementKey identifies a register's replica placement in one epoch.
type placementKey struct {
	epoch uint64
	id    message.RegisterID
}

// failure is a violated invariant.
type failure struct {
	check, about, text string // the invariant's label, the story subject, and the description
}

// storyLine is one line of the story.
type storyLine struct {
	at    int64
	about string // its subject; "" is relevant to everything
	text  string
}

func newWorld(c Config) *world {
	w := &world{
		cfg:        c,
		rng:        rand.New(rand.NewPCG(c.Seed, c.Salt)),
		faultFree:  true,
		hash:       fnvOffset,
		placements: map[placementKey][][]message.Member{},
	}
	w.doc = &sharedDoc{w: w, edits: map[string]*appliedEdit{}, sigs: map[string]bool{}}
	w.chooseFormat()
	w.chooseScenario()
	return w
}

// chooseScenario derives the fault classes, cluster size and clients from the seed. Its generator does not depend on the salt.
func (w *world) chooseScenario() {
	rng := rand.New(rand.NewPCG(w.cfg.Seed, 0xca57))
	w.faults = Faults(rng.Uint32()) // each class is on in half of all seeds
	// Documents is expensive, so it also needs the top bit, which is no class. That halves its share of the seeds.
	if w.faults>>31 == 0 {
		w.faults &^= Documents
	}
	w.faults &= allFaults
	w.faults |= w.cfg.with // the classes that a test forces on
	w.faults &^= w.cfg.Without
	w.late = newLateTracker(w.faults)

	nodes := 3 + rng.IntN(3)
	companies := 2 + rng.IntN(2)
	if w.faults&Wide != 0 {
		companies++ // an extra company, because the shared allocations fill one
	}
	settings := message.Settings{
		Nodes:            nodes,
		Replicas:         []int{2, 3, 3, 3, 5}[rng.IntN(5)],
		Companies:        companies,
		RegisterReplicas: []int{2, 3, 3, 3, 4, 5}[rng.IntN(6)],
		Memory:           uint64(24+rng.IntN(24)) * message.PageSize,
	}
	w.cfg.Clients = cmp.Or(w.cfg.Clients, 2+rng.IntN(4))
	w.cfg.Ops = cmp.Or(w.cfg.Ops, max(1, 150/w.cfg.Clients))
	if w.faults&(Bank|Edits|Documents) != 0 {
		settings.Memory *= 6 // these classes store keys, whose values reserve space in each company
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
	w.openEdits() // only chooses the keys of the documents
}

// has reports whether a fault class is active now.
func (w *world) has(f Faults) bool { return !w.faultFree && w.faults&f != 0 }

// oneIn returns true with probability 1/n.
func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

// after schedules do to run after a delay.
func (w *world) after(delay int64, do func()) { w.queue.Push(w.now+delay, do) }

// stamp returns a unique, increasing logical time, which orders calls and returns.
func (w *world) stamp() int64 {
	w.seq++
	return int64(w.seq)
}

// transmit is the network. It may drop, delay or duplicate a message, and reports whether it duplicated it.
func (w *world) transmit(do func()) (duplicated bool) {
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

// delay chooses the latency of a message.
func (w *world) delay() int64 {
	if w.has(Tail) && w.oneIn(12) {
		return 1 + w.rng.Int64N(400)
	}
	return 1 + w.rng.Int64N(8)
}

// run executes events until done returns true. It returns false after a failure, or if it runs out of time or events.
func (w *world) run(done func() bool) bool {
	deadline := w.now + finishTimeout
	for !done() {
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

// The constants of the FNV-1a hash.
const (
	fnvOffset = 0xcbf29ce484222325
	fnvPrime  = 0x100000001b3
)

// The kinds of events in the trace. Changing a value changes every trace hash.
const (
	traceElection = iota + 1
	traceAppend
	traceAttempt
	traceReply
	traceRegisterRequest
	traceRegisterResult
	traceCrash
	traceLease
)

// trace mixes an event's kind and values into the trace hash.
func (w *world) trace(n ...uint64) {
	h := w.hash
	for _, x := range n {
		h = (h ^ x) * fnvPrime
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
	id[0] = byte(w.lastClientID >> 8)
	id[1] = byte(w.lastClientID)
	id[15] = 1 // so that no ID is zero
	return id
}

// newValue returns a value that has not been written before.
func (w *world) newValue() uint64 {
	w.lastValue++
	return w.lastValue
}

// succeeded reports whether a request was answered with Done. a is nil if there was no reply.
func succeeded(a *message.Message) bool { return a != nil && a.Status == message.Done }

// within reports whether an address is in the size bytes from start.
func within(a, start message.Addr, size uint64) bool {
	return start <= a && a < start+message.Addr(size)
}

// overlap reports whether two address ranges have a byte in common.
func overlap(a message.Addr, aSize uint64, b message.Addr, bSize uint64) bool {
	return a < b+message.Addr(bSize) && b < a+message.Addr(aSize)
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
