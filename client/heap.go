package client

import (
	"cmp"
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
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/company/span"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Carrier sends requests to nodes. Programs get one from [Dial]; a node has one of its own.
type Carrier interface {
	// Ask sends m to a node and returns immediately. s receives each sign of life, and then exactly one reply or error, all with
	// the tag. When Ask returns, the caller may reuse m; its Source and Target may have changed.
	Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64)
	// Forget abandons the request for which Ask returned id. s gets no further calls for it, except one that has already begun.
	Forget(id uint64)
	// Heard returns when the node last gave a sign of life.
	Heard(to message.NodeID) time.Time
	// SetDirectory tells the Carrier the addresses and the topology of the nodes.
	SetDirectory(d *message.Directory)
}

// Config is the configuration for New. Carrier and Directory are required, and the rest may be zero. Programs need no Config,
// because Dial makes one.
type Config struct {
	Carrier   Carrier
	Home      message.NodeID     // the user's node: it answers SQL and Log, and holds the leases
	Directory *message.Directory // the initial directory
	// States returns the state of the nodes' processes, as the launcher knows it; nil if there is no launcher.
	States func(ctx context.Context) ([]Node, error)
	// Faults lists the faults that the launcher injects; nil if there is no launcher.
	Faults func(ctx context.Context) ([]Fault, error)
	// Chronicle reads the launcher's event log, like the method of Control; nil if there is no launcher.
	Chronicle func(ctx context.Context, after uint64, wait time.Duration) ([]LauncherEvent, error)
	// HomeFirst asks the home node before a register's other replicas. Set it if the home node is this process, or if the routes to
	// all other nodes lead through it.
	HomeFirst bool
	// Doubt reports whether a node is suspected to be dead or frozen. Such a node is asked last of a register's replicas. It may be
	// nil.
	Doubt func(node message.NodeID) bool
	// Near sends reads to the home node first if it is an owner, even if it is not the leader.
	Near bool
	// Confirm makes the leader confirm its leadership with a majority before each read. Otherwise it relies on its leader lease,
	// which is safe while the machines' clocks run at nearly the same speed. Pages that a client has leased depend on the clocks
	// either way.
	Confirm bool
	// Spread spreads this client's allocations and new tables over all companies, even in a cluster that fills them one after
	// another. It is for tests and benchmarks that must cross companies.
	Spread bool
	// Attempt is how long an owner may be silent before the next one is asked as well; 0 means 120 ms. An owner with a long
	// measured round-trip time gets longer.
	Attempt time.Duration
	// Hedge is how long a read or write of a register waits for the replicas that it asked first before it asks the others
	// as well; 0 means 30 ms. While all answers are slow, it waits longer.
	Hedge time.Duration
	// Local reads the pages that this process caches under leases; nil if it caches none.
	Local Local
	// Runs allocates preallocated small blocks in this process; nil if the process is not a node. The client tests
	// this field to find out whether it runs inside a node.
	Runs Runs
	// Pager is told which documents are watched; may be nil.
	Pager DocumentPager
	// Window is how many pieces of one large transfer are in flight at once; 0 means 8.
	Window int
	// Uptime is Options.Uptime.
	Uptime func() time.Duration
}

// Local reads the pages that this process caches under leases, without sending a message.
type Local interface {
	// Read fills p with the bytes at address a of a company. If txn is not zero, they must belong to that transaction's part of an
	// allocation; otherwise to an allocation that begins in that company. If Read returns false, the caller must ask another node,
	// and p may have been modified. Read must be safe for concurrent use, and must not block.
	Read(a message.Addr, txn message.Txn, p []byte) bool
}

// WithDefaults returns a copy of c with the defaults in place of zeros.
func (c Config) WithDefaults() Config {
	c.Attempt = cmp.Or(c.Attempt, 120*time.Millisecond)
	c.Hedge = cmp.Or(c.Hedge, registers.DefaultHedge)
	c.Window = cmp.Or(c.Window, 8)
	return c
}

// Heap is a client of one heap. It is safe for concurrent use. The package comment lists its methods by subject.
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

	dir          atomic.Pointer[message.Directory] // the cached directory; setDirectory changes it, under mu
	trace        atomic.Pointer[func(Event)]       // set by SetTrace
	hasSpans     atomic.Bool                       // the field spans is not empty; changes under mu
	inDoubt      atomic.Pointer[inDoubtRequest]    // the last request with an unknown outcome, for Again
	waitNotified atomic.Bool                       // a request has sent a notice that it is waiting, and has not succeeded since
	confirming   atomic.Bool                       // refresh is confirming an older directory; this keeps it from recursing
	homeOverride atomic.Uint32                     // 1 + the ID of the node that chooseHome uses instead of cfg.Home, or 0

	keys    kv.Store      // the key-value layer below tables and documents
	watches *keywatch.Hub // shared with derived Heaps

	mu        sync.Mutex        // guards the next four fields
	dirSum    uint64            // the checksum of dir, for RepairDirectory
	freeSpace packing.Estimates // of each company
	spans     span.Lists        // the cached block lists of allocations that span companies
	notice    func(string)      // set by SetNotice

	// Deduplication. A company recognizes a repeated request by the client ID (id) and a sequence number.
	seqs sequenceNumbers

	// A Heap from New is long-lived. For work that needs a client ID of its own, a short-lived Heap is derived from it. Which of
	// the following fields are set depends on that work: a call with an idempotency key, one attempt at a transaction
	// (commitOnce), or a keyed change of the directory (idempotency.Decide).
	attempt     idempotency.Attempt      // the key and age that a keyed request states in all its messages
	steps       *txSteps                 // set if this Heap serves one attempt of commitOnce, which retries a transaction
	key         *idempotency.Key         // of a Heap from Idempotent; nil otherwise
	commitPoint *idempotency.CommitPoint // set if this Heap makes a keyed change of the directory
	parent      *Heap                    // the long-lived Heap that this one was derived from; nil if this is one

	progress idempotency.Progress // how many attempts at each transaction commitOnce has seen fail, so that it can skip them

	fetches   directoryFetches // of refresh; derived Heaps use their parent's
	transfers recentTransfers  // lets a series of large reads or writes share one bounds check
	lastRows  rememberedRows   // what a listing shows for a company that has become unavailable

	// Shared with derived Heaps.
	latency    *latencies
	holds      *holdWatch
	leaders    *rpc.LeaderCache
	leases     *leases.Cache
	prealloc   *preallocCache
	background *background
	requests   *sync.Pool // of *request
}

// New returns a Heap for a Config. It sends nothing.
func New(cfg Config) (*Heap, error) {
	h := &Heap{
		cfg:      cfg.WithDefaults(),
		latency:  &latencies{},
		holds:    &holdWatch{},
		leaders:  &rpc.LeaderCache{},
		requests: newRequestPool(),
	}
	if _, err := rand.Read(h.id[:]); err != nil {
		return nil, fmt.Errorf("generate a client ID: %w", err)
	}

	h.keys.InitRoutes()
	h.bind(nil)
	h.leases = &leases.Cache{}
	h.prealloc = &preallocCache{}
	h.background = newBackground()
	h.seqs.Reset()
	h.setDirectory(cfg.Directory)
	return h, nil
}

// bind connects the embedded feature clients to h. from is the Heap that h is derived from, or nil. A derived Heap must
// not keep a client that points to from: its requests would carry the wrong client ID.
func (h *Heap) bind(from *Heap) {
	h.ForNodes = ForNodes{h}
	c := caller{h}
	h.NameClient = names.New(c)
	h.LeaseClient = leases.New(c)
	h.MapClient = mapped.New(c)
	h.JobClient = jobs.New(c)
	h.ProofClient = proofs.New(c)
	h.BatchClient = batches.New(c)

	h.bindTables(from)
	h.bindLocks(from)
	h.bindDocuments(from)
	h.PagerClient = pagers.New(&h.keys, h.leaders, h.LockClient)
	h.bindTransfer(from)
	h.bindSnapshots(from)
	h.bindRegisters(from)
	h.bindAdmin(from)
}

// Home returns the user's node: the one that Dial connected to or, while that one is unreachable, the next reachable one.
func (h *Heap) Home() message.NodeID {
	if override := h.homeOverride.Load(); override != 0 {
		return message.NodeID(override - 1)
	}
	return h.cfg.Home
}

// chooseHome makes Home the first live node, starting from cfg.Home. The client inside a node never changes its home.
func (h *Heap) chooseHome(alive func(message.NodeID) bool) {
	inNode := h.cfg.Runs != nil
	if h.cfg.Home == message.NoNode || inNode {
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

// SetTrace makes later calls report each message to f; nil turns tracing off. Several goroutines may call f at once.
func (h *Heap) SetTrace(f func(Event)) {
	if f == nil {
		h.trace.Store(nil)
		return
	}
	h.trace.Store(&f)
}

// SetNotice makes the client call f with a line for the user when a call waits longer than an election takes; nil turns notices
// off. Calls that wait at the same time produce one notice. Several goroutines may call f at once.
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

// setDirectory adopts d unless the client already has a newer directory.
func (h *Heap) setDirectory(d *message.Directory) {
	if d == nil {
		return
	}
	if h.cfg.Spread && d.Settings.Packed { // this client treats the cluster as not packed
		d = new(*d) // a copy, because the caller may share d
		d.Settings.Packed = false
	}

	h.mu.Lock()
	known := h.directory()
	newer := known == nil || d.Epoch >= known.Epoch
	if newer {
		h.storeDirectory(d)
		h.freeSpace.Learn(d)
	}
	h.mu.Unlock()

	if h.parent != nil { // the parent's next request must see what this Heap has changed
		h.parent.setDirectory(d)
		return
	}

	// The register client and the carrier are shared, so only the long-lived Heap updates them.
	registers.Learn(h.RegisterClient, d.Registers)
	if newer {
		h.cfg.Carrier.SetDirectory(d)
	}
}

// storeDirectory replaces the cached directory. The caller holds h.mu.
func (h *Heap) storeDirectory(d *message.Directory) {
	isNew := h.dir.Swap(d) != d // a new sum of the same value would cover its damage
	if isNew && h.parent == nil {
		h.dirSum = integrity.DeepSum(d)
	}
}

func (h *Heap) directory() *message.Directory { return h.dir.Load() }
