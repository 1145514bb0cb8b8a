package owner

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"

	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/server/company/owner/rafttrace"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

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
