package sqlview

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Extent is a record of a company: an allocation, or a reserved range in its address window.
type Extent struct {
	Address     message.Addr
	Size        uint64
	State       message.State
	Home        message.Addr      // start of the allocation that this block belongs to; 0 if unknown
	HomeCompany message.CompanyID // the company in which that allocation starts
	Txn         message.Txn
	Blocks      []message.Block // set if the allocation spans several companies
	Acks        message.Acks    // the allocation's acknowledgment setting
}

// Summary is the status of a company's local replica.
type Summary struct {
	Used, Capacity uint64
	Leader         message.NodeID // NoNode while there is none
	Term, Applied  uint64
}

// Source reads a company's local replica under the owner's lock. Only Query and Run call its methods, never Changed or Attach.
// While the replica is being repaired, they fail with the code Retry, and so does a query that needs them.
type Source interface {
	Extents(from message.Addr, n int) ([]Extent, error) // at most n records that start at from or later, by address
	Summary() Summary
	Leases() ([]message.Lease, error)
}

// idleTime is how long the database outlives the last query.
const idleTime = 5 * time.Minute

// Table is one node's view: the whole database, not one SQL table. It is safe for concurrent use.
//
// It has two locks, so that recording a change never waits for a query (SQLVIEW1). busy is held for as long as SQLite is in use.
// mu is held only briefly, and guards the changes that the database does not have yet.
type Table struct {
	busy     chan struct{}   // semaphore that guards db
	db       *database       // nil while unused
	closing  context.Context // canceled by Close
	close    context.CancelFunc
	used     chan struct{} // tells Run that a query has used the database
	detached chan struct{} // tells Run that a company has left
	maxDirty int           // the limit on a company's dirty ranges: the constant maxDirty, unless a test overrides it
	maxLog   int           // likewise for its log lines

	// The holder of busy writes these, and others read them without waiting for it.
	bytes     atomic.Uint64             // size of the database
	rounds    atomic.Uint64             // rounds of loadExtents that have begun
	roundRows atomic.Uint64             // rows that the current load has written, for Progress
	steps     atomic.Uint64             // grows while tables are loaded, for Progress
	running   atomic.Pointer[statement] // the statement that is running, for Progress; or nil

	// Watched lists the documents that are watched through this node, and Documents lists those that it stores. Each is called
	// for queries that mention its table, and may be nil. Set them before calling any method.
	Watched   func() []message.Watched
	Documents iter.Seq2[Document, error]

	mu        sync.Mutex                     // guards the fields below
	companies map[message.CompanyID]*pending // each company's Source, dirty ranges and log lines (pending.go)
	directory *message.Directory
	seq       uint64 // the sequence number of the last log line
}

// New returns an empty Table.
func New() *Table {
	t := &Table{
		busy:      make(chan struct{}, 1),
		used:      make(chan struct{}, 1),
		detached:  make(chan struct{}, 1),
		maxDirty:  maxDirty,
		maxLog:    maxLog,
		companies: map[message.CompanyID]*pending{},
	}
	t.closing, t.close = context.WithCancel(context.Background())
	return t
}

// Close cancels a running query, waits for it, and frees the database. Later queries fail, and later changes are harmless.
func (t *Table) Close() error {
	t.close()
	t.busy <- struct{}{}
	defer func() { <-t.busy }()
	return t.freeDatabase()
}

// freeDatabase closes the database, and stops tracking addresses. The caller holds t.busy.
func (t *Table) freeDatabase() error {
	if t.db == nil {
		return nil
	}
	t.mu.Lock()
	for _, c := range t.companies {
		c.dirty = dirtySet{} // the zero value tracks nothing, and counts all addresses as dirty
	}
	t.mu.Unlock()

	err := t.db.Close()
	t.db = nil
	t.bytes.Store(0)
	return err
}

// Bytes estimates the memory of the database and the archives. An archive is the last state of a detached company, which replaces
// the replica as its Source (archive.go).
func (t *Table) Bytes() uint64 {
	size := t.bytes.Load()
	for _, c := range t.sources() {
		if a, ok := c.source.(*archive); ok {
			size += a.bytes()
		}
	}
	return size
}

// acquire waits for exclusive use of SQLite. The returned context is canceled with ctx or by Close.
func (t *Table) acquire(ctx context.Context) (context.Context, func(), error) {
	select {
	case t.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, contextError(ctx)
	case <-t.closing.Done():
		return nil, nil, closedError()
	}
	if t.closing.Err() != nil {
		<-t.busy
		return nil, nil, closedError()
	}

	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(t.closing, cancel)
	release := func() {
		stop()
		cancel()
		<-t.busy
	}
	return ctx, release, nil
}

func closedError() error {
	return message.Errorf(message.Unavailable, "the page table is closed because this node is stopping; use another node")
}

// contextError converts the error of a context that is done to Timeout or Canceled.
func contextError(ctx context.Context) error {
	if ctx.Err() == context.DeadlineExceeded {
		return message.Errorf(message.Timeout, "the query timed out; narrow it, or use a longer timeout")
	}
	return message.Errorf(message.Canceled, "the query was canceled")
}

// pendingFor returns a company's pending changes, and creates the entry if needed. It returns nil for an invalid ID. t.mu is
// held.
func (t *Table) pendingFor(id message.CompanyID) *pending {
	if id > message.MaxCompany {
		return nil
	}
	c := t.companies[id]
	if c == nil {
		c = &pending{}
		t.companies[id] = c
	}
	return c
}

// companyState is a copy of what the Table knows of a company that this node owns or has owned.
type companyState struct {
	id       message.CompanyID
	source   Source
	attached bool   // this node is an owner now
	attaches int    // counts the calls of Attach, so that archiveDetached notices a company's return
	dropped  uint64 // the number of log lines that are no longer retained
}

// sources returns the companies that this node owns or has owned.
func (t *Table) sources() (all []companyState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, c := range t.companies {
		if c.source != nil {
			all = append(all, companyState{
				id:       id,
				source:   c.source,
				attached: c.attached,
				attaches: c.attaches,
				dropped:  c.log.dropped,
			})
		}
	}
	return all
}

func (t *Table) source(id message.CompanyID) Source {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.companies[id].source
}

// Attach records that this node now owns the company, and that any of its records may have changed.
func (t *Table) Attach(company message.CompanyID, s Source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.pendingFor(company); c != nil && s != nil {
		c.source = s
		c.attached = true
		c.dirty = dirtySet{} // all addresses count as dirty
		c.attaches++
	}
}

// Detach records that this node no longer owns the company. Its rows remain, with 0 in the column companies.here. Run then reads
// its Source one last time, to archive it.
func (t *Table) Detach(company message.CompanyID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.pendingFor(company); c != nil {
		c.attached = false
		wait.Signal(t.detached)
	}
}

// Changed records the addresses that a Raft entry changed, and the entry's log lines. It retains neither slice.
func (t *Table) Changed(company message.CompanyID, addrs []message.Addr, log []message.LogLine) {
	if len(addrs) == 0 && len(log) == 0 {
		return
	}

	now := coalesce.Time().UnixMicro()
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.pendingFor(company)
	if c == nil {
		return
	}

	if c.dirty.tracking { // otherwise all addresses count as dirty anyway
		for _, a := range addrs {
			c.dirty.mark(a, t.maxDirty)
		}
	}
	for _, l := range log {
		t.seq++
		l.AppliedUS = now
		c.log.add(company, &l, t.seq, t.maxLog)
	}
}

// SetDirectory sets the directory, which lists the nodes and each company's owners. The caller must not modify d afterward. A nil
// d is ignored.
func (t *Table) SetDirectory(d *message.Directory) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.directory = cmp.Or(d, t.directory)
}

// Log returns the last count lines of one company or, if all is true, of all companies. They are in the order in which this node
// saw them. A count below 1 returns all retained lines.
func (t *Table) Log(company message.CompanyID, all bool, count int) []message.LogLine {
	t.mu.Lock()
	defer t.mu.Unlock()
	if count < 1 {
		count = t.maxLog * (message.MaxCompany + 1)
	}

	var lines []line
	for id, c := range t.companies {
		if all || id == company {
			lines = append(lines, c.log.after(0, count)...) // the company's newest count lines
		}
	}

	slices.SortFunc(lines, func(a, b line) int { return cmp.Compare(a.seq, b.seq) })
	lines = lines[max(0, len(lines)-count):]
	out := make([]message.LogLine, len(lines))
	for i, l := range lines {
		out[i] = l.LogLine
	}
	return out
}

// Run releases memory until ctx is done or the Table is closed: it archives detached companies, and frees the database after
// idleTime without a query.
func (t *Table) Run(ctx context.Context) {
	var idle <-chan time.Time
	for {
		select {
		case <-t.detached:
			t.archiveDetached(ctx)
		case <-t.used:
			idle = time.After(idleTime)
		case <-idle:
			select {
			case t.busy <- struct{}{}:
				_ = t.freeDatabase() // an error is harmless, because the next query opens a new database
				<-t.busy
			default: // a query is running, and signals when it ends
			}
		case <-ctx.Done():
			return
		case <-t.closing.Done():
			return
		}
	}
}
