package owner

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	sm "github.com/lni/dragonboat/v4/statemachine"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// Machine is what an owner replicates: a heap company, or the directory. ApplyTo is exclusive, Read and
// Status run beside each other, and a Snapshot is written while Apply goes on. Load runs beside Read and Status, for it
// takes long; what it has read becomes the state by install, which is exclusive and takes no time.
type Machine interface {
	ApplyTo(a *company.Applied, index uint64, b *message.Batch) // into a's memory; keeps nothing of a and b
	Read(m *message.Message) *message.Message
	Snapshot() io.WriterTo
	Load(r io.Reader) (install func(), err error)
	Index() uint64 // of the last entry that it holds
	Bytes() uint64 // roughly how much a snapshot would hold
	// RetryWindows returns for how many milliseconds it has kept replies, and recognized keys, if it knows.
	RetryWindows() (replies, keys uint64, ok bool)
}

// Heap is the Machine of a heap company.
type Heap struct {
	*company.Company
	cfg company.Config
}

func NewHeap(cfg company.Config) *Heap { return &Heap{company.New(cfg), cfg} }

// Seed is a snapshot with which another log begins.
func (h *Heap) Seed() io.WriterTo { return h.Company.Snapshot().Anew() }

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

// letGo says that a snapshot of a Machine was read for the last time. The directory's has nothing to give back.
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

// Observer hears what happens to a company on this node. Its calls come from the goroutine that applies
// entries: it must note and return, not wait, and keep nothing of what it is shown.
type Observer interface {
	Applied(id message.CompanyID, a *company.Applied)
	Restored(id message.CompanyID) // the whole state was replaced
}

// machine joins a Machine to Dragonboat.
type machine struct {
	id     message.CompanyID
	origin uint64 // of the batches that are answered here
	// Of the company. The state is told of indexes as indexIn makes them; Raft's own are only in here.
	generation      uint64
	observer        Observer
	beforeCompact   func(message.CompanyID) error // before the log is cut; may be nil
	enqueueSnapshot func()                        // the log has outgrown the state: ask for a snapshot; must not wait
	halt            func(error)                   // ends the node; may be nil

	mu      sync.RWMutex // guards state: Apply and Load exclusively
	state   Machine
	retired bool // the company has begun anew: nothing of this group is applied any more

	applied         atomic.Uint64   // Raft's index of the last entry that state holds
	snapshotPending atomic.Bool     // for a snapshot that has not ended
	lastSnapshotEnd atomic.Int64    // when that ended last, in nanoseconds since 1970
	changes         atomic.Uint64   // messages applied since the process began
	configVersion   atomic.Uint64   // how often the group's members may have changed: entries that did not come here
	recent          recentSizes     // under mu
	log             retention       // under mu
	snapshotGap     time.Duration   // as snapshotGap
	idleTimer       *time.Timer     // calls compactIfIdle; may be nil
	saving          activeSnapshots // which snapshots are being written; under mu

	deadline atomic.Uint64 // the earliest of all keys, or 0; written under mu
	expiry   expiry

	applyWaiters applyWaiters
	checksums    checksums // for VERIFY
	space        spaceCache

	batches message.BatchReader // Update's, of which there is one at a time
	output  company.Applied     // Update's, too

	waitMu  sync.Mutex
	waiting map[uint64]chan []company.Result // by batch number
}

var _ sm.IConcurrentStateMachine = (*machine)(nil)

// await makes the results of this node's batch of that number come to the channel.
func (c *machine) await(number uint64) chan []company.Result {
	ch := make(chan []company.Result, 1)
	c.waitMu.Lock()
	c.waiting[number] = ch
	c.waitMu.Unlock()
	return ch
}

func (c *machine) forget(number uint64) {
	c.waitMu.Lock()
	delete(c.waiting, number)
	c.waitMu.Unlock()
}

func (c *machine) deliver(number uint64, results []company.Result) {
	c.waitMu.Lock()
	ch := c.waiting[number]
	delete(c.waiting, number)
	c.waitMu.Unlock()
	if ch != nil {
		ch <- results // has room for the one
	}
}

// resultMemory is memory for the results of entries between their being applied and answered, as *[]company.Result.
var resultPool sync.Pool

// own gives Update memory for the results of an entry of this node's: it will be the lane's.
func (c *machine) acquireResults() {
	if r, ok := resultPool.Get().(*[]company.Result); ok {
		c.output.Results = *r
	} else {
		c.output.Results = nil
	}
}

// answered has the memory of results used again.
func releaseResults(results []company.Result) {
	if n := cap(results); n > 0 && n <= maxPooledResults {
		clear(results)
		resultPool.Put(&results)
	}
}

const maxPooledResults = 1024 // whose memory is used again

// Update applies committed entries. It stops the node at one that this program cannot apply (OWNER7).
func (c *machine) Update(entries []sm.Entry) ([]sm.Entry, error) {
	now := time.Now()
	for i := range entries {
		e := &entries[i]
		e.Result = sm.Result{Value: e.Index}
		if e.Index != c.applied.Load()+1 {
			c.configVersion.Add(1)
		}
		b, err := readEntry(&c.batches, e.Cmd)
		if err != nil {
			return nil, c.stop(entryName(e.Index), err)
		}
		c.mu.Lock()
		if c.retired {
			c.mu.Unlock()
			continue
		}
		index := globalIndex(c.generation, e.Index)
		mine := b.Origin == c.origin
		if mine {
			c.acquireResults()
		}
		c.output.Unasked = !mine
		c.state.ApplyTo(&c.output, index, b)
		c.noteDeadline()
		c.checksums.applied(index, c.state)
		size := uint64(len(e.Cmd)) + entryOverhead
		c.recent.add(size)
		c.log.add(size, now)
		c.changes.Add(uint64(len(b.Messages)))
		c.mu.Unlock()
		c.applied.Store(e.Index)
		if c.observer != nil {
			c.observer.Applied(c.id, &c.output)
		}
		if mine {
			c.deliver(b.Number, c.output.Results)
			c.output.Results = nil
		}
	}
	c.batches.Done()
	c.notifyApplied()
	c.compactIfDue()
	return entries, nil
}

const entryOverhead = 64 // bytes of log an entry costs besides its command

// tryRead answers a read of bytes if nothing is being applied, and returns nil otherwise.
func (c *machine) tryRead(m *message.Message) *message.Message {
	if !c.mu.TryRLock() {
		return nil
	}
	defer c.mu.RUnlock()
	return c.state.Read(m)
}

// Lookup is Dragonboat's way to read, which we do not take: reads go through Replica.Read.
func (c *machine) Lookup(any) (any, error) {
	return nil, message.Errorf(message.Unsupported, "Lookup is not supported: reads go through the company's owner")
}

func (c *machine) PrepareSnapshot() (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log.begin(c.state.Bytes(), time.Now())
	c.saving.prepare(c.state)
	return c.state.Snapshot(), nil
}

func (c *machine) SaveSnapshot(s any, w io.Writer, _ sm.ISnapshotFileCollection, done <-chan struct{}) error {
	c.mu.Lock()
	c.saving.count++
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		c.saving.count--
		c.mu.Unlock()
		releaseSnapshot(s)
	}()
	if c.beforeCompact != nil && c.beforeCompact(c.id) != nil {
		return sm.ErrSnapshotStopped
	}
	counted := &countingWriter{Writer: w}
	_, err := s.(io.WriterTo).WriteTo(stopWriter{counted, done})
	if err == nil {
		c.mu.Lock()
		c.log.complete(counted.n)
		c.mu.Unlock()
	}
	return err
}

// stopWriter ends a snapshot when the replica is being stopped.
type stopWriter struct {
	io.Writer
	done <-chan struct{}
}

func (w stopWriter) Write(p []byte) (int, error) {
	select {
	case <-w.done:
		return 0, sm.ErrSnapshotStopped
	default:
		return w.Writer.Write(p)
	}
}

func (c *machine) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	counted := &countingReader{Reader: r}
	install, err := c.state.Load(counted) // nothing is applied meanwhile, and who asks how far this replica is gets an answer
	if err != nil {
		return c.stop("a snapshot", err)
	}
	c.mu.Lock()
	install()
	c.log.estimated = c.state.Bytes()
	c.log.complete(counted.n)
	c.noteDeadline()
	c.applied.Store(raftIndex(c.generation, c.state.Index()))
	c.mu.Unlock()
	c.notifyApplied()
	if c.observer != nil {
		c.observer.Restored(c.id)
	}
	return nil
}

func (c *machine) Close() error {
	if c.idleTimer != nil {
		c.idleTimer.Stop()
	}
	return nil
}
