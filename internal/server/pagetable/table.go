package pagetable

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

// Source reads a company's local replica under the owner's lock. Only flushes call its methods, never Changed or Attach. The
// first flush after Detach is the last one to do so.
type Source interface {
	Extent(a message.Addr) (Extent, bool)      // the record that starts at a
	Extents(from message.Addr, n int) []Extent // at most n records that start at from or later, by address
	Summary() Summary
	Lease(token uint64) (message.Lease, bool)                      // false if the lease has ended
	Leases(from message.Addr, token uint64, n int) []message.Lease // at most n, by address and token, from that pair on
}

// flushDelay is how long Run waits without changes before it flushes.
const flushDelay = 200 * time.Millisecond

// Table is one node's view. It is safe for concurrent use.
type Table struct {
	db              *database
	busy            chan struct{} // semaphore that guards db, stored and storedDirectory
	stored          map[message.CompanyID]companyRow
	storedDirectory *message.Directory // the directory that SQLite has
	closing         context.Context
	close           context.CancelFunc
	kick            chan struct{} // tells Run that something changed
	maxDirty        int
	maxLog          int
	bytes           atomic.Uint64 // size of the database after the last flush

	// Watched lists the documents that are watched through this node, and Documents lists those that it stores. Each is called
	// for queries that mention its table, and may be nil. Set them before calling any method.
	Watched   func() []message.Watched
	Documents iter.Seq[Document]

	mu        sync.Mutex
	companies map[message.CompanyID]*pending
	directory *message.Directory
	seq       uint64 // of the last log line
	changes   uint64 // counts calls of update
}

// companyRow is a row of the table companies. A flush compares it with the stored row, and usually skips the write.
type companyRow struct {
	Summary
	base, limit message.Addr
	epoch       uint64
	attached    bool
	dropped     uint64
}

// Open returns an empty Table.
func Open() (*Table, error) {
	db, err := openDatabase()
	if err != nil {
		return nil, &message.Error{Op: "pagetable.Open", Code: message.Internal, Text: "cannot start SQLite", Err: err}
	}
	t := &Table{db: db, busy: make(chan struct{}, 1), stored: map[message.CompanyID]companyRow{}, kick: make(chan struct{}, 1),
		maxDirty: maxDirty, maxLog: maxLog, companies: map[message.CompanyID]*pending{}}
	t.closing, t.close = context.WithCancel(context.Background())
	return t, nil
}

// Close cancels a running query or flush, waits for it, and frees the database. Later queries fail. Later changes are accepted,
// but never flushed.
func (t *Table) Close() error {
	t.close()
	t.busy <- struct{}{}
	defer func() { <-t.busy }()
	if t.db == nil {
		return nil
	}
	err := t.db.Close()
	t.db = nil
	return err
}

// Bytes estimates the table's memory as the size of the database after the last flush.
func (t *Table) Bytes() uint64 { return t.bytes.Load() }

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
	return ctx, func() { stop(); cancel(); <-t.busy }, nil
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

// update runs f with t.mu held, and wakes Run.
func (t *Table) update(f func()) {
	t.mu.Lock()
	f()
	t.changes++
	t.mu.Unlock()
	wait.Signal(t.kick)
}

// pendingFor returns a company's pending changes, and creates the entry if needed. It returns nil for an invalid ID.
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

// Attach records that this node now owns the company. The next flush rebuilds its rows from s.
func (t *Table) Attach(company message.CompanyID, s Source) {
	if s == nil {
		return
	}
	t.update(func() {
		if c := t.pendingFor(company); c != nil {
			c.source, c.attached, c.everAttached = s, true, true
			c.markRebuild()
		}
	})
}

// Detach records that this node no longer owns the company. Its rows remain, with here = 0. The next flush reads the pending
// changes from its Source one last time.
func (t *Table) Detach(company message.CompanyID) {
	t.update(func() {
		if c := t.pendingFor(company); c != nil {
			c.attached = false
		}
	})
}

// Changed records the addresses that a Raft entry changed, and the entry's log lines. It retains neither slice.
func (t *Table) Changed(company message.CompanyID, addrs []message.Addr, log []message.LogLine) {
	if len(addrs) == 0 && len(log) == 0 {
		return
	}
	now := coalesce.Time().UnixMicro()
	t.update(func() {
		c := t.pendingFor(company)
		if c == nil {
			return
		}
		c.markAddresses(addrs, t.maxDirty)
		for _, l := range log {
			t.seq++
			l.AppliedUS = now
			c.log.add(company, &l, t.seq, t.maxLog)
		}
	})
}

// LeasesChanged records the tokens of leases that were granted or have ended. It does not retain the slice.
func (t *Table) LeasesChanged(company message.CompanyID, tokens []uint64) {
	if len(tokens) == 0 {
		return
	}
	t.update(func() {
		if c := t.pendingFor(company); c != nil && c.attached {
			for _, token := range tokens {
				c.markLease(token, t.maxDirty)
			}
		}
	})
}

// SetDirectory sets the directory, which lists the nodes and each company's owners. The caller must not modify d afterward.
func (t *Table) SetDirectory(d *message.Directory) {
	if d != nil {
		t.update(func() { t.directory = d })
	}
}

// Log returns the last count lines of one company, or of all companies, in the order in which this node saw them. A count below 1
// returns all retained lines.
func (t *Table) Log(company message.CompanyID, all bool, count int) []message.LogLine {
	t.mu.Lock()
	defer t.mu.Unlock()
	if count < 1 {
		count = t.maxLog * (message.MaxCompany + 1)
	}
	var lines []line
	for id, c := range t.companies {
		if all || id == company {
			lines = append(lines, c.log.after(0, count)...)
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

// Run flushes in the background, once changes have stopped for flushDelay, until ctx is done or the Table is closed. It does not
// wake up without changes. A failed flush is retried after the next change or by the next query.
func (t *Table) Run(ctx context.Context) {
	timer := time.NewTimer(flushDelay)
	defer timer.Stop()
	for {
		select {
		case <-t.kick:
		case <-ctx.Done():
			return
		case <-t.closing.Done():
			return
		}
		for before, changed := t.changeCount(), true; changed; {
			timer.Reset(flushDelay)
			select {
			case <-timer.C:
			case <-ctx.Done():
				return
			case <-t.closing.Done():
				return
			}
			now := t.changeCount()
			before, changed = now, now != before
		}
		select { // this flush covers any pending signal
		case <-t.kick:
		default:
		}
		_ = t.Flush(ctx)
	}
}

func (t *Table) changeCount() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changes
}
