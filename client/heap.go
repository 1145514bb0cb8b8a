package client

import (
	"context"
	"time"

	"dmalloc/client/admin"
	"dmalloc/client/batches"
	"dmalloc/client/documents"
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
	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/keywatch"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/runs"
	"dmalloc/internal/command/listing"
	"dmalloc/message"
)

// The parts that a node provides for its own client.
type (
	// Carrier delivers messages to nodes.
	Carrier = rpc.Carrier
	// LocalPages is a node's cache of leased pages.
	LocalPages = memory.Local
	// LocalRuns is a node's store of preallocated blocks.
	LocalRuns = runs.Local
)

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
	Local LocalPages
	// Runs allocates preallocated small blocks in this process; nil if the process is not a node. The client tests
	// this field to find out whether it runs inside a node.
	Runs LocalRuns
	// Pager is told which documents are watched; may be nil.
	Pager DocumentPager
	// Window is how many pieces of one large transfer are in flight at once; 0 means 8.
	Window int
	// Uptime is Options.Uptime.
	Uptime func() time.Duration
}

// Heap is a client of one heap. It is safe for concurrent use. The package comment lists its methods by subject.
type Heap struct {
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
	ForCommands

	// These are the layers on which the features are built. They are for dmalloc's own processes, and change between releases.
	RPC    *rpc.Client
	Memory *memory.Client
	Store  *kv.Store

	base     *Heap // the long-lived Heap: this one, or the one from which it is derived
	runs     *runs.Client
	progress *commit.Progress
}

// New returns a Heap for a Config. It sends nothing.
func New(cfg Config) *Heap {
	h := &Heap{progress: new(commit.Progress)}
	h.base = h
	launcher := admin.Launcher{States: cfg.States, Faults: cfg.Faults, Chronicle: cfg.Chronicle}
	h.RPC = rpc.New(rpc.Config{
		Carrier:   cfg.Carrier,
		Directory: cfg.Directory,
		Home:      cfg.Home,
		InNode:    cfg.Runs != nil,
		HomeFirst: cfg.HomeFirst,
		Near:      cfg.Near,
		Confirm:   cfg.Confirm,
		Spread:    cfg.Spread,
		Attempt:   cfg.Attempt,
		Advise:    launcher.Advice,
		FindOutage: func(ctx context.Context, overdue bool) listing.Outage {
			return admin.FindOutage(ctx, h.AdminClient, overdue)
		},
	})

	// Each part depends only on those above it.
	h.runs = runs.New(h.RPC, cfg.Runs)
	h.RegisterClient = registers.New(h.RPC, registers.Config{Suspected: cfg.Doubt, Hedge: cfg.Hedge})
	h.AdminClient = admin.New(h.RPC, launcher, h.RegisterClient, h.runs)
	h.Memory = memory.New(h.RPC, memory.Config{Admin: h.AdminClient, Runs: h.runs, Local: cfg.Local, Window: cfg.Window})

	h.Store = kv.New(h.RPC)
	watches := keywatch.New(h.Store)
	h.TableClient = tables.New(h.Store, watches)
	h.DocumentClient = documents.New(h.Store, cfg.Pager)
	h.LockClient = locks.New(locks.Config{Store: h.Store, Watches: watches, Uptime: cfg.Uptime})

	h.addStatelessFeatures()
	h.SnapshotClient = snapshots.New(h.RPC, snapshots.Contents{
		Tables:    h.Store,
		Names:     h.NameClient,
		Locks:     h.LockClient,
		Mapped:    h.MapClient,
		Registers: h.RegisterClient,
	})
	return h
}

// derive returns a Heap that works through cl, a client that is derived from h.RPC. The features share their state with those of h.
func (h *Heap) derive(cl *rpc.Client) *Heap {
	base := h.base
	k := &Heap{RPC: cl, Memory: base.Memory.On(cl), Store: base.Store.On(cl), base: base, runs: base.runs, progress: base.progress}
	k.RegisterClient = registers.Derive(base.RegisterClient, cl)
	k.AdminClient = admin.Derive(base.AdminClient, cl)
	k.TableClient = tables.Derive(&base.TableClient, k.Store)
	k.DocumentClient = documents.Derive(&base.DocumentClient, k.Store)
	k.LockClient = locks.Derive(base.LockClient, k.Store)
	k.SnapshotClient = snapshots.Derive(base.SnapshotClient, cl)
	k.addStatelessFeatures()
	return k
}

func (h *Heap) addStatelessFeatures() {
	h.ForCommands = ForCommands{h}
	h.NameClient = h.Memory.Names
	h.BatchClient = batches.New(h.Memory)
	h.LeaseClient = leases.New(h.Memory)
	h.MapClient = mapped.New(h.Memory)
	h.ProofClient = proofs.New(h.RPC)
	h.JobClient = jobs.New(h.RPC, h.base.RegisterClient)
	h.PagerClient = pagers.New(h.Store, h.LockClient)
	h.TransferClient = transfer.New(h.Store, &h.DocumentClient)
}

// Stop ends the background work of a Heap from New, and releases the locks that renew themselves. Conn.Close includes it.
func Stop(h *Heap) {
	locks.Close(h.LockClient)
	h.RPC.Stop()
}

// Home returns the user's node: the one that Dial connected to or, while that one is unreachable, the next reachable one.
func (h *Heap) Home() message.NodeID { return h.RPC.Home() }

// SetTrace makes later calls report each message to f; nil turns tracing off. Several goroutines may call f at once.
func (h *Heap) SetTrace(f func(Event)) { h.RPC.SetTrace(f) }

// SetNotice makes the client call f with a line for the user when a call waits longer than an election takes; nil turns notices
// off. Calls that wait at the same time produce one notice. Several goroutines may call f at once.
func (h *Heap) SetNotice(f func(string)) { h.RPC.SetNotice(f) }
