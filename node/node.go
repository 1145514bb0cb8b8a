package node

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/documents"
	"dmalloc/internal/server/leases/holder"
	"dmalloc/internal/server/leases/lessor"
	"dmalloc/internal/server/snapshots"

	"github.com/gofrs/flock"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/cluster/packer"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/company/naming"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/spill"
	"dmalloc/internal/server/company/sqlview"
	"dmalloc/internal/server/company/tasks"
	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/server/observe/audit"
	"dmalloc/internal/server/observe/raftstate"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/server/observe/statuswatch"
	"dmalloc/internal/server/programs/job"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/receipts"
	"dmalloc/internal/server/tables/fence"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Config configures a node.
type Config struct {
	ID          message.NodeID
	Settings    message.Settings
	Hosts       []string // the hosts of the cluster's initial nodes, by ID
	Host        string   // this node's host, if it was added later or may have moved
	Zone        string   // this node's zone; "" keeps the recorded one
	Dir         string   // the data directory, which persists across restarts
	Listener    net.Listener
	HTTP        net.Listener
	Incarnation uint64
	Join        bool // the node was added later or lost its disk: start the replicas that the directory assigns to this incarnation
	// JoinDirectory is the directory of the cluster that a node joins by itself. It is then the node's only source of addresses. If it is
	// nil, the launcher supplies them.
	JoinDirectory *message.Directory
	// Discovery makes the node find the others itself. If it is nil, addresses come from the launcher or the directory.
	Discovery *discovery.Peers
	Founders  []founding.Founder // of a cluster that was created without a launcher
	Drills    bool               // a node without a launcher accepts injected faults
	// CheckLastStart is called with the directory's entry for this node, before the node records its start there. An error stops
	// the node. It may be nil.
	CheckLastStart func(recorded message.Node) error

	Control     string // where the launcher listens; empty if there is none
	Peers       []message.Node
	Faults      faults.View // the faults to inject from the start
	Log         *slog.Logger
	Journal     func() []byte // returns the last lines of Log, for JOURNAL; may be nil
	AlignTimers bool          // align timers, so that an idle node wakes less often; may delay the start by 100 ms
	Debug       bool          // serve profiles over HTTP
	// Progress is as in owner.Config.
	Progress func(text string)
	// SetGCLimits sets the garbage collector's memory limit in bytes, and the percentage by which the Go heap may grow. It may be nil.
	SetGCLimits func(limit uint64, growth int)
	Memory      uint64 // the --memory of this start; 0 keeps the node's last one
	// Spill is a directory for the heap's pages, so that they need not fit into memory. If it is empty, they stay in memory.
	Spill   string
	Certs   *certs.Config       // for all listeners and connections; nil disables TLS
	Tokens  [][]byte            // from web.ReadTokens; if there are any, an HTTP request must present one
	Guard   *auth.Guard         // authenticates connections to Listener if there are no certificates; nil accepts all
	Origins []string            // sites whose pages may use documents
	Pagers  []message.PagerHost // the hosts that namespaces with a remote pager may call
	Version string

	PublicURLs []string // addresses at which a reverse proxy serves the cluster

	// Dial connects to other nodes, and Uptime is the clock of leases. nil means TCP and the machine's uptime. Tests replace both
	// to run a cluster in virtual time.
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	Uptime func() time.Duration
	// MaxSpill is spill.Config.MaxSize. A test that runs many nodes in one process would run out of address space.
	MaxSpill int
	// DiskSpace returns the free and the total bytes of the disk that holds Dir. nil means those of the file system.
	DiskSpace func() (free, total uint64)
	// AwaitDisk, if not nil, is called before new Raft entries are synced, a Raft snapshot is written or the disk is probed.
	// Tests sleep in it. An injected slow disk sleeps under locks, which would stop virtual time.
	AwaitDisk func()
	// ReadCPU reads the times of the processors. With nil, load never puts more companies to use.
	ReadCPU func() cgroup.CPU
}

// Node is one running node.
type Node struct {
	cfg        Config
	lock       *flock.Flock
	identity   *identity
	transport  *transport.Transport
	owners     *owner.Host
	inbox      owner.Inbox
	table      *sqlview.Table
	heap       *client.Heap
	web        *web.Server
	memory     memoryTuner
	spill      *spill.File // holds the companies' pages; nil if they are in memory
	stats      *stats.Stats
	audit      *audit.Log
	started    time.Time
	querySlots chan struct{} // semaphore for runSlow
	polled     tasks.Set     // the queries that have no time limit
	control    *client.Control
	keeper     *quorum.Server
	latency    *latency.Monitor
	members    *member.Members
	stalls     *stall.Watch
	nearHeap   *client.Heap // prefers this node's own replicas, for jobs

	// services has the handlers and hooks of all features. The fields below it are those that the node also calls by name.
	services    service.Set
	lessor      *lessor.Lessor
	holder      *holder.Holder
	runs        *holder.Allocator
	receipts    *receipts.Ledger
	documents   *documents.Service
	snapshots   *snapshots.Service
	names       *naming.Server
	fence       *fence.Guard
	jobs        *job.Runner
	statusWatch *statuswatch.Server
	recorder    *recorder.Recorder
	resources   *resources.Service
	packer      *packer.Service
	raftState   *raftstate.Server

	directory       atomic.Pointer[message.Directory]
	directorySource atomic.Pointer[message.Directory] // the value from which directory was derived
	directoryJSON   atomic.Pointer[encodedDirectory]
	launcherPeers   atomic.Pointer[[]message.Node] // addresses from the launcher
	discoveredPeers atomic.Pointer[[]message.Node] // addresses from package discovery

	unannounced unannouncedGenerations
	startErrors sync.Map // by replicaKey: the last error in saving, fetching or loading its state, or nil
	inflight    inflight // repeatable requests that are not answered yet
	readiness   readiness

	assignMu     wait.Mutex               // serializes changes to this node's replica assignments
	removable    map[replicaKey]bool      // local replicas that their companies have confirmed to be non-members
	failedStarts map[replicaKey]time.Time // when a replica last failed to start
	sealing      map[replicaKey]bool      // seeded replicas whose first Raft snapshot is being taken

	disk      faultfs.Switch // injects disk faults under the log and the registers
	clockSkew atomic.Int64   // injected skew, in nanoseconds

	held      atomic.Pointer[message.CompanyID] // the company under the fault `raft hold`
	rounds    chan chan struct{}                // reconcileLoop closes each at the end of its next round
	replyLoss atomic.Uint64                     // the probability of the injected fault `drop replies`, as the bits of a float64

	open               atomic.Bool       // the replicas are open, so requests can be served
	founding           atomic.Bool       // this is a founder's first start, and it can answer PEER
	starting           atomic.Bool       // a node without a launcher has not caught up yet: see Rejoin
	loaded             atomic.Bool       // Ready has waited for the replicas
	copied             atomic.Bool       // since its start, the node has once had every copy that it can get
	stopping           atomic.Bool       // Drain has begun
	openJobs           atomic.Int64      // requests for jobs that are not answered yet
	reportingRegisters atomic.Bool       // the task of reportRegisters is running
	movingRegisters    atomic.Bool       // the task of moveRegisters is running
	planning           atomic.Bool       // the task of planPlacement is running
	membershipChanges  membershipChanges // used only by that task
	checkingMembership atomic.Bool       // the task of checkMembership is running
	refreshing         atomic.Bool       // a task is fetching the directory, because a caller had a newer one
	announced          chan struct{}     // closed when the directory has recorded this start
	left               chan struct{}     // closed when the directory says that this node has left
	leftOnce           sync.Once

	wake             chan struct{} // wakes reconcileLoop; capacity 1
	peersMu          sync.Mutex    // serializes updatePeers, and guards peers and nodeIDs
	peers            map[message.NodeID]transport.Peer
	nodeIDs          []message.NodeID
	master           master                     // used if a user has made this node the master
	balancer         leaderBalancer             // used only by reconcileLoop, except for its atomic flags
	preferredPending map[message.CompanyID]bool // companies to transfer to their preferred owner; used only by reconcileLoop

	taskMu sync.Mutex // guards closed, so that no task starts after Close has begun waiting
	closed bool

	failure chan error // the first fatal error; capacity 1
	ctx     context.Context
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
}

const maxQueries = 8 + tasks.MaxRunning // concurrent slow requests, such as SQL and LOG; further ones get Busy

// Start opens the node's files and begins to serve. It returns before the node has caught up: see Ready.
func Start(cfg Config) (_ *Node, err error) {
	if message.AcksDefault.All(cfg.Settings.Acks) {
		cfg.Settings.Runs = 0 // no owner acknowledges an allocation from preallocated blocks
	}
	if cfg.DiskSpace == nil {
		cfg.DiskSpace = func() (free, total uint64) { return resources.DiskSpace(cfg.Dir) }
	}

	n := newNode(cfg)
	defer func() {
		if err != nil {
			n.Close()
		}
	}()

	if err := n.openFiles(); err != nil {
		return nil, err
	}
	if err := n.openSpill(); err != nil {
		return nil, err
	}
	initial := ring.Plan(cfg.Settings, cfg.Hosts)
	n.directory.Store(initial)
	n.table = sqlview.New()

	if err := n.openServices(); err != nil {
		return nil, err
	}
	if err := n.openTransport(); err != nil {
		return nil, err
	}
	if cfg.JoinDirectory != nil {
		n.adoptDirectory(cfg.JoinDirectory)
	}
	n.SetPeers(cfg.Peers, nil)
	n.SetFaults(cfg.Faults)
	n.control = client.NewControl(cfg.Control, client.Options{Certs: cfg.Certs})
	if err := n.openMembers(n.directory.Load()); err != nil {
		return nil, err
	}

	n.table.Watched = func() []message.Watched { return n.heap.Watched() }
	n.table.Documents = n.documents.List
	n.memory.cached = n.holder
	if err := n.openClients(); err != nil {
		return nil, err
	}

	// After a restart, an early reply to PEER would omit the starts that the log records (FOUNDING3).
	n.founding.Store(n.identity.Boot == 1 && !cfg.Join && !n.addedLater())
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
		cfg:               cfg,
		stats:             stats.New(),
		started:           time.Now(),
		querySlots:        make(chan struct{}, maxQueries),
		failure:           make(chan error, 1),
		left:              make(chan struct{}),
		announced:         make(chan struct{}),
		preferredPending:  map[message.CompanyID]bool{},
		removable:         map[replicaKey]bool{},
		failedStarts:      map[replicaKey]time.Time{},
		sealing:           map[replicaKey]bool{},
		membershipChanges: membershipChanges{},
		wake:              make(chan struct{}, 1),
		rounds:            make(chan chan struct{}),
	}
	n.latency = latency.New(latency.Config{
		Self:        cfg.ID,
		Directory:   n.directory.Load,
		Send:        host{n}.sendReport,
		ObserveSync: n.stats.LogSync.Add,
		Suspected:   func(id message.NodeID) bool { return n.members.State(id) == member.Suspect },
	})
	n.ctx, n.cancel = context.WithCancel(wait.WithAllowance(context.Background(), n.latency.Allowance))
	n.audit = audit.New(cfg.Log, n.directory.Load)
	n.starting.Store(cfg.Discovery != nil)
	return n
}

// openClients creates the node's own clients.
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
	n.heap, err = client.New(c)
	if err != nil {
		return err
	}

	c.Near = true
	n.nearHeap, err = client.New(c)
	if err != nil {
		return err
	}
	n.nearHeap.SignAs(n.heap)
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

// openLog opens the Raft log.
func (n *Node) openLog() (err error) {
	owner.LogTo(n.cfg.Log)
	stored := n.identity.Version // after a restart, the directory does not show an upgrade until its log is replayed
	n.owners, err = owner.Open(owner.Config{
		Node:        n.cfg.ID,
		Incarnation: n.cfg.Incarnation,
		Settings:    n.cfg.Settings,

		// Storage.
		Dir:           n.cfg.Dir,
		Disk:          &n.disk,
		AwaitDisk:     n.cfg.AwaitDisk,
		DiskLow:       n.resources.DiskLow,
		Journal:       n.identity.journal(),
		Leaving:       n.identity.beingDeleted(),
		BeforeCompact: n.receipts.Sync,

		// The network.
		Carrier:      host{n},
		Inbox:        &n.inbox,
		Ask:          host{n}.send,
		BatchReplies: n.transport.BatchReplies,

		// Time.
		Now:          n.now,
		Uptime:       n.cfg.Uptime,
		Latency:      n.latency,
		Stalls:       n.stalls,
		AlignTimers:  n.cfg.AlignTimers,
		StartupGrace: n.startupGrace(),

		// What the replicas ask the node.
		Held:         n.held.Load(),
		Format:       func() int { return max(stored, n.directory.Load().Format()) },
		VersionFloor: func() uint64 { return n.directory.Load().VersionFloor },
		IncarnationOf: func(id message.NodeID) uint64 {
			return cmp.Or(n.directory.Load().Node(id), &message.Node{}).Incarnation
		},

		// What the replicas tell the node.
		Observer:         host{n},
		Failed:           n.fail,
		Progress:         n.cfg.Progress,
		OnLeader:         n.onLeaderChange,
		OnVote:           n.statusWatch.RecordVote,
		OnBallot:         n.raftState.Count,
		Recorder:         n.recorder,
		ObserveReadIndex: n.stats.ReadIndex.Add,
		ObserveStages:    n.audit.Stages,
		ObserveEntry: func(wait, commit time.Duration) {
			n.stats.Queue.Add(wait)
			n.stats.Commit.Add(commit)
		},
	})
	return err
}

// openOwners starts the replicas in the Raft log. On a new node, it starts the initial replicas.
func (n *Node) openOwners(initial *message.Directory) error {
	if n.identity.journal() == owner.NewJournal { // record the journal before anything is written to it
		n.identity.Journal = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}

	for _, c := range initial.Companies {
		n.owners.SetReplicaNodes(c.ID, c.Owners)
	}
	for _, k := range n.identity.Replicas {
		if k.Started && !k.Removed && !n.owners.HasLog(k.Company, k.Generation, k.Replica) {
			return message.Errorf(message.Corrupt, "node %s has lost the Raft log of company %s; run `revive %s --wipe`", n.cfg.ID, k.Company, n.cfg.ID)
		}
	}

	all := n.storedAssignments(initial)

	if err := n.owners.Prepare(all...); err != nil {
		return err
	}
	if n.founding.Load() { // one save instead of one in each markStarted
		for _, s := range all {
			n.identity.find(s.Company, s.Replica).Started = true
		}
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}
	for _, s := range all {
		if err := n.startReplica(s); err != nil {
			return err
		}
	}
	return nil
}

// storedAssignments returns the replicas to start, according to the identity file.
func (n *Node) storedAssignments(initial *message.Directory) (all []owner.Assignment) {
	for _, k := range slices.Clone(n.identity.Replicas) {
		if k.Removed {
			continue // reconcileAssignments deletes it
		}

		c := initial.Company(k.Company)
		founds := !n.owners.HasLog(k.Company, k.Generation, k.Replica) && !k.Joined
		if founds && (c == nil || k.Generation > 0) {
			n.identity.forget(k.Company, k.Replica) // only the directory has the other founders of such a company
			continue
		}

		assignment := owner.Assignment{
			Company:    k.Company,
			Generation: k.Generation,
			Replica:    k.Replica,
			Voting:     !k.Joined,
			Join:       k.Joined && !k.Started,
			Seeded:     k.Seeded,
		}
		if k.Seeded {
			n.snapshots.AttachSeed(&assignment)
		}
		if founds {
			for _, o := range c.Owners {
				assignment.Founders = append(assignment.Founders, message.Founder{Node: o.Node, Replica: o.Replica})
			}
		}
		all = append(all, assignment)
	}
	return all
}

// newMachine returns the state machine of a company, in the state before its first log entry.
func (n *Node) newMachine(id message.CompanyID) owner.Machine {
	initial := ring.Plan(n.cfg.Settings, n.cfg.Hosts)
	if id == 0 {
		// Settings that may change between starts must not be part of the replicated state.
		initial.Settings.ReplaceAfter = 0
		initial.Settings.Cache = 0
		initial.Settings.WriteBack = false
		initial.Settings.Runs = 0
		initial.Settings.Acks = message.AcksMajority.String()
		return owner.NewDirectory(initial)
	}

	cfg := company.Config{ID: id} // a company that was founded later gets its capacity from its log
	if c := initial.Company(id); c != nil {
		cfg = company.Config{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity}
	}
	cfg.Arena = n.arena()
	cfg.Cluster = n.cfg.Settings.Cluster
	cfg.Thresholds = &n.cfg.Settings.Thresholds
	return owner.NewHeap(cfg)
}

// startReplica starts a replica. It records the replica in the identity file first, and marks it as started afterward.
func (n *Node) startReplica(s owner.Assignment) error {
	state := n.newMachine(s.Company)

	if n.identity.find(s.Company, s.Replica) == nil {
		n.identity.Replicas = append(n.identity.Replicas, replicaRecord{
			Company:    s.Company,
			Generation: s.Generation,
			Replica:    s.Replica,
			Joined:     s.Join,
			Seeded:     s.Seeded,
		})
		if err := n.identity.save(n.cfg.Dir); err != nil {
			n.identity.forget(s.Company, s.Replica) // an unrecorded replica must not start
			return err
		}
	}

	foundsGeneration := s.Generation > 0 && len(s.Founders) > 0
	if s.Seeded || foundsGeneration {
		n.unannounced.begin(s.Company, s.Replica)
	}
	n.documents.ResetFeed(s.Company) // the feed may belong to an earlier replica on this node
	r, err := n.owners.Start(s, state)
	if err != nil {
		return err
	}
	if s.Company != 0 {
		n.table.Attach(s.Company, pageTableSource{r})
		n.receipts.Adopt(r) // from a seed
	}
	return n.markStarted(s.Company, s.Replica)
}

// markStarted records that a replica has a log. From then on, the node refuses to start if that log is missing.
func (n *Node) markStarted(id message.CompanyID, replica uint64) error {
	k := n.identity.find(id, replica)
	if k.Started {
		return nil
	}
	k.Started = true
	err := n.identity.save(n.cfg.Dir)
	if err != nil {
		k.Started = false // retry at the next tick
	}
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
			h.StopBackground()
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
	if n.keeper != nil {
		_ = n.keeper.Close()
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

// flushAndRelease writes back live documents, and releases leases and preallocated blocks. It needs the other nodes.
func (n *Node) flushAndRelease() {
	n.documents.BeginShutdown()
	ctx, cancel := wait.Within(n.ctx, releaseTimeout)
	defer cancel()

	var last sync.WaitGroup
	last.Go(func() { n.documents.Shutdown(n.ctx) }) // first, because the other owners may be about to stop too
	last.Go(func() { n.runs.EndSession(ctx) })
	last.Go(func() { n.awaitFlushes(ctx) })
	n.holder.ReleaseAll(ctx)
	last.Wait()
}
