package owner

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	sm "github.com/lni/dragonboat/v4/statemachine"
	"github.com/lni/vfs"

	"dmalloc/election"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/cluster/starts"
	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/server/company/owner/rafttrace"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Config configures a Host.
type Config struct {
	Node        message.NodeID
	Incarnation uint64
	Settings    message.Settings
	Dir         string       // the directory for the Host's persistent files
	Carrier     Sender       // sends Raft's messages to other nodes
	Inbox       *Inbox       // receives theirs
	Observer    Observer     // is notified of the changes that the replicas apply
	Log         *slog.Logger // may be nil
	// Starts has the starts of this node and its peers, which reveal old copies of their files (OWNER26). It may be nil.
	Starts *starts.Record

	// OnLeader is called when a company's leader changes. node is NoNode while there is no leader. The calls come from Dragonboat's
	// event goroutine, or from SetReplicaNodes if the leader's node was unknown before.
	OnLeader func(id message.CompanyID, term uint64, node message.NodeID)
	// OnWithdrawal, if not nil, is called when a replica has been withdrawn. It must not block or take the replica's locks.
	OnWithdrawal func()
	// OnBallot, if not nil, is called for each vote request and vote that is sent or received. It must not block.
	OnBallot func(election.Ballot)
	// OnVote, if not nil, is called for each vote that is sent or received while TraceVotes is on. It must not block.
	OnVote   func(message.Vote)
	Recorder *recorder.Recorder // records events for `trace`; may be nil

	// ObserveEntry receives how long a request was queued, and how long its entry took. ObserveReadIndex receives how long a
	// ReadIndex took.
	ObserveEntry     func(wait, commit time.Duration)
	ObserveReadIndex func(took time.Duration)
	// ObserveStages receives the same times for each request just before its reply, even if the request has failed. It may be nil.
	ObserveStages func(m *message.Message, wait, raft time.Duration)

	Files     vfs.FS           // holds Dir; nil means the OS file system, the only one whose files Open checks for damage
	Disk      faultfs.Disk     // injects disk faults; may be nil
	AwaitDisk func()           // a test hook that simulates a slow disk, as in node.Config; may be nil
	DiskLow   func() bool      // reports that the disk has no space to keep logs for followers; may be nil
	Latency   *latency.Monitor // adapts the timing to the network and the disks; may be nil
	// HasJournal says that an earlier run had a journal (journal.go), so that a missing one means lost entries. There is no
	// journal unless Files is nil.
	HasJournal bool

	// AlignTimers makes Open wait for a multiple of coalesce.Beat, so that Dragonboat's tickers wake an idle process only when other
	// timers do.
	AlignTimers  bool
	StartupGrace time.Duration // for this long after Open, followers wait four times as long for their leaders
	// Now is the node's wall clock, which decides when keys expire. The default is time.Now.
	Now func() time.Time
	// Uptime is the clock for leader leases. The default is the machine's uptime.
	Uptime boottime.Source

	// Format returns the cluster format that the node currently knows. Each proposed entry records it. The default is
	// Settings.Version.
	Format       func() int
	VersionFloor func() uint64 // returns Directory.VersionFloor, which entries record (see encodeEntry); the default returns 0
	// Weight returns the factor for a company's limits, which entries record. The default returns 1.
	Weight func(message.CompanyID) int
	// BatchReplies runs a function that replies to many requests, so that the replies can be sent together. The default just calls
	// it.
	BatchReplies func(func())
	// Stalls detects stalls of this process. Writes that were queued before a stall are refused (OWNER17). If nil, none is detected.
	Stalls *stall.Watch
	// Ask sends a request to another node and calls done with the reply, possibly before it returns. done is not called after
	// cancel. Leaders use it for APPLIED queries.
	Ask func(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func())
	// BeforeCompact, if not nil, is called before a snapshot allows a company's log to be compacted. It must make durable whatever other
	// components have derived from the entries. If it fails, the log is kept.
	BeforeCompact func(message.CompanyID) error
	// SnapshotGate, if not nil, can refuse a Raft snapshot because the other owners have not confirmed the state.
	SnapshotGate SnapshotGate
	// Failed is called when the disk fails, an entry cannot be applied or a log has diverged. The process must then exit. Failed
	// must not block. If it is nil, Dragonboat panics.
	Failed func(error)
	// Progress, if not nil, receives a description of long work, such as loading a snapshot, about once a second while that work
	// advances. It must not block.
	Progress func(text string)

	// Leaving lists the replicas whose Drop has begun. It may have been interrupted at any step, so their files may be
	// incomplete.
	Leaving []Assignment
	// Held is the company that is held from the start, or nil: see Hold.
	Held *message.CompanyID
	// IncarnationOf returns another node's incarnation. Only a hold needs it.
	IncarnationOf func(message.NodeID) uint64
}

// Host runs all replicas of this node on one Dragonboat NodeHost. Open checks the node's files and starts Dragonboat, without
// any replica. The node then calls Start for each replica that is assigned to it, and Drop for one that its company has removed.
//
// Dragonboat identifies a company's members by replica IDs, and the rest of dmalloc by node IDs. The Host translates between the
// two, above all when Dragonboat reports a new leader (leaderListener).
type Host struct {
	cfg    Config
	nh     *dragonboat.NodeHost
	log    *rotatingLog // the bottom layer of the Raft logs; logFactory.Create sets it while Dragonboat starts
	disk   *diskGuard   // the file system, and the first failure of the disk
	origin uint64       // a random number in each batch that this process proposes, by which it recognizes its own; never 0

	clock     boottime.Clock // times the leases
	lease     time.Duration  // the configured duration of a leader lease, counted from when its ReadIndex was requested
	guard     *leaseGuard    // withholds the votes that would make leases unsafe
	traffic   *traffic       // counts the bytes sent
	meter     *catchup.Meter // reports the progress of long work
	votes     *voteTracer    // calls Config.OnVote
	scheduler *tickScheduler // gives the replicas their ticks
	greeter   *greeter       // exchanges starts with the peers
	rollCalls *rollCalls     // withhold the votes of restarted replicas until they have heard from the other voters
	tracer    rafttrace.Tracer

	// This node's owners, by company. Writers hold mu. Readers do not, because every request looks up its replica.
	replicas [message.MaxCompany + 1]atomic.Pointer[Replica]

	mu    sync.RWMutex                 // guards the fields below
	nodes map[[2]uint64]message.NodeID // company, replica -> node; SetReplicaNodes fills it
	// Leader reports that name a replica whose node is not known yet, because it joined while this node was down.
	unresolvedLeaders map[message.CompanyID]raftio.LeaderInfo

	closeMu sync.RWMutex // guards closed; info holds it for reading, so that Close waits for it
	closed  bool         // Dragonboat is closing

	exiting atomic.Bool // this node or a leader has forgotten entries, so Raft gets no more messages (OWNER19, OWNER26)

	holdMu sync.Mutex                        // orders the calls of Replica.setHeld
	held   atomic.Pointer[message.CompanyID] // the company under `raft hold`, or nil

	queued atomic.Int64 // bytes of data in the queues of all replicas

	stuckAfter  time.Duration // the constant stuckAfter, except in tests
	snapshotGap time.Duration // the constant snapshotGap, unless the setting Thresholds.RaftIdleMS overrides it

	snapshotRequests chan message.CompanyID // companies that need a snapshot; a request that finds it full is dropped
	ctx              context.Context
	cancel           context.CancelFunc
	tasks            sync.WaitGroup
}

const (
	maxInMemLog  = 64 << 20  // bytes of unapplied entries a replica holds before it slows its clients down
	maxRaftQueue = 128 << 20 // bytes of Dragonboat's queues to and from a peer
)

// setDefaults fills in the optional fields that the Host uses without checking for nil.
func (cfg *Config) setDefaults() {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Starts == nil {
		cfg.Starts = new(starts.Record)
	}
	if cfg.Latency == nil {
		cfg.Latency = latency.New(latency.Config{})
	}
	if cfg.Format == nil {
		cfg.Format = func() int { return cfg.Settings.Version }
	}
	if cfg.VersionFloor == nil {
		cfg.VersionFloor = func() uint64 { return 0 }
	}
	if cfg.Weight == nil {
		cfg.Weight = func(message.CompanyID) int { return 1 }
	}
	if cfg.OnWithdrawal == nil {
		cfg.OnWithdrawal = func() {}
	}
	if cfg.BatchReplies == nil {
		cfg.BatchReplies = func(answer func()) { answer() }
	}
}

// Open checks the node's files and opens them. It returns a *tanlog.DamageError if they are corrupt, and a *message.Error with
// the code Unavailable if the disk cannot be written.
func Open(cfg Config) (_ *Host, err error) {
	cfg.setDefaults()
	disk := newDiskGuard(cfg)
	defer disk.countSyncs()() // until Open returns, each sync counts as progress of the start
	defer func() {
		if err != nil {
			disk.closeJournal()
		}
	}()

	checked, err := recoverFiles(cfg, disk)
	if err != nil {
		return nil, err
	}
	h, err := newHost(cfg, disk)
	if err != nil {
		return nil, err
	}

	cluster, err := strconv.ParseUint(cfg.Settings.Cluster, 16, 64)
	if err != nil {
		h.cancel()
		return nil, message.Errorf(message.InvalidArgument,
			"invalid cluster id %s: expected hexadecimal digits", message.Quote(cfg.Settings.Cluster))
	}
	h.nh, err = h.disk.open(h.nodeHostConfig(cluster, checked))
	if err != nil {
		h.cancel()
		return nil, err
	}

	// Before this process started, each replica that has a log may have promised a leader not to vote for another (OWNER13).
	// Its files may also have been replaced by an older copy (OWNER27).
	if info := h.info(dragonboat.NodeHostInfoOption{}); info != nil {
		for _, n := range info.LogInfo {
			h.guard.noteRestart(n.ShardID, h.madeLongPromises())
			h.rollCalls.begin(replicaKey{n.ShardID, n.ReplicaID}, cfg.Settings.ElectionTimeout())
		}
	}

	h.tasks.Go(h.scheduler.tickLoop)
	h.tasks.Go(h.longPromisesLoop)
	h.tasks.Go(h.snapshotLoop)
	h.tasks.Go(h.resignOnFailure)
	h.tasks.Go(h.answerLoop)
	h.tasks.Go(h.callLoop)
	h.tasks.Go(h.saveStartsLoop)
	return h, nil
}

// recoverFiles makes the files of the previous process safe for Dragonboat to open. It syncs them, replays the journal, checks
// them for damage, and removes the preallocated space of the logs.
func recoverFiles(cfg Config, disk *diskGuard) (tanlog.Report, error) {
	dir := filepath.Join(cfg.Dir, raftDir)
	if err := disk.prepare(dir); err != nil {
		return tanlog.Report{}, err
	}
	if cfg.Files != nil { // the remaining steps work only on the OS file system
		return tanlog.Report{}, nil
	}

	if err := disk.replayJournal(cfg.HasJournal, cfg.Settings.Thresholds.JournalBytes); err != nil {
		return tanlog.Report{}, err
	}
	progress := func(bytes uint64) { disk.meter.Advance(catchup.Checking, 0, bytes) }
	checked, err := tanlog.CheckWithProgress(dir, progress, tanlogIDs(cfg.Leaving)...)
	if err != nil {
		return tanlog.Report{}, err
	}
	return checked, disk.truncateLogs(checked.Preallocated)
}

// newHost returns a Host that has not started Dragonboat or any goroutine yet.
func newHost(cfg Config, disk *diskGuard) (*Host, error) {
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("generate a run id: %w", err)
	}

	configuredGap := time.Duration(cfg.Settings.Thresholds.RaftIdleMS) * time.Millisecond
	h := &Host{
		cfg:               cfg,
		origin:            binary.LittleEndian.Uint64(random[:]) | 1, // never 0
		nodes:             map[[2]uint64]message.NodeID{},
		unresolvedLeaders: map[message.CompanyID]raftio.LeaderInfo{},
		snapshotRequests:  make(chan message.CompanyID, message.MaxCompany+1),
		disk:              disk,
		meter:             disk.meter,
		traffic:           &traffic{},
		greeter:           newGreeter(),
		rollCalls:         newRollCalls(),
		stuckAfter:        stuckAfter,
		snapshotGap:       cmp.Or(configuredGap, snapshotGap),
	}
	h.clock.Source = cfg.Uptime
	h.held.Store(cfg.Held)
	h.votes = &voteTracer{report: cfg.OnVote, node: h.nodeOf}
	h.scheduler = newTickScheduler(h)
	h.initTracer()
	// Timeouts that derive from h.ctx are extended when the network or the disks are slow.
	h.ctx, h.cancel = context.WithCancel(wait.WithAllowance(context.Background(), cfg.Latency.Allowance))
	h.lease = leaseDuration(cfg.Settings.ElectionTimeout())
	h.guard = newLeaseGuard(h.clock.Now, promiseFor(h.lease), h.revokeLease, h.wantedLease)
	return h, nil
}

// nodeHostConfig returns the configuration that connects Dragonboat to this Host's log, transport and listeners. checked is the
// result of recoverFiles, which says where the entries are in the log files.
func (h *Host) nodeHostConfig(cluster uint64, checked tanlog.Report) config.NodeHostConfig {
	settings := &h.cfg.Settings
	logdb := config.GetTinyMemLogDBConfig()
	logdb.Shards = uint64(settings.LogShards)
	executors := uint64(settings.Executors)

	// RTTMillisecond is the period of Dragonboat's own ticker, which the tick scheduler replaces (see dragonboatTick).
	return config.NodeHostConfig{
		DeploymentID:        cluster,
		RTTMillisecond:      uint64(h.scheduler.ownTick.Milliseconds()),
		RaftAddress:         target(settings.Cluster, h.cfg.Node, h.cfg.Incarnation),
		MaxSendQueueSize:    maxRaftQueue,
		MaxReceiveQueueSize: maxRaftQueue,
		RaftEventListener:   leaderListener{h},
		SystemEventListener: systemListener{h},
		Expert: config.ExpertConfig{
			LogDBFactory:     logFactory{h, checked.Records},
			TransportFactory: &transportFactory{h},
			LogDB:            logdb,
			Engine: config.EngineConfig{
				ExecShards:     executors,
				CommitShards:   executors,
				ApplyShards:    executors,
				SnapshotShards: 1,
				CloseShards:    1,
			},
		},
	}
}

// tanlogIDs returns the IDs by which package tanlog knows the assigned replicas.
func tanlogIDs(assignments []Assignment) (all []tanlog.ReplicaID) {
	for _, a := range assignments {
		all = append(all, tanlog.ReplicaID{Shard: shardOf(a.Company, a.Generation), Replica: a.Replica})
	}
	return all
}

// Close stops the replicas and closes the log.
func (h *Host) Close() {
	h.cancel()

	h.mu.Lock()
	all := h.Replicas()
	for _, r := range all {
		h.replicas[r.ID].Store(nil)
	}
	h.mu.Unlock()

	for _, r := range all {
		r.stop()
	}

	_ = h.disk.run(func() error { // a disk failure has already been reported
		h.closeMu.Lock()
		h.closed = true
		h.closeMu.Unlock()
		h.nh.Close()
		h.disk.closeJournal()
		return nil
	})
	h.tasks.Wait()
}

// Progress reports whether the node is doing long work, such as loading a snapshot, or is delaying an election for a roll call.
// text describes that once it has lasted for a second.
func (h *Host) Progress() (text string, busy bool) {
	text, busy = h.meter.State()
	if delay := h.rollCalls.report.Load(); delay != nil {
		return cmp.Or(text, *delay), true
	}
	return text, busy
}

// ReportRegisterMove reports the progress of moving the registers to other nodes. The Host does not do that work, but commands
// that wait for replicas also wait for the registers, and they watch only Progress.
func (h *Host) ReportRegisterMove(done uint64) { h.meter.Advance(catchup.Moving, 0, done) }

// info describes Dragonboat's shards, or returns nil once it is closing. GetNodeHostInfo is not safe to call during Close.
func (h *Host) info(o dragonboat.NodeHostInfoOption) *dragonboat.NodeHostInfo {
	h.closeMu.RLock()
	defer h.closeMu.RUnlock()
	if h.closed {
		return nil
	}
	return h.nh.GetNodeHostInfo(o)
}

// Assignment describes a replica that this node is to run.
type Assignment struct {
	Company         message.CompanyID
	Generation      uint64            // of the company
	Replica         uint64            // Raft's ID for it
	Founders        []message.Founder // the company's initial members; nil if the log already exists, or when joining
	Join            bool              // the replica is being added to an existing company, and has no log yet
	Voting          bool              // false while it catches up
	HasInitialState bool              // its log starts from an initial state; see initialstate.go
	// OpenInitialState opens that state. If it is nil, the state is in the file that WriteInitialState wrote.
	OpenInitialState func() (io.ReadCloser, error)
	// Tree is the encoded Merkle tree of receipts that the company continues, if OpenInitialState is set.
	Tree string
	// Locks are added to that state, if OpenInitialState is set.
	Locks []message.HeldLock
}

// founders returns the addresses of a company's initial members, by replica.
func (h *Host) founders(assignment Assignment) map[uint64]dragonboat.Target {
	members := map[uint64]dragonboat.Target{}
	for _, o := range assignment.Founders {
		members[o.Replica] = target(h.cfg.Settings.Cluster, o.Node, o.Incarnation)
	}
	return members
}

// Prepare creates or opens the logs of replicas concurrently, so that Start has few syncs left to do.
func (h *Host) Prepare(assignments ...Assignment) error {
	defer h.disk.countSyncs()()
	return h.disk.run(func() error {
		return syncEach(assignments, func(s Assignment) error {
			return h.log.prepareStart(shardOf(s.Company, s.Generation), s.Replica, s.Join, h.founders(s))
		})
	})
}

// Start starts a replica of a company. state must be empty. If the replica is suspended, the new one takes its place.
func (h *Host) Start(assignment Assignment, state Machine) (*Replica, error) {
	// Record the founders' nodes, so that a report of the first leader can be resolved to a node.
	members := h.founders(assignment)
	known := []message.Owner{{Node: h.cfg.Node, Replica: assignment.Replica}}
	for _, o := range assignment.Founders {
		known = append(known, message.Owner{Node: o.Node, Replica: o.Replica})
	}
	h.SetReplicaNodes(assignment.Company, known)

	if assignment.HasInitialState {
		if err := h.loadInitialState(assignment, state); err != nil {
			return nil, err
		}
	}

	// Register the replica before Dragonboat starts it, because the layers of the log and the transport look it up.
	m := h.newMachine(assignment, state)
	r := newReplica(h, assignment, m)
	suspended := h.findReplica(r.shard(), r.Replica)
	if suspended != nil {
		r.succeed(suspended)
	}
	h.mu.Lock()
	h.replicas[assignment.Company].Store(r)
	h.mu.Unlock()
	h.holdMu.Lock() // if its company is under `raft hold`, the replica starts held
	r.setHeld(h.holds(r.shard()))
	h.holdMu.Unlock()
	r.start()

	// Start it in Dragonboat. prepareStart does most syncs beforehand, because Dragonboat blocks all replicas during a start.
	handle := m.handle()
	defer h.disk.countSyncs()()
	create := func(_, _ uint64) sm.IConcurrentStateMachine { return handle }
	start := func() error {
		return h.nh.StartConcurrentReplica(members, assignment.Join, create, h.raftConfig(assignment))
	}
	err := h.disk.run(func() error {
		if err := h.log.prepareStart(r.shard(), assignment.Replica, assignment.Join, members); err != nil {
			return err
		}
		return h.blockingRaft(start)
	})
	if err != nil {
		h.mu.Lock()
		h.replicas[assignment.Company].Store(suspended)
		h.mu.Unlock()
		r.stop()
		return nil, fmt.Errorf("start replica %d of company %s: %w", assignment.Replica, assignment.Company, err)
	}

	if log, err := h.nh.GetLogReader(r.shard()); err == nil { // see Replica.logReader
		r.logReader.Store(&log)
	}
	r.keepActive() // a replica gets ticks only while it is active
	wait.Signal(h.rollCalls.started)
	return r, nil
}

// newMachine returns the machine that applies a replica's entries to state.
func (h *Host) newMachine(assignment Assignment, state Machine) *machine {
	m := &machine{
		id:            assignment.Company,
		generation:    assignment.Generation,
		origin:        h.origin,
		observer:      h.cfg.Observer,
		beforeCompact: h.cfg.BeforeCompact,
		gate:          h.cfg.SnapshotGate,
		awaitDisk:     h.cfg.AwaitDisk,
		halt:          h.disk.halt,
		tracer:        &h.tracer,
		meter:         h.meter,
		state:         state,
		stateBytes:    state.Bytes(),
		closed:        make(chan struct{}),
		waiting:       map[uint64]chan []company.Result{},
	}
	h.initSnapshotTrigger(m, assignment.Company)
	return m
}

// raftConfig returns Dragonboat's configuration for a replica.
func (h *Host) raftConfig(assignment Assignment) config.Config {
	return config.Config{
		ReplicaID:           assignment.Replica,
		ShardID:             shardOf(assignment.Company, assignment.Generation),
		CheckQuorum:         true, // a leader steps down when it loses contact with its majority
		PreVote:             true, // a replica that cannot win does not raise the term
		OrderedConfigChange: true, // a membership change that was planned for an older membership is rejected
		ElectionRTT:         uint64(h.cfg.Settings.Election),
		HeartbeatRTT:        uint64(h.cfg.Settings.Heartbeat),
		MaxInMemLogSize:     maxInMemLog,
		CompactionOverhead:  maxKeptEntries,
		IsNonVoting:         !assignment.Voting,
	}
}

// Drop stops a replica that its company has removed, and deletes its files. If it is interrupted, another call completes it.
func (h *Host) Drop(ctx context.Context, id message.CompanyID, generation, replica uint64) error {
	defer h.disk.countSyncs()()
	shard := shardOf(id, generation)

	h.mu.Lock()
	r := h.Replica(id)
	running := r != nil && r.Replica == replica
	if running {
		// Revoke the leases of all terms now, because Host.revokeLease cannot find the replica once it is unregistered.
		r.revokeLease(math.MaxUint64)
		h.replicas[id].Store(nil)
	}
	h.mu.Unlock()
	if running {
		r.stop()
	}
	h.rollCalls.forget(replicaKey{shard, replica})

	err := h.disk.run(func() error {
		err := h.nh.StopReplica(shard, replica)
		if err != nil && !errors.Is(err, dragonboat.ErrShardNotFound) {
			return err
		}
		if running && r.filesDamaged.Load() {
			h.log.abandon(shard, replica)
		}
		if err := h.log.prepareRemoval(shard, replica); err != nil { // does most of the syncs while other replicas still run
			return err
		}
		return h.blockingRaft(func() error {
			err := h.nh.SyncRemoveData(ctx, shard, replica)
			// SyncRemoveData refuses while any replica of the shard runs here, such as this one's successor. RemoveData does not.
			if errors.Is(err, dragonboat.ErrShardNotStopped) {
				err = h.nh.RemoveData(shard, replica)
			}
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("delete replica %d of company %s: %w", replica, id, err)
	}
	return nil
}

// Replica returns this node's owner of a company, or nil if there is none.
func (h *Host) Replica(id message.CompanyID) *Replica {
	if int(id) >= len(h.replicas) {
		return nil
	}
	return h.replicas[id].Load()
}

// Replicas returns this node's owners, ordered by company.
func (h *Host) Replicas() []*Replica {
	var all []*Replica
	for id := range h.replicas {
		if r := h.replicas[id].Load(); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// SetReplicaNodes records which nodes a company's replicas are on. If that identifies the node of a leader, it reports the leader.
func (h *Host) SetReplicaNodes(id message.CompanyID, owners []message.Owner) {
	h.mu.Lock()
	for _, o := range owners {
		h.nodes[[2]uint64{uint64(id), o.Replica}] = o.Node
	}
	// If LeaderUpdated has kept a report because the leader's node was unknown, that node may be known now.
	info, resolved := h.unresolvedLeaders[id]
	if resolved { // there is such a report; it is resolved only if its leader now has a node
		_, resolved = h.nodes[[2]uint64{uint64(id), info.LeaderID}]
	}
	if resolved {
		delete(h.unresolvedLeaders, id)
	}
	h.mu.Unlock()

	if resolved {
		h.reportLeader(info)
	}
}

// nodeOf returns the node that a company's replica is on, if that is known.
func (h *Host) nodeOf(id message.CompanyID, replica uint64) (message.NodeID, bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	n, ok := h.nodes[[2]uint64{uint64(id), replica}]
	return n, ok
}

// HasLog reports whether a replica has a log on this node.
func (h *Host) HasLog(id message.CompanyID, generation, replica uint64) bool {
	if info := h.info(dragonboat.NodeHostInfoOption{}); info != nil {
		for _, n := range info.LogInfo {
			if n.ShardID == shardOf(id, generation) && n.ReplicaID == replica {
				return true
			}
		}
	}
	return false
}

// StoredReplicas returns the ID of the replica that has a log on this node, for each company. While an old replica is being
// deleted, a company can have two. StoredReplicas then returns the newer one.
func (h *Host) StoredReplicas() map[message.CompanyID]uint64 {
	stored := map[message.CompanyID]uint64{}
	if info := h.info(dragonboat.NodeHostInfoOption{}); info != nil {
		for _, n := range info.LogInfo {
			id, _ := splitShard(n.ShardID)
			stored[id] = max(stored[id], n.ReplicaID) // a company's replica IDs only grow
		}
	}
	return stored
}

// observeEntry and the next two functions report latencies to the metrics callbacks in Config.
func (h *Host) observeEntry(queued, begin, end time.Time) {
	if h.cfg.ObserveEntry != nil {
		h.cfg.ObserveEntry(begin.Sub(queued), end.Sub(begin))
	}
}

func (h *Host) observeStages(q request, begin, end time.Time) {
	if h.cfg.ObserveStages != nil {
		h.cfg.ObserveStages(q.m, begin.Sub(q.at), end.Sub(begin))
	}
}

func (h *Host) observeReadIndex(took time.Duration) {
	if h.cfg.ObserveReadIndex != nil {
		h.cfg.ObserveReadIndex(took)
	}
}

// leaderListener receives Dragonboat's reports of leader changes.
type leaderListener struct{ h *Host }

func (l leaderListener) LeaderUpdated(info raftio.LeaderInfo) {
	h := l.h
	id, _ := splitShard(info.ShardID)
	h.mu.Lock()
	delete(h.unresolvedLeaders, id) // this report replaces any earlier one
	h.mu.Unlock()

	if info.LeaderID != 0 {
		h.rollCalls.noteLeader(replicaKey{info.ShardID, info.ReplicaID})
	}
	nodeUnknown := h.reportLeader(info)
	if !nodeUnknown {
		return
	}

	// Keep the report, so that SetReplicaNodes repeats it when the leader's node becomes known. This must follow the call above,
	// which has reported "no leader". Otherwise that call could overwrite the repeated report, and Dragonboat does not report
	// the same leader twice.
	h.mu.Lock()
	h.unresolvedLeaders[id] = info
	h.mu.Unlock()
	h.SetReplicaNodes(id, nil) // the leader's node may have become known meanwhile
}

// reportLeader passes a change of leadership on. If the leader's node is not known yet, it reports no leader and returns true.
func (h *Host) reportLeader(info raftio.LeaderInfo) (unknown bool) {
	if h.disk.failure() != nil { // the node is exiting, and resignOnFailure has ended every leadership
		return false
	}

	id, generation := splitShard(info.ShardID)
	term := globalTerm(generation, info.Term)
	node := message.NoNode
	if info.LeaderID != 0 { // 0 means that there is no leader
		if n, ok := h.nodeOf(id, info.LeaderID); ok {
			node = n
		}
	}

	if r := h.Replica(id); r != nil && r.Replica == info.ReplicaID {
		if info.LeaderID == r.Replica && r.machine.withdrawn() { // it leads only in Raft, until it has resigned
			node = message.NoNode
			info.LeaderID = 0
			wait.Signal(r.unfit)
		}
		mine := info.LeaderID == info.ReplicaID && node != message.NoNode
		r.setLeader(node, term, mine)
	}
	if h.cfg.OnLeader != nil {
		h.cfg.OnLeader(id, term, node)
	}
	return info.LeaderID != 0 && node == message.NoNode
}

// target returns the logical Raft address of a node. The address survives a change of ports, but not the loss of the node's disk.
func target(cluster string, n message.NodeID, incarnation uint64) string {
	return string(appendTarget(nil, cluster, n, incarnation))
}

// appendTarget appends a target to b. It avoids an allocation for each incoming batch, whose source is compared with a target.
func appendTarget(b []byte, cluster string, n message.NodeID, incarnation uint64) []byte {
	b = append(b, 'c')
	b = append(b, cluster...)
	b = append(b, "-n"...)
	b = strconv.AppendUint(b, uint64(n), 10)
	b = append(b, "-i"...)
	return strconv.AppendUint(b, incarnation, 10)
}

// parseTarget is the inverse of target. It returns the node and its incarnation.
func parseTarget(cluster, s string) (message.NodeID, uint64, bool) {
	rest, ok := strings.CutPrefix(s, "c"+cluster+"-n")
	if !ok {
		return 0, 0, false
	}
	id, inc, ok := strings.Cut(rest, "-i")
	if !ok {
		return 0, 0, false
	}

	node, nodeErr := strconv.ParseUint(id, 10, 32)
	incarnation, incarnationErr := strconv.ParseUint(inc, 10, 64)
	if nodeErr != nil || incarnationErr != nil || node >= message.MaxNodes {
		return 0, 0, false
	}
	if target(cluster, message.NodeID(node), incarnation) != s { // for example, a number has leading zeros
		return 0, 0, false
	}
	return message.NodeID(node), incarnation, true
}
