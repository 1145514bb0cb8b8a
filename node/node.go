package node

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"dmalloc/client"
	"dmalloc/client/registers"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/cluster/leadership"
	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/cluster/packer"
	"dmalloc/internal/server/cluster/placement"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/cluster/upgrade"
	"dmalloc/internal/server/company/crosscheck"
	"dmalloc/internal/server/company/naming"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/recovery"
	"dmalloc/internal/server/company/repair"
	"dmalloc/internal/server/company/spill"
	"dmalloc/internal/server/company/sqlview"
	"dmalloc/internal/server/company/tasks"
	"dmalloc/internal/server/documents"
	"dmalloc/internal/server/leases/holder"
	"dmalloc/internal/server/leases/lessor"
	"dmalloc/internal/server/observe/audit"
	"dmalloc/internal/server/observe/raftstate"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/server/observe/statuswatch"
	"dmalloc/internal/server/programs/job"
	"dmalloc/internal/server/registers/keeper"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots"
	"dmalloc/internal/server/snapshots/receipts"
	"dmalloc/internal/server/tables/fence"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Node is one running node. It holds what startup, dispatch and the reconcile loop need. Each feature keeps its state in its service.
type Node struct {
	cfg     Config
	started time.Time

	generations generationClock // since when the last restore or recovery has been in force

	// The data directory, and the replicas in it.
	lock     *flock.Flock // keeps other processes out
	identity *identity    // whose files it holds, and which replicas
	owners   *owner.Host  // the Raft replicas
	assign   assignmentState
	spill    *spill.File    // holds the companies' pages; nil if they are in memory
	table    *sqlview.Table // the page table, for SQL

	// The network, and the node's own clients.
	transport *transport.Transport
	inbox     owner.Inbox // passes Raft's messages from the transport to the replicas
	peers     peerAddresses
	web       *web.Server // nil without an HTTP listener
	heap      *client.Heap
	nearHeap  *client.Heap    // prefers this node's own replicas, for jobs
	control   *client.Control // reaches the launcher

	// What the node observes of itself and of the others.
	members *member.Members // the failure detector
	latency *latency.Monitor
	stalls  *stall.Watch
	stats   *stats.Stats
	audit   *audit.Log

	// The cached directory (directory.go).
	directory       directoryCache
	directorySource atomic.Pointer[message.Directory] // what adoptDirectory last copied, so that it can skip the same value
	refreshing      wait.SingleTask                   // fetches the directory when a caller has a newer one

	// services has the handlers and hooks of all services (services.go). The next two groups are those that the node also calls by name.
	services service.Set

	// Services that run the cluster.
	placement *placement.Service
	transfers *leadership.Transfers
	upgrade   *upgrade.Service
	recovery  *recovery.Service
	repairs   *repair.Service
	compare   *crosscheck.Service
	resources *resources.Service
	packer    *packer.Service

	// Services of features.
	lessor      *lessor.Lessor
	holder      *holder.Holder
	runs        *holder.Allocator // serves small allocations from preallocated blocks (Settings.Runs)
	receipts    *receipts.Ledger
	documents   *documents.Service
	snapshots   *snapshots.Service
	names       *naming.Server
	fence       *fence.Guard
	registers   *keeper.Service
	jobs        *job.Runner
	statusWatch *statuswatch.Server
	recorder    *recorder.Recorder
	raftState   *raftstate.Server

	// Requests in progress.
	inflight   inflight      // repeatable requests that are not answered yet
	querySlots chan struct{} // semaphore for runSlow
	polled     tasks.Set     // the queries that have no time limit, whose clients poll for the result
	openJobs   atomic.Int64  // requests for jobs that are not answered yet
	renewals   renewals      // of the reservations of interactive transactions

	changedByOthers atomic.Bool // see message.NodeStatus.ChangedByOthers

	// The reconcile loop (reconcile.go).
	wake   chan struct{}      // wakes it; capacity 1
	rounds chan chan struct{} // awaitRound sends a channel, which the loop closes at the end of the next round
	memory memoryTuner

	faults injectedFaults

	// The phases of the node's life, from its start to its stop.
	founding  atomic.Bool   // this is a founder's first start, so it may answer PEER (discovery) before it is open
	open      atomic.Bool   // the replicas are open, so requests can be served
	announced chan struct{} // closed when the directory has recorded this start
	loaded    atomic.Bool   // Ready has waited for the replicas
	starting  atomic.Bool   // a node without a launcher has not caught up yet: see Rejoin
	copied    atomic.Bool   // the node has fetched all data that it lacked at its start: see stillCopying
	readiness readiness     // the result of the last check for /readyz
	stopping  atomic.Bool   // Drain has begun
	left      chan struct{} // closed when the directory says that this node has left
	leftOnce  sync.Once
	failure   chan error // the first fatal error; capacity 1

	// Goroutines. Close cancels ctx, and waits for tasks.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	taskMu sync.Mutex // guards closed, so that no task starts after Close has begun waiting
	closed bool
}

const maxQueries = 8 + tasks.MaxRunning // concurrent slow requests, such as SQL and LOG; further ones get Busy

// Start opens the node's files and begins to serve. It returns before the node has caught up: see Ready.
func Start(cfg Config) (_ *Node, err error) {
	// With --acks all, every owner must acknowledge each change. An allocation from preallocated blocks does not wait for any
	// owner, so preallocation is turned off.
	if message.AcksDefault.All(cfg.Settings.Acks) {
		cfg.Settings.Runs = 0
	}
	if cfg.DiskSpace == nil {
		cfg.DiskSpace = func() (free, total uint64) { return resources.DiskSpace(cfg.Dir) }
	}
	cfg.Guard = cfg.Guard.OrOwner(cfg.Insecure)

	n := newNode(cfg)
	defer func() {
		if err != nil {
			n.Close()
		}
	}()

	if err := n.openFiles(); err != nil {
		return nil, err
	}
	n.generations.open(n.started, n.identity)
	if err := n.openSpill(); err != nil {
		return nil, err
	}
	// Until it learns a newer one, the node uses the cluster's first directory, which follows from the settings alone.
	initial := ring.Plan(cfg.Settings, cfg.Hosts)
	n.directory.Store(initial)
	n.table = sqlview.New()

	// Build the services, and connect to the other nodes and to the launcher.
	if err := n.openServices(); err != nil {
		return nil, err
	}
	if err := n.openTransport(); err != nil {
		return nil, err
	}
	if cfg.JoinDirectory != nil {
		n.adoptDirectory(cfg.JoinDirectory)
	}
	n.SetPeers(cfg.Peers, nil) // no node is known to be dead yet
	n.SetFaults(cfg.Faults)
	n.control = client.NewControl(cfg.Control, client.Options{Certs: cfg.Certs})
	if err := n.openMembers(n.directory.Load()); err != nil {
		return nil, err
	}

	n.table.Watched = func() []message.Watched { return n.heap.Watched() } // a closure, because n.heap is not set yet
	n.table.Documents = n.documents.List
	n.memory.cached = n.holder
	if err := n.openClients(); err != nil {
		return nil, err
	}

	// Only a founder's first start may answer PEER before the replicas are open. After a restart, such an early reply would omit
	// the starts that the log records, and a node that has lost its log could pass for a new founder (FOUNDING3).
	n.founding.Store(n.identity.Boot == 1 && !cfg.Join && !n.addedLater())

	// Open the stored data. From n.open on, the node serves requests.
	registers := make(chan error, 1)
	go func() { registers <- n.openRegisters() }() // its syncs overlap those of the log
	err = n.openLog()
	if err := cmp.Or(<-registers, err); err != nil {
		return nil, err
	}
	if err := n.openOwners(initial); err != nil {
		return nil, err
	}
	n.open.Store(true)

	if err := n.openWeb(); err != nil {
		return nil, err
	}

	n.tasks.Go(func() { n.table.Run(n.ctx) })
	n.tasks.Go(n.announceStart)
	n.tasks.Go(n.reconcileLoop)
	n.services.Start(n.tasks.Go)
	return n, nil
}

// newNode returns a node that has opened nothing yet.
func newNode(cfg Config) *Node {
	n := &Node{
		cfg:        cfg,
		stats:      stats.New(),
		started:    time.Now(),
		querySlots: make(chan struct{}, maxQueries),
		failure:    make(chan error, 1),
		left:       make(chan struct{}),
		announced:  make(chan struct{}),
		wake:       make(chan struct{}, 1),
		rounds:     make(chan chan struct{}),
		assign: assignmentState{
			removable:    map[replicaKey]bool{},
			failedStarts: map[replicaKey]time.Time{},
			sealing:      map[replicaKey]bool{},
		},
	}
	n.latency = latency.New(latency.Config{
		Self:        cfg.ID,
		Directory:   n.directory.Load,
		Send:        host{n}.sendReport,
		ObserveSync: n.stats.LogSync.Add,
		Suspected:   func(id message.NodeID) bool { return n.members.State(id) == member.Suspect },
	})
	// Every timeout that wait.Within derives from n.ctx is extended by the measured slowness of the network and the disks.
	n.ctx, n.cancel = context.WithCancel(wait.WithAllowance(context.Background(), n.latency.Allowance))
	n.audit = audit.New(cfg.Log, n.directory.Load)
	n.starting.Store(cfg.Discovery != nil) // only a node without a launcher uses discovery
	return n
}

// openClients creates the node's own clients: n.heap, and n.nearHeap, which prefers this node's replicas.
func (n *Node) openClients() (err error) {
	c := client.Config{
		Carrier:   host{n},
		Home:      n.cfg.ID,
		HomeFirst: true,
		Directory: n.directory.Load(),
		States:    n.control.States,
		Faults:    n.control.Faults,
		Chronicle: n.control.Chronicle,
		Doubt:     n.suspectOrDead,
		Local:     n.holder,
		Runs:      n.runs,
		Uptime:    n.cfg.Uptime,
	}
	n.heap = client.New(c)

	c.Near = true
	n.nearHeap = client.New(c)
	registers.SignAs(n.nearHeap.RegisterClient, n.heap.RegisterClient)
	return nil
}

// openFiles locks the data directory, and reads or creates its identity file.
func (n *Node) openFiles() error {
	if err := os.MkdirAll(n.cfg.Dir, 0o700); err != nil {
		return message.Errorf(message.InvalidArgument, "node %s cannot use the data directory %s: %v; choose a writable directory", n.cfg.ID, n.cfg.Dir, err)
	}

	n.lock = flock.New(filepath.Join(n.cfg.Dir, "lock"))
	got, err := n.lock.TryLock()
	if err != nil {
		return message.Errorf(message.InvalidArgument, "node %s cannot lock %s: %v", n.cfg.ID, n.cfg.Dir, err)
	}
	if !got {
		return message.Errorf(message.InvalidArgument, "the data directory %s is in use by another process; stop that process first", n.cfg.Dir)
	}

	// If the data directory is new, the node gets the replicas that the cluster's first directory assigns to it.
	var replicas []replicaRecord
	if !n.cfg.Join {
		for _, c := range ring.Plan(n.cfg.Settings, n.cfg.Hosts).Companies {
			for _, o := range c.Owners {
				if o.Node == n.cfg.ID {
					replicas = append(replicas, replicaRecord{Company: c.ID, Replica: o.Replica})
				}
			}
		}
	}
	n.identity, err = openIdentity(n.cfg.Dir, n.cfg, replicas)
	return err
}

// spawn starts a goroutine that Close waits for. It returns false once Close has begun.
func (n *Node) spawn(f func()) bool {
	n.taskMu.Lock()
	defer n.taskMu.Unlock()
	if n.closed {
		return false
	}
	n.tasks.Go(f)
	return true
}

// Heap returns the client for code in the node's own process. It reads leased blocks without sending a message.
func (n *Node) Heap() *client.Heap { return n.heap }

// Failed returns a channel that receives the error for which the node must stop.
func (n *Node) Failed() <-chan error { return n.failure }

// fail reports a fatal error on the channel of Failed. Only the first one is kept.
func (n *Node) fail(err error) {
	select {
	case n.failure <- err:
	default:
	}
}

// releaseTimeout is how long a stopping node tries to release its leases.
const releaseTimeout = time.Second

// Close stops the node and waits for all its goroutines.
func (n *Node) Close() {
	if n.open.Load() {
		n.flushAndRelease()
	}

	// End the goroutines.
	n.taskMu.Lock()
	n.closed = true
	n.taskMu.Unlock()
	n.cancel()
	if n.jobs != nil {
		n.jobs.Close()
	}
	if n.web != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_ = n.web.Close(ctx)
		cancel()
	}
	n.tasks.Wait()

	// Close what they have used. After a failed start, some of it does not exist.
	for _, h := range []*client.Heap{n.heap, n.nearHeap} {
		if h != nil {
			client.Stop(h)
		}
	}
	if n.runs != nil {
		n.runs.Close()
	}
	if n.members != nil {
		n.members.Close()
	}
	if n.owners != nil {
		n.owners.Close()
	}
	if n.registers.IsOpen() {
		_ = n.registers.Replica().Close()
	}
	_ = n.services.Close()
	if n.transport != nil {
		_ = n.transport.Close()
	}
	if n.control != nil {
		n.control.Close()
	}
	if n.table != nil {
		_ = n.table.Close()
	}
	if n.lock != nil {
		_ = n.lock.Unlock()
	}
}

// flushAndRelease writes back live documents, and releases leases and preallocated blocks. The steps run concurrently. They need
// the other nodes, which may be about to stop too, so Close calls it before anything else.
func (n *Node) flushAndRelease() {
	n.documents.BeginShutdown()
	ctx, cancel := wait.Within(n.ctx, releaseTimeout)
	defer cancel()

	var last sync.WaitGroup
	last.Go(func() { n.documents.Shutdown(n.ctx) }) // writes back the live documents
	last.Go(func() { n.runs.EndSession(ctx) })      // returns the unused preallocated blocks
	last.Go(func() { n.awaitFlushes(ctx) })         // lets the other nodes write their cached data to this node's replicas
	n.holder.ReleaseAll(ctx)
	last.Wait()
}
