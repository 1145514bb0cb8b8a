package owner

import (
	"context"
	"encoding/binary"
	"io"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// This file has what package crosscheck needs of a replica.

// SnapshotGate decides whether a replica's Raft snapshots count. A snapshot is sent to other owners, and replaces the log from
// which a damaged state could be rebuilt.
type SnapshotGate interface {
	// InDoubt reports whether no snapshot of the replica would count, so that writing one is pointless.
	InDoubt(message.CompanyID) bool
	// ConfirmSnapshot is called after a snapshot was written, which was captured before the given time. It reports whether the
	// snapshot counts. It may wait briefly, until stop is closed.
	ConfirmSnapshot(id message.CompanyID, captured time.Time, stop <-chan struct{}) bool
}

// CapturedState is a replica's state after one log entry. It costs memory for whatever is written until it is released.
type CapturedState struct {
	Index uint64 // the global index of that entry

	machine *machine
	state   io.WriterTo
}

// CaptureState captures the present state. It fails if the replica is withdrawn.
func (r *Replica) CaptureState() (*CapturedState, error) {
	s := &CapturedState{machine: r.machine}
	err := r.machine.alter(message.FoundByScrub, func(m Machine) {
		s.Index = m.Index()
		s.state = m.Snapshot()
	})
	return s, err
}

// Release frees the state's resources.
func (s *CapturedState) Release() { releaseSnapshot(s.state) }

// Fingerprint returns a hash of the replicated part of the state, which is never 0. If it meets damage, it withdraws the replica.
func (s *CapturedState) Fingerprint(ctx context.Context) (sum uint64, err error) {
	withdrawn := s.machine.guard(message.FoundByScrub, func() {
		switch state := s.state.(type) {
		case *company.Snapshot:
			sum, err = state.Fingerprint(func(int) error { return ctx.Err() })
		case *directory.Snapshot: // it has no pages, so there is nothing to save on the checksum of `verify`
			checksum := state.Checksum()
			sum = binary.LittleEndian.Uint64(checksum[:])
		}
	})
	if withdrawn != nil {
		return 0, withdrawn
	}
	return max(sum, 1), err
}

// AppliedIndex returns the global index of the last applied entry.
func (r *Replica) AppliedIndex() uint64 { return globalIndex(r.Generation, r.machine.applied.Load()) }

// IdleFor returns the time since the replica last applied an entry.
func (r *Replica) IdleFor() time.Duration {
	r.machine.mu.RLock()
	defer r.machine.mu.RUnlock()
	return time.Since(r.machine.log.applied)
}

// DelaysFollowerAt reports whether a follower with the given applied index, a global one, gets no entries until this leader's
// running snapshot has ended (compactForFollower).
func (r *Replica) DelaysFollowerAt(applied uint64) bool {
	return raftIndex(r.Generation, applied) < r.machine.lagging.waiting.Load()
}

// Copy describes a Raft snapshot that a replica has received from another owner.
type Copy struct {
	From  message.NodeID
	Index uint64 // the global index of its last entry; 0 if there is no such snapshot
}

// Copied returns the last Raft snapshot that this replica has received since it started. It may not be loaded yet.
func (r *Replica) Copied() Copy {
	if c := r.copied.Load(); c != nil {
		return *c
	}
	return Copy{}
}

// Loaded reports whether the replica's state includes a snapshot that it has received.
func (r *Replica) Loaded(c Copy) bool {
	r.machine.mu.RLock()
	defer r.machine.mu.RUnlock()
	return globalIndex(r.Generation, max(r.machine.applied.Load(), r.machine.snapshotted)) >= c.Index
}

// noteCopy records where a snapshot has come from, at its last chunk.
func (h *Host) noteCopy(from message.NodeID, chunk *pb.Chunk) {
	if r := h.replicaOfShard(chunk.ShardID); r != nil && r.Replica == chunk.ReplicaID {
		r.copied.Store(&Copy{From: from, Index: globalIndex(r.Generation, chunk.Index)})
	}
}
