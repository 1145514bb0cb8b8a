package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/documents"
	"dmalloc/internal/server/holder"
	"dmalloc/internal/server/lessor"
	"dmalloc/internal/server/snapshots"

	"github.com/gofrs/flock"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/election"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/fault"
	"dmalloc/internal/core/founding"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/server/discovery"
	"dmalloc/internal/server/faultfs"
	"dmalloc/internal/server/fence"
	"dmalloc/internal/server/job"
	"dmalloc/internal/server/member"
	"dmalloc/internal/server/naming"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/pagetable"
	"dmalloc/internal/server/quorum"
	"dmalloc/internal/server/receipts"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/spill"
	"dmalloc/internal/server/stats"
	"dmalloc/internal/server/statuswatch"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Config is what a node needs.
type Config struct {
	ID          message.NodeID
	Settings    message.Settings
	Hosts       []string // of the nodes that the cluster was made with, by id
	Host        string   // this node's own, if it came later or may have moved
	Dir         string   // the node's own, kept between its starts
	Listener    net.Listener
	HTTP        net.Listener
	Incarnation uint64
	Join        bool // the node came later or lost its disk: take up the replicas that the directory gives this incarnation
	// Found is the directory of the cluster that a node joins by itself. Nobody tells it where the others are: it goes
	// by the directory alone. nil: the launcher tells.
	Found *message.Directory
	// Discovery has the node find the others itself. If it is nil, addresses come from the launcher or the directory.
	Discovery *discovery.Peers
	Founders  []founding.Founder // of a cluster that was created without a launcher
	Drills    bool               // a node without a launcher accepts injected faults
	// Announcing is called with the directory's entry for this node, before the node records its start there. An error stops
	// the node. It may be nil.
	Announcing func(recorded message.Node) error

	Control string // where the launcher listens; empty if there is none
	Peers   []message.Node
	Faults  fault.View // what is wrong on purpose from the start
	Log     *slog.Logger
	Journal func() []byte // the last lines of Log, for JOURNAL; nil if nobody keeps them
	OnGrid  bool          // the start may take 100 ms longer, for fewer wake-ups at rest
	Debug   bool          // profiles over HTTP
	// Collect tells the garbage collector how many bytes it should stay within, and by how many percent the heap may grow; nil: nothing does.
	Collect func(limit uint64, growth int)
	// Spill is a directory for the pages of the heap, so that they need not fit into memory; empty: they are in memory.
	Spill   string
	Certs   *certs.Config       // for everything that listens or dials; nil: no TLS
	Tokens  [][]byte            // what HTTP requests must show one of, as web.ReadTokens has it; empty: they need none
	Guard   *auth.Guard         // who may use Listener if there are no certificates; nil: anybody
	Origins []string            // sites whose pages may use documents
	Pagers  []message.PagerHost // that namespaces with the pager remote may call
	Version string

	PublicURLs []string // addresses at which a reverse proxy serves the cluster

	// Dial connects to other nodes, and Uptime is the clock of leases. nil means TCP and the machine's uptime. Tests replace both
	// to run a cluster in virtual time.
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	Uptime func() time.Duration
}

// Node is one running node.
type Node struct {
	cfg        Config
	lock       *flock.Flock
	identity   *identity
	transport  *transport.Transport
	owners     *owner.Host
	inbox      owner.Inbox
	table      *pagetable.Table
	heap       *client.Heap
	web        *web.Server
	memory     memoryTuner
	spill      *spill.File // has the companies' pages; nil: memory has
	stats      *stats.Stats
	started    time.Time
	querySlots chan struct{} // slots of SQL and LOG
	control    *client.Control
	keeper     *quorum.Keeper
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

	directory       atomic.Pointer[message.Directory]
	directorySource atomic.Pointer[message.Directory] // what directory was made of
	directoryJSON   atomic.Pointer[encodedDirectory]
	launcherPeers   atomic.Pointer[[]message.Node] // where the launcher says that nodes are
	discoveredPeers atomic.Pointer[[]message.Node] // where package discovery has found them

	electMu  sync.Mutex
	election *election.History

	unannounced unannouncedGenerations
	inflight    inflight // repeatable requests that are not answered yet

	assignMu     sync.Mutex               // one change of what this node owns at a time
	removable    map[replicaKey]bool      // replicas here that their companies do not count
	failedStarts map[replicaKey]time.Time // when a replica could not be started
	sealing      map[replicaKey]bool      // a task has a snapshot taken of a replica that began with a seed

	disk      faultfs.Switch // under the log and the registers
	clockSkew atomic.Int64   // nanoseconds that this node's clock is wrong by

	replyLoss atomic.Uint64 // the share of replies that the fault `drop replies` takes, as the bits of a float64

	open               atomic.Bool       // the owners are there: requests can be answered
	starting           atomic.Bool       // a node without a launcher has not caught up yet: see Rejoin
	stopping           atomic.Bool       // Drain has begun
	openJobs           atomic.Int64      // requests for jobs that are not answered yet
	movingRegisters    atomic.Bool       // a task moves registers
	planning           atomic.Bool       // a task plans for the directory
	membershipChanges  membershipChanges // only that task uses it
	checkingMembership atomic.Bool       // a task asks who may be deleted
	refreshing         atomic.Bool       // a task asks for the directory, of which somebody has a newer one
	announced          chan struct{}     // closed when the directory knows of this start
	left               chan struct{}     // closed when the directory says that this node has left
	leftOnce           sync.Once

	wake             chan struct{} // there is something for watch to do; has room for one
	peersMu          sync.Mutex    // one at a time tells transport and failure detector who is where
	peers            map[message.NodeID]transport.Peer
	nodeIDs          []message.NodeID
	master           master                     // whether this node leads by a user's wish
	balancer         leaderBalancer             // only watch uses it, but for its flags
	preferredPending map[message.CompanyID]bool // led here; whoever is the first owner shall lead. Only watch uses it

	taskMu sync.Mutex // guards closed against a task that starts
	closed bool

	failure chan error // one: why the node must end
	ctx     context.Context
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
}

const maxQueries = 8 // SQL and LOG requests under way; beyond them Busy

// Start opens the node's files and begins to serve. It returns before the node has caught up: see Ready.
func Start(cfg Config) (_ *Node, err error) {
	if message.AcksAsSet.All(cfg.Settings.Acks) {
		cfg.Settings.Runs = 0 // what a node hands out by itself, no owner has acknowledged
	}
	n := &Node{cfg: cfg, stats: stats.New(), started: time.Now(), querySlots: make(chan struct{}, maxQueries),
		election: election.New(), failure: make(chan error, 1), left: make(chan struct{}), announced: make(chan struct{}), preferredPending: map[message.CompanyID]bool{}, removable: map[replicaKey]bool{}, failedStarts: map[replicaKey]time.Time{}, sealing: map[replicaKey]bool{}, membershipChanges: membershipChanges{}, wake: make(chan struct{}, 1)}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.starting.Store(cfg.Discovery != nil)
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
	if n.table, err = pagetable.Open(); err != nil {
		return nil, fmt.Errorf("open the page table: %w", err)
	}
	if err := n.openServices(); err != nil {
		return nil, err
	}
	if err := n.openTransport(); err != nil {
		return nil, err
	}
	if cfg.Found != nil {
		n.adoptDirectory(cfg.Found)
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
	c := client.Config{Carrier: host{n}, Home: cfg.ID, HomeFirst: true, Directory: n.directory.Load(), States: n.control.States, Faults: n.control.Faults, Chronicle: n.control.Chronicle, Doubt: n.suspectOrDead, Local: n.holder, Runs: n.runs, Uptime: cfg.Uptime}
	if n.heap, err = client.New(c); err != nil {
		return nil, err
	}
	c.Near = true
	if n.nearHeap, err = client.New(c); err != nil {
		return nil, err
	}
	n.nearHeap.SignAs(n.heap)
	if err := n.openRegisters(); err != nil {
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

// openOwners opens the log and starts the replicas that it holds, or those of a new node.
func (n *Node) openOwners(initial *message.Directory) (err error) {
	owner.LogTo(n.cfg.Log)
	stored := n.identity.Version // after a restart, the directory does not show an upgrade until its log is replayed
	n.owners, err = owner.Open(owner.Config{
		Node: n.cfg.ID, Incarnation: n.cfg.Incarnation, Settings: n.cfg.Settings, Dir: n.cfg.Dir,
		Carrier: n.transport, Inbox: &n.inbox, Observer: host{n}, Led: n.onLeaderChange, Voted: n.statusWatch.RecordVote,
		Entry: func(wait, commit time.Duration) { n.stats.Queue.Add(wait); n.stats.Commit.Add(commit) },
		Index: n.stats.ReadIndex.Add, Disk: &n.disk, Failed: n.fail, Now: n.now, Uptime: n.cfg.Uptime, Leaving: n.identity.beingDeleted(),
		Together: n.transport.Together, Gap: n.stalls, Ask: host{n}.send, Keep: n.receipts.Sync, Journal: n.identity.journal(), OnGrid: n.cfg.OnGrid, Rush: n.startupGrace(),
		Format: func() int { return max(stored, n.directory.Load().Format()) },
	})
	if err != nil {
		return err
	}
	if n.identity.journal() == owner.NewJournal { // before anything is in it
		n.identity.Journal = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}
	for _, c := range initial.Companies {
		n.owners.Know(c.ID, c.Owners)
	}
	for _, k := range n.identity.Replicas {
		if k.Started && !k.Removed && !n.owners.Keeps(k.Company, k.Generation, k.Replica) {
			return message.Errorf(message.Corrupt, "node %s has lost the Raft log of company %s; run `revive %s --wipe`", n.cfg.ID, k.Company, n.cfg.ID)
		}
	}
	for _, k := range slices.Clone(n.identity.Replicas) {
		if k.Removed {
			continue // takeSeats deletes it
		}
		c := initial.Company(k.Company)
		hasLog := n.owners.Keeps(k.Company, k.Generation, k.Replica)
		if !hasLog && !k.Joined && (c == nil || k.Generation > 0) {
			n.identity.forget(k.Company, k.Replica) // it was about to found a company; the directory says with whom
			continue
		}
		assignment := owner.Seat{Company: k.Company, Generation: k.Generation, Replica: k.Replica, Voting: !k.Joined, Join: k.Joined && !k.Started, Seeded: k.Seeded}
		if k.Seeded {
			n.snapshots.AttachSeed(&assignment)
		}
		if !hasLog && !k.Joined {
			for _, o := range c.Owners {
				assignment.Founders = append(assignment.Founders, message.Founder{Node: o.Node, Replica: o.Replica})
			}
		}
		if err := n.startReplica(assignment); err != nil {
			return err
		}
	}
	return nil
}

// startReplica starts a replica and keeps that it has.
func (n *Node) startReplica(s owner.Seat) error {
	initial := ring.Plan(n.cfg.Settings, n.cfg.Hosts)
	var state owner.Machine
	if s.Company == 0 {
		// What may change from start to start is no part of the state that the log makes.
		initial.Settings.ReplaceAfter, initial.Settings.Cache, initial.Settings.WriteBack, initial.Settings.Runs = 0, 0, false, 0
		initial.Settings.Acks = message.AcksMajority.String()
		state = owner.NewDirectory(initial)
	} else {
		cfg := company.Config{ID: s.Company} // founded later: its log gives it its capacity
		if c := initial.Company(s.Company); c != nil {
			cfg = company.Config{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity}
		}
		cfg.Arena, cfg.Cluster = n.arena(), n.cfg.Settings.Cluster
		state = owner.NewHeap(cfg)
	}
	if n.identity.find(s.Company, s.Replica) == nil {
		n.identity.Replicas = append(n.identity.Replicas, replicaRecord{Company: s.Company, Generation: s.Generation, Replica: s.Replica, Joined: s.Join, Seeded: s.Seeded})
		if err := n.identity.save(n.cfg.Dir); err != nil {
			n.identity.forget(s.Company, s.Replica) // what is not kept must not start
			return err
		}
	}
	if s.Seeded || s.Generation > 0 && len(s.Founders) > 0 {
		n.unannounced.begin(s.Company, s.Replica)
	}
	n.documents.ResetFeed(s.Company) // that of a replica which was here before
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

// markStarted keeps that a replica has a log, without which it does not start again.
func (n *Node) markStarted(id message.CompanyID, replica uint64) error {
	k := n.identity.find(id, replica)
	if k.Started {
		return nil
	}
	k.Started = true
	err := n.identity.save(n.cfg.Dir)
	if err != nil {
		k.Started = false // to be kept at the next tick
	}
	return err
}

// spawn starts a task that Close waits for; false once Close has begun.
func (n *Node) spawn(f func()) bool {
	n.taskMu.Lock()
	defer n.taskMu.Unlock()
	if n.closed {
		return false
	}
	n.tasks.Go(f)
	return true
}

// Heap is how the process that a node is in uses the heap: what is held under leases it reads without a message.
func (n *Node) Heap() *client.Heap { return n.heap }

// Failed gives the reason for which the node must end, when there is one.
func (n *Node) Failed() <-chan error { return n.failure }

func (n *Node) fail(err error) {
	select {
	case n.failure <- err:
	default:
	}
}

// releaseTimeout is how long a node that ends tries to give its leases back.
const releaseTimeout = time.Second

// Close stops everything and waits for it.
func (n *Node) Close() {
	if n.open.Load() {
		n.documents.BeginShutdown()
		ctx, cancel := context.WithTimeout(n.ctx, releaseTimeout)
		var last sync.WaitGroup
		last.Go(func() { n.documents.Shutdown(n.ctx) }) // first of all: the other owners may be about to go
		last.Go(func() { n.runs.EndSession(ctx) })
		n.holder.ReleaseAll(ctx)
		last.Wait()
		cancel()
	}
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
	for _, h := range []*client.Heap{n.heap, n.nearHeap} {
		if h != nil {
			h.Rest()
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
