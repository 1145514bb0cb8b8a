package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/admin"
	"dmalloc/client/batches"
	"dmalloc/client/documents"
	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/keywatch"
	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/sequence"
	"dmalloc/client/jobs"
	"dmalloc/client/leases"
	"dmalloc/client/locks"
	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/client/pagers"
	"dmalloc/client/proofs"
	"dmalloc/client/registers"
	"dmalloc/client/snapshots"
	"dmalloc/client/tables"
	"dmalloc/client/transfer"
	"dmalloc/internal/core/span"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Carrier sends requests to nodes. Programs get one from [Dial]; a node has one of its own.
type Carrier interface {
	// Ask sends m to a node and returns at once. s hears of each sign of life and then, once, of the answer or of why
	// there is none, each time with the tag. When Ask returns, m is the caller's again; its Source and Target may have
	// changed.
	Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64)
	// Forget gives up the request that Ask has returned the id of. s hears nothing of it afterwards, except for a call
	// that has just begun.
	Forget(id uint64)
	// Heard is when the node last gave a sign of life.
	Heard(to message.NodeID) time.Time
	// SetDirectory tells the Carrier the addresses and the topology of the nodes.
	SetDirectory(d *message.Directory)
}

// Config configures a Heap that New makes. Carrier and Directory are needed, the rest may be zero. Programs need no Config:
// Dial makes one.
type Config struct {
	Carrier   Carrier
	Home      message.NodeID     // the user's node: it answers SQL and Log, and holds the leases
	Directory *message.Directory // as it is known at the start
	// States says what became of the nodes' processes, as the launcher knows it; nil if there is no launcher.
	States func(ctx context.Context) ([]Node, error)
	// Faults lists what the launcher breaks on purpose; nil if there is no launcher.
	Faults func(ctx context.Context) ([]Fault, error)
	// Chronicle says what was done to the cluster, like that of Control; nil if there is no launcher.
	Chronicle func(ctx context.Context, after uint64, wait time.Duration) ([]Happening, error)
	// HomeFirst asks the home node before a register's other replicas. Set it if the home node is this very process, or
	// if the way to all others leads through it.
	HomeFirst bool
	// Doubt says whether a node is believed to be dead or frozen. Such a node is asked last of a register's replicas.
	// May be nil.
	Doubt func(node message.NodeID) bool
	// Near sends reads to the home node first if it is an owner, even if another one leads.
	Near bool
	// Confirm has a majority confirm the leader before each read. Otherwise the leader relies on a lease of its own, which
	// is safe while the clocks of the machines run at nearly the same speed. Pages under a lease that a client has taken
	// depend on the clocks either way.
	Confirm bool
	// Attempt is how long an owner may give no sign of life before the next one is asked as well; 0 means 120 ms. An owner
	// that is known to be further away has longer.
	Attempt time.Duration
	// Hedge is how long a read or write of a register waits for the replicas that it asked first before it asks the others
	// as well; 0 means 30 ms. While all answers are slow, it waits longer.
	Hedge time.Duration
	// Local reads the pages that this process keeps under leases; nil if it keeps none.
	Local Local
	// Runs hands out small blocks from this process; nil if the process is no node.
	Runs Runs
	// Pager hears which documents are watched; may be nil.
	Pager DocumentPager
	// Window is how many pieces of one large transfer are under way at once; 0 means 8.
	Window int
	// Uptime is Options.Uptime.
	Uptime func() time.Duration
}

// Local reads what this process keeps under leases, without a message.
type Local interface {
	// Read fills p with the bytes at address a of a company. If txn is not zero, they must belong to that transaction's
	// part of an allocation; otherwise to an allocation that begins in that company. False means that another node has to
	// be asked; p may have changed all the same. Many goroutines call Read at once, and it must not wait.
	Read(a message.Addr, txn message.Txn, p []byte) bool
}

// WithDefaults returns a copy of c with the defaults in place of zeros.
func (c Config) WithDefaults() Config {
	if c.Attempt == 0 {
		c.Attempt = 120 * time.Millisecond
	}
	if c.Hedge == 0 {
		c.Hedge = registers.DefaultHedge
	}
	if c.Window == 0 {
		c.Window = 8
	}
	return c
}

// Heap is a client of one heap. Many goroutines may use it at once. The package comment lists its methods by subject.
type Heap struct {
	ForNodes // for the cluster's own processes; programs do not need it

	// Each feature's methods are documented in its own package.
	batches.BatchClient
	tables.TableClient
	documents.DocumentClient
	pagers.PagerClient
	transfer.TransferClient
	snapshots.SnapshotClient
	registers.RegisterClient
	admin.AdminClient
	names.NameClient
	leases.LeaseClient
	locks.LockClient
	mapped.MapClient
	jobs.JobClient
	proofs.ProofClient

	cfg Config
	id  message.ClientID

	dir          atomic.Pointer[message.Directory] // changes under mu
	trace        atomic.Pointer[func(Event)]
	hasSpans     atomic.Bool                    // there are spans; changes under mu
	inDoubt      atomic.Pointer[inDoubtRequest] // the last one
	waitNotified atomic.Bool                    // a notice has said that a call waits, and none since has gone on
	homeOverride atomic.Uint32                  // the node that answers for the user's, and one more; 0: that one does

	keys    kv.Store      // the key-value layer below tables and documents
	watches *keywatch.Hub // shared with derived Heaps

	mu        sync.Mutex // guards what follows
	freeSpace map[message.CompanyID]spaceEstimate
	spans     span.Lists // of spanning allocations
	notice    func(string)

	seqs        sequence.Numbers
	attempt     idempotency.Attempt      // of a keyed request and all its steps
	steps       *txSteps                 // of the one transaction that it is for; nil: of any
	key         *idempotency.Key         // of a Heap from Idempotent; nil otherwise
	commitPoint *idempotency.CommitPoint // of the Heap that idempotency.Decide gives to a change; nil otherwise
	parent      *Heap                    // the long-lived Heap that this one was derived from; nil if this is one
	latency     *latencies
	leaders     *rpc.LeaderCache
	leases      *leases.Cache
	prealloc    *preallocCache
	transfers   recentTransfers
	background  *background

	requests *sync.Pool
}

// room is what is believed of a company's free budget.
type spaceEstimate struct {
	bytes      uint64
	avoidUntil time.Time // until then it is asked last: it had no majority
}

// New makes a Heap from a Config. It sends nothing.
func New(cfg Config) (*Heap, error) {
	h := &Heap{cfg: cfg.WithDefaults(), latency: &latencies{}, leaders: &rpc.LeaderCache{}, freeSpace: map[message.CompanyID]spaceEstimate{}, requests: newRequestPool()}
	if _, err := rand.Read(h.id[:]); err != nil {
		return nil, fmt.Errorf("generate a client ID: %w", err)
	}
	h.keys.InitRoutes()
	h.bind(nil)
	h.leases, h.prealloc, h.background = &leases.Cache{}, &preallocCache{}, newBackground()
	h.seqs.Reset()
	h.setDirectory(cfg.Directory)
	return h, nil
}

// bind connects the embedded feature clients to h. from is the Heap that h is derived from, or nil. A derived Heap must
// not keep a client that points to from: its requests would carry the wrong client ID.
func (h *Heap) bind(from *Heap) {
	h.ForNodes = ForNodes{h}
	c := caller{h}
	h.NameClient, h.LeaseClient, h.MapClient = names.New(c), leases.New(c), mapped.New(c)
	h.JobClient, h.ProofClient, h.BatchClient = jobs.New(c), proofs.New(c), batches.New(c)
	h.bindTables(from)
	h.bindLocks(from)
	h.bindDocuments(from)
	h.PagerClient = pagers.New(&h.keys, h.leaders, h.LockClient)
	h.bindTransfer(from)
	h.bindSnapshots(from)
	h.bindRegisters(from)
	h.bindAdmin(from)
}

// Home is the user's node: the one that Dial has connected to or, while that one does not answer, the next that does.
func (h *Heap) Home() message.NodeID {
	if override := h.homeOverride.Load(); override != 0 {
		return message.NodeID(override - 1)
	}
	return h.cfg.Home
}

// house finds the node that answers for the user's, which is that one if it lives. A node's own client stays at home.
func (h *Heap) chooseHome(alive func(message.NodeID) bool) {
	if h.cfg.Home == message.NoNode || h.cfg.Runs != nil {
		return
	}
	for _, n := range h.directory().From(h.cfg.Home) {
		if alive(n.ID) {
			override := uint32(0)
			if n.ID != h.cfg.Home {
				override = uint32(n.ID) + 1
			}
			h.homeOverride.Store(override)
			return
		}
	}
}

// SetTrace calls f with each message of the calls that follow; nil ends it. Several goroutines may call f at once.
func (h *Heap) SetTrace(f func(Event)) {
	if f == nil {
		h.trace.Store(nil)
		return
	}
	h.trace.Store(&f)
}

// SetNotice calls f with a line for people when a call has to wait for a node longer than an election lasts; nil ends it.
// Calls that wait for the same reason say so once. Several goroutines may call f at once.
func (h *Heap) SetNotice(f func(string)) {
	h.waitNotified.Store(false)
	h.mu.Lock()
	h.notice = f
	h.mu.Unlock()
}

func (h *Heap) tracer() func(Event) {
	if f := h.trace.Load(); f != nil {
		return *f
	}
	return nil
}

func (h *Heap) notify(text string) {
	h.mu.Lock()
	f := h.notice
	h.mu.Unlock()
	if f != nil {
		f(text)
	}
}

// setDirectory takes in a directory that is newer than the one known.
func (h *Heap) setDirectory(d *message.Directory) {
	if d == nil {
		return
	}
	h.mu.Lock()
	known := h.directory()
	newer := known == nil || d.Epoch >= known.Epoch
	if newer {
		h.dir.Store(d)
		h.initFreeSpace(d)
	}
	h.mu.Unlock()
	if h.parent != nil { // so that its next request sees what this one has changed
		h.parent.setDirectory(d)
		return
	}
	registers.Learn(h.RegisterClient, d.Registers)
	if newer {
		h.cfg.Carrier.SetDirectory(d)
	}
}

// setRooms believes that what is not known is empty: an owner corrects that with its first refusal.
func (h *Heap) initFreeSpace(d *message.Directory) {
	for _, c := range d.Companies {
		if _, ok := h.freeSpace[c.ID]; !ok && c.ID != 0 {
			h.freeSpace[c.ID] = spaceEstimate{bytes: c.Capacity}
			if h.seqs.Pinned {
				// Where a repeated MALLOC goes must not depend on what this process remembers, nor on capacities, which
				// change as nodes come and go: companies are asked in the order of their ids, and each keeps its answer.
				h.freeSpace[c.ID] = spaceEstimate{bytes: message.WindowSize}
			}
		}
	}
}

func (h *Heap) directory() *message.Directory { return h.dir.Load() }
