package owner

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A withdrawn replica is reloaded from its own files, while the node's other replicas go on:
//
//	Suspend     stops it in Dragonboat. It stays registered, so that requests are redirected and the status lists it.
//	CheckFiles  reads its snapshots and its log, because Dragonboat would panic at a damaged one.
//	Host.Start  starts a successor with the same replica ID and an empty state, and registers that in its place.
//
// The promises of the lease guard belong to the Host, so the successor keeps them (OWNER11).

// resignPoll is how often Suspend checks whether another owner has taken over the leadership.
const resignPoll = 5 * time.Millisecond

// Suspend stops a withdrawn replica and frees its state, but keeps its files. It may be called again.
func (r *Replica) Suspend(ctx context.Context) error {
	// A transfer of the leadership is quicker than the election that would follow the stop.
	transfer, cancel := context.WithTimeout(ctx, r.host.ElectionTimeout())
	defer cancel()
	for len(r.successors()) > 0 && wait.Sleep(transfer, resignPoll) {
	}

	r.stop()
	err := r.host.nh.StopReplica(r.shard(), r.Replica)
	if err != nil && !errors.Is(err, dragonboat.ErrShardNotFound) {
		return fmt.Errorf("stop replica %d of company %s: %w", r.Replica, r.ID, err)
	}
	select {
	case <-r.machine.closed: // Dragonboat's workers have let go of the machine and the files
	case <-ctx.Done():
		return ctx.Err()
	}

	c := r.machine
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = nil
	c.expiry.timed = nil
	return nil
}

// CheckFiles verifies the files of a suspended replica. The error's code is Corrupt if they are damaged.
func (r *Replica) CheckFiles() error {
	h := r.host
	if h.cfg.Files != nil { // only the OS file system can be checked
		return nil
	}

	progress := func(bytes uint64) { h.meter.Advance(catchup.Checking, r.ID, bytes) }
	id := tanlog.ReplicaID{Shard: r.shard(), Replica: r.Replica}
	snapshot, err := r.readLogEnds()
	if err != nil {
		err = message.Errorf(message.Corrupt, "the Raft log of company %s cannot be read: %v", r.ID, err)
	} else {
		err = tanlog.CheckReplica(filepath.Join(h.cfg.Dir, raftDir), id, snapshot, progress)
	}
	r.filesDamaged.Store(err != nil)
	return err
}

// readLogEnds reads the records of the replica's latest snapshot, Raft state and entry, and returns the index of that snapshot.
// The files alone do not show that such a record has been cut off, but the open log knows where it was.
func (r *Replica) readLogEnds() (snapshot uint64, err error) {
	defer func() { // tan panics at some kinds of damage
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
	}()

	log := r.host.log
	s, err := log.GetSnapshot(r.shard(), r.Replica)
	if err != nil {
		return 0, err
	}
	saved, err := log.ReadRaftState(r.shard(), r.Replica, s.Index)
	if err != nil || saved.EntryCount == 0 {
		return s.Index, err
	}

	last := saved.FirstIndex + saved.EntryCount - 1
	entries, _, err := log.IterateEntries(nil, 0, r.shard(), r.Replica, last, last+1, 0)
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("entry %d is missing", last)
	}
	return s.Index, err
}

// succeed prepares a new replica to take the place of a suspended one.
func (r *Replica) succeed(old *Replica) {
	r.machine.replayTo = max(old.machine.applied.Load(), old.machine.replayTo)
	r.machine.changes.Store(old.machine.changes.Load())
	r.machine.applying.Store(old.machine.applying.Load())
	// The log has batches of this process. With the same number, one of those would deliver its results to a new proposal.
	r.lastBatchNumber.Store(old.lastBatchNumber.Load())
}
