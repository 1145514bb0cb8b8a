package owner

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	sm "github.com/lni/dragonboat/v4/statemachine"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/server/company/owner/rafttrace"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Machine is the state machine that an owner replicates: a heap company, or the directory.
//
// ApplyTo runs exclusively. Read and Status may run concurrently with each other. A Snapshot is written while further entries are
// applied. Load is slow, so it runs concurrently with Read and Status and leaves the state unchanged. The install function that
// it returns replaces the state, runs exclusively and must be quick.
type Machine interface {
	ApplyTo(a *company.Applied, index uint64, b *message.Batch) // reuses the memory of a; retains neither a nor b
	Read(m *message.Message) *message.Message
	Snapshot() io.WriterTo
	Load(r io.Reader) (install func(), err error)
	Index() uint64 // of the last applied entry
	Bytes() uint64 // the approximate size of a snapshot
	// Scrub checks a part of the state for damage, as Replica.Scrub describes. It may run concurrently with Read.
	Scrub(at *company.ScrubPosition, bytes int) (done bool)
	// RetryWindows returns for how many milliseconds the state has retained replies and idempotency keys.
	RetryWindows() (replies, keys uint64)
}

// Heap is the Machine of a heap company.
type Heap struct {
	*company.Company
	cfg company.Config

	// renewed says that a restore or a recovery has just given all keys new versions. noteDeadline clears it.
	renewed bool
}

func NewHeap(cfg company.Config) *Heap { return &Heap{Company: company.New(cfg), cfg: cfg} }

// InitialState returns a snapshot from which a new log can start.
func (h *Heap) InitialState() io.WriterTo { return h.Company.Snapshot().ForNewLog() }

func (h *Heap) Snapshot() io.WriterTo { return h.Company.Snapshot() }

func (h *Heap) Load(r io.Reader) (install func(), err error) {
	c, err := company.Load(r, h.cfg)
	return func() { h.Company = c }, err
}

func (h *Heap) Index() uint64 { return h.Company.Status().Index }

// Bytes counts the pages, the keys, and 40 bytes for each allocation.
func (h *Heap) Bytes() uint64 {
	s := h.Company.Status()
	return s.Resident + h.KeyTree().Bytes() + 40*s.Count
}

// releaseSnapshot frees the resources of a Machine's snapshot after its last use. The directory's snapshots have none.
func releaseSnapshot(snapshot any) {
	if s, ok := snapshot.(interface{ End() }); ok {
		s.End()
	}
}

// Directory is the Machine of company 0.
type Directory struct{ *directory.State }

func NewDirectory(d *message.Directory) *Directory { return &Directory{directory.New(d)} }

func (d *Directory) Snapshot() io.WriterTo { return d.State.Snapshot() }

func (d *Directory) Load(r io.Reader) (install func(), err error) {
	s, err := directory.Load(r)
	if err == nil {
		err = knownFormat(s.Current().Format())
	}
	return func() { d.State = s }, err
}

func (d *Directory) ApplyTo(a *company.Applied, index uint64, b *message.Batch) {
	*a = d.Apply(index, b)
}

// Observer is notified of the changes to the companies on this node. Its methods run in the goroutine that applies entries, so
// they must not block. They must not retain their arguments.
type Observer interface {
	Applied(id message.CompanyID, a *company.Applied)
	Restored(id message.CompanyID) // the whole state was replaced
}

// machine adapts a Machine to Dragonboat's state machine interface. Dragonboat calls Update with committed entries,
// PrepareSnapshot and then SaveSnapshot to take a snapshot, and RecoverFromSnapshot to load one.
//
// Three fields are central: Update applies an entry to state, advances applied, and hands the results to the proposal worker in
// waiting. Most other fields belong to features that follow the applied entries. Each of those has a file of its own, and this
// file only notifies it. The receiver is called c, for company.
type machine struct {
	id     message.CompanyID
	origin uint64 // the Origin of the batches that this process proposes; it must reply only to those
	// The company's generation. The state sees only global indexes (see globalIndex), never Raft's own.
	generation      uint64
	observer        Observer
	beforeCompact   func(message.CompanyID) error // Config.BeforeCompact; may be nil
	gate            SnapshotGate                  // Config.SnapshotGate; may be nil
	awaitDisk       func()                        // the test hook Config.AwaitDisk; may be nil
	enqueueSnapshot func()                        // passes a snapshot request to the Host; must not block
	halt            func(error)                   // ends the node; may be nil
	onWithdrawal    func()                        // is called once, when withdrawal is set; may be nil
	tracer          *rafttrace.Tracer             // may be nil
	meter           *catchup.Meter                // may be nil
	backlog         catchup.Backlog               // as a follower: the entries that it has received but not applied
	lagging         lagging                       // as a leader: the followers that are far behind

	mu         sync.RWMutex // guards state; held exclusively to apply an entry or install a snapshot
	state      Machine      // reached through view and alter (withdraw.go); nil once Replica.Suspend has discarded it
	stateBytes uint64       // state.Bytes() after the last change, for code that must also work while the state is damaged
	retired    bool         // retire has handed the state to a new generation, so no more entries of this group are applied
	// snapshotted is the Raft index of the newest snapshot that was taken or loaded. It exceeds applied if the snapshot ends with
	// entries that the state never sees, such as membership changes.
	snapshotted uint64

	closed     chan struct{}              // closed when Dragonboat no longer uses the machine
	withdrawal atomic.Pointer[Withdrawal] // nil unless the state is damaged (withdraw.go)
	// replayTo is the Raft index that a withdrawn predecessor in this process had applied, or 0. Until this machine has reached it,
	// the state is hidden and the observer hears nothing, so that nobody sees the company go back in time (OWNER24).
	replayTo uint64

	// applied is the Raft index of the last applied entry. Update and RecoverFromSnapshot write it, and anyone may read it.
	applied atomic.Uint64

	// The requests for snapshots (compact.go).
	snapshotPending atomic.Bool  // a snapshot was requested and has not finished
	lastSnapshotEnd atomic.Int64 // when the last requested snapshot finished, in Unix nanoseconds

	// Statistics that Update keeps for other files.
	changes       atomic.Uint64 // messages applied since the process started
	applying      atomic.Int64  // nanoseconds spent in Update
	configVersion atomic.Uint64 // counts gaps in the applied indexes, each of which may be a membership change
	recent        recentSizes   // the sizes of the latest entries; under mu
	log           retention     // compares the log's size with the state's, to decide when to take a snapshot; under mu
	progress      progress      // when recent entries were applied; under mu

	// More about snapshots.
	snapshotGap   time.Duration   // equals the constant snapshotGap, unless a test overrides it
	reloadEntries int             // 0 except in tests, where reload runs once in this many entries on average
	idleTimer     *time.Timer     // calls compactIfIdle; may be nil
	saving        activeSnapshots // the snapshots that are being written; under mu

	// The expiry of keys (expiry.go). noteDeadline updates deadline from the state.
	deadline atomic.Uint64 // the earliest expiry time of any key, in Unix milliseconds, or 0; written under mu
	expiry   expiry        // the reads that wait for the removal of overdue keys

	applyWaiters applyWaiters // the leader's queries that wait for an entry to be applied
	checksums    checksums    // for VERIFY
	space        spaceCache   // the last result of Replica.Space

	// Buffers that Update reuses for each entry. They need no lock, because Update never runs concurrently with itself.
	batches message.BatchReader // decodes the entry
	output  company.Applied     // receives what applying it has produced

	waitMu  sync.Mutex
	waiting map[uint64]chan []company.Result // the proposal workers that wait for results, by batch number; under waitMu
}

// await returns a channel that receives the results of this process's batch with the given number.
func (c *machine) await(number uint64) chan []company.Result {
	ch := make(chan []company.Result, 1)
	c.waitMu.Lock()
	c.waiting[number] = ch
	c.waitMu.Unlock()
	return ch
}

// forget undoes await.
func (c *machine) forget(number uint64) {
	c.waitMu.Lock()
	delete(c.waiting, number)
	c.waitMu.Unlock()
}

// deliver sends the results of a batch to the worker that proposed it, if that still waits.
func (c *machine) deliver(number uint64, results []company.Result) {
	c.waitMu.Lock()
	ch := c.waiting[number]
	delete(c.waiting, number)
	c.waitMu.Unlock()
	if ch != nil {
		ch <- results // never blocks: the capacity is 1
	}
}

// resultPool holds *[]company.Result. A slice is in use from when its entry is applied until the replies are sent.
var resultPool sync.Pool

// acquireResults gives c.output a slice of its own for the results of an entry that this process proposed. The proposal worker
// will own that slice, and return it with releaseResults.
func (c *machine) acquireResults() {
	if r, ok := resultPool.Get().(*[]company.Result); ok {
		c.output.Results = *r
	} else {
		c.output.Results = nil
	}
}

// releaseResults returns a slice of results to the pool.
func releaseResults(results []company.Result) {
	if n := cap(results); n > 0 && n <= maxPooledResults {
		clear(results)
		resultPool.Put(&results)
	}
}

const maxPooledResults = 1024 // the largest capacity that is pooled

// Update applies committed entries. It stops the node at one that this program cannot apply (OWNER7).
func (c *machine) Update(entries []sm.Entry) ([]sm.Entry, error) {
	now := time.Now()
	for i := range entries {
		if err := c.applyEntry(entries, i, now); err != nil {
			return nil, err
		}
	}
	c.batches.Done() // the decoded batches are no longer in use

	if left := c.backlog.Left(c.applied.Load()); left > 0 { // report the progress of a follower that is catching up
		c.meter.Advance(catchup.Applying, c.id, left)
	}
	c.notifyApplied() // replies to the queries in c.applyWaiters
	c.compactIfDue()
	c.applying.Add(int64(time.Since(now)))
	return entries, nil
}

// applyEntry applies entries[i] to the state. If this process proposed the entry, it passes the results to the proposal worker.
func (c *machine) applyEntry(entries []sm.Entry, i int, now time.Time) error {
	e := &entries[i]
	e.Result = sm.Result{Value: e.Index}
	if e.Index != c.applied.Load()+1 { // Dragonboat has kept an entry to itself, which may have been a membership change
		c.configVersion.Add(1)
	}
	b, err := readEntry(&c.batches, e.Cmd)
	if err != nil {
		return c.stop(entryName(e.Index), err)
	}

	mine := b.Origin == c.origin // this process proposed the entry
	replayed := c.replaying()
	executed := false
	c.mu.Lock()
	if !c.retired && !c.withdrawn() {
		index := globalIndex(c.generation, e.Index)
		c.tracer.Applying(c.id, index, i, len(entries), b)
		executed = c.guard(message.FoundByWrite, func() {
			c.execute(index, b, mine)
			c.noteApplied(index, uint64(len(e.Cmd))+entryOverhead, now)
		}) == nil
	}
	c.mu.Unlock()
	if !executed { // Dragonboat counts the entry as applied, but c.applied does not, and nobody gets a part of its results
		return nil
	}

	c.applied.Store(e.Index)
	switch {
	case replayed:
		c.announceState()
	case c.observer != nil:
		c.observer.Applied(c.id, &c.output)
	}
	if mine {
		c.deliver(b.Number, c.output.Results)
		c.output.Results = nil // the worker owns the slice now
	} else if c.reloadEntries > 0 && rand.N(c.reloadEntries) == 0 { // only in tests
		return c.reload()
	}
	return nil
}

// execute applies a batch to the state, and leaves what that has produced in c.output. c.mu is held.
func (c *machine) execute(index uint64, b *message.Batch, mine bool) {
	if mine {
		c.acquireResults()
	}
	c.output.NoWaiter = !mine // lets the state omit what only a reply needs
	c.state.ApplyTo(&c.output, index, b)
	if !c.replaying() {
		c.changes.Add(uint64(len(b.Messages)))
	}
}

// announceState tells those who follow the state that it has been replaced, unless it is still hidden (OWNER24).
func (c *machine) announceState() {
	if c.replaying() {
		return
	}
	wait.Signal(c.expiry.wake)
	if c.observer != nil {
		c.observer.Restored(c.id)
	}
}

// noteApplied tells key expiry, checksums, log retention and progress about an entry that has just been applied. index is its
// global index, and size is its size in the log. c.mu is held.
func (c *machine) noteApplied(index, size uint64, now time.Time) {
	c.stateBytes = c.state.Bytes()
	c.noteDeadline()
	c.checksums.applied(index, c.state)
	c.recent.add(size)
	c.log.add(size, now)
	c.log.observe(c.stateBytes)
	c.progress.add(index, now)
}

const entryOverhead = 64 // bytes of log an entry costs besides its command

// tryRead serves a read without blocking. It returns nil if the state is locked for writing, or cannot be used.
func (c *machine) tryRead(m *message.Message) (a *message.Message) {
	if !c.mu.TryRLock() {
		return nil
	}
	defer c.mu.RUnlock()
	if c.enter(message.FoundByRead, func(state Machine) { a = state.Read(m) }) != nil {
		return nil
	}
	return a
}

// PrepareSnapshot captures the state between two entries, for SaveSnapshot. Dragonboat panics at any error from it, even
// ErrSnapshotStopped. A state that cannot be used therefore yields nil, which SaveSnapshot refuses.
func (c *machine) PrepareSnapshot() (snapshot any, _ error) {
	_ = c.alter(message.FoundBySnapshot, func(state Machine) {
		// Restart the statistics of the log, and note the baseline for measuring the memory that the snapshot keeps alive.
		c.log.begin(c.stateBytes, time.Now())
		c.saving.prepare(state)
		snapshot = state.Snapshot()
	})
	return snapshot, nil
}

// SaveSnapshot writes what PrepareSnapshot has captured, while further entries are applied.
func (c *machine) SaveSnapshot(s any, w io.Writer, _ sm.ISnapshotFileCollection, done <-chan struct{}) error {
	if s == nil {
		return sm.ErrSnapshotStopped
	}
	captured := time.Now()

	// The snapshot counts as active only from here on, because Dragonboat may prepare one and never save it.
	c.mu.Lock()
	c.saving.count++
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		c.saving.count--
		c.mu.Unlock()
		releaseSnapshot(s)
	}()

	if c.awaitDisk != nil {
		c.awaitDisk()
	}
	// The snapshot will let Raft delete entries, so whatever was derived from them, such as receipts, must be durable first. If
	// that fails, ErrSnapshotStopped makes Dragonboat give up the snapshot and keep the log. Any other error would make it panic.
	if c.beforeCompact != nil {
		if err := c.beforeCompact(c.id); err != nil {
			return sm.ErrSnapshotStopped
		}
	}

	counted := &catchup.Stream{
		W:       w,
		Meter:   c.meter,
		Stage:   catchup.Saving,
		Company: c.id,
		Stop:    done,
		Stopped: sm.ErrSnapshotStopped,
	}
	err := c.writeSnapshot(s.(io.WriterTo), counted)
	unconfirmed := err == nil && c.gate != nil && !c.gate.ConfirmSnapshot(c.id, captured, done)

	c.mu.Lock()
	defer c.mu.Unlock()
	if unconfirmed || c.withdrawn() { // whoever has found the damage, it may be in the snapshot
		c.log.abandon()
		return sm.ErrSnapshotStopped
	}
	if err == nil {
		c.log.complete(counted.Bytes) // records the snapshot's actual size
	}
	return err
}

// writeSnapshot writes a snapshot of the state. If that meets damage, it withdraws the replica.
func (c *machine) writeSnapshot(s io.WriterTo, w io.Writer) (err error) {
	if withdrawn := c.guard(message.FoundBySnapshot, func() { _, err = s.WriteTo(w) }); withdrawn != nil {
		return withdrawn
	}
	if damage, ok := errors.AsType[*integrity.Damage](err); ok {
		c.withdraw(message.FoundBySnapshot, damage)
	}
	return err
}

// RecoverFromSnapshot replaces the state with a snapshot: the replica's own after a start, or one from the leader.
//
// A withdrawn replica ignores the snapshot as it ignores entries. It must not return ErrSnapshotStopped, which Dragonboat allows
// only once done is closed: it would pass on the entries after the snapshot, and panic at the gap.
func (c *machine) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, done <-chan struct{}) error {
	if c.withdrawn() {
		return nil
	}
	defer c.meter.KeepBusy()()    // the node counts as busy until this function returns
	c.backlog.Loading.Store(true) // so that flow control does not take the pause for a stall
	defer c.backlog.Loading.Store(false)

	counted := &catchup.Stream{
		R:       r,
		Meter:   c.meter,
		Stage:   catchup.Loading,
		Company: c.id,
		Stop:    done,
		Stopped: sm.ErrSnapshotStopped,
	}
	var install func()
	var err error
	// Load runs without the lock, so that status requests are served. No entry is applied meanwhile.
	if c.guard(message.FoundBySnapshot, func() { install, err = c.state.Load(counted) }) != nil {
		return nil
	}
	if err != nil {
		select {
		case <-done:
			return sm.ErrSnapshotStopped
		default:
			return c.refuseSnapshot(err)
		}
	}

	c.mu.Lock()
	err = c.guard(message.FoundBySnapshot, func() {
		install()
		c.noteLoaded(counted.Bytes)
	})
	c.mu.Unlock()
	if err != nil {
		return nil
	}

	c.tracer.Local(trace.Restore, c.id, 0, globalIndex(c.generation, c.applied.Load()), message.NoNode)
	c.notifyApplied()
	c.announceState()
	return nil
}

// noteLoaded is like noteApplied, for a snapshot of the given size that has just been installed. c.mu is held.
func (c *machine) noteLoaded(size uint64) {
	c.stateBytes = c.state.Bytes()
	// Record the estimated and the actual size of the snapshot, from which c.log predicts the size of the next.
	c.log.estimated = c.stateBytes
	c.log.complete(size)
	c.noteDeadline()
	c.applied.Store(raftIndex(c.generation, c.state.Index()))
	c.progress.add(globalIndex(c.generation, c.applied.Load()), time.Now())
}

// reload is a test aid. It replaces the state with a snapshot of itself, as if the leader had sent one. If snapshots omit part
// of the state, this replica then differs from the others, and the test notices. Injected faults alone would rarely make a
// replica load a snapshot of a short-lived state, such as that between the steps of a two-phase commit.
func (c *machine) reload() error {
	var s io.WriterTo
	if c.alter(message.FoundBySnapshot, func(state Machine) { s = state.Snapshot() }) != nil {
		return nil
	}
	defer releaseSnapshot(s)

	var saved bytes.Buffer
	if err := c.writeSnapshot(s, &saved); err != nil && !c.withdrawn() {
		return c.stop("a snapshot", err)
	}
	return c.RecoverFromSnapshot(&saved, nil, nil)
}

func (c *machine) Close() error {
	close(c.closed)
	if c.idleTimer != nil {
		c.idleTimer.Stop()
	}
	return nil
}
