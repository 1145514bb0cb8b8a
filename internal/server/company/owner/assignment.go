package owner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	sm "github.com/lni/dragonboat/v4/statemachine"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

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

// tanlogIDs returns the IDs by which package tanlog knows the assigned replicas.
func tanlogIDs(assignments []Assignment) (all []tanlog.ReplicaID) {
	for _, a := range assignments {
		all = append(all, tanlog.ReplicaID{Shard: shardOf(a.Company, a.Generation), Replica: a.Replica})
	}
	return all
}
