package node

import (
	"cmp"
	"time"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/server/snapshots"
	"dmalloc/message"
)

// logReserve is the number of bytes of a disk that snapshots and spilled pages leave free for the Raft log.
const logReserve = 1 << 30

// newSnapshots builds the service that stores and replicates snapshots.
func (n *Node) newSnapshots() *snapshots.Service {
	return snapshots.New(host{n}, snapshots.Config{
		Reserve:           logReserve,
		FreeSpace:         n.freeSpace,
		HeapBytes:         cmp.Or(n.cfg.Memory, n.cfg.Settings.Memory),
		Open:              n.open.Load,
		Admitted:          n.startRecorded,
		Started:           n.started,
		Now:               n.now,
		RefreshDirectory:  n.refreshDirectory,
		FreshDirectory:    n.freshDirectory,
		InitialStates:     n.neededInitialStates,
		InitialStateReady: n.wakeReconciler,
		Thresholds:        n.cfg.Settings.Thresholds,
		InitialStateFetched: func(s snapshots.InitialState, err error) {
			n.recovery.SetStartError(s.Company, s.Replica, err)
		},
	})
}

// restorePause is how long changes of the directory stay paused after each poll by a client that prepares a restore. That client
// polls once a second, so the pause ends soon after it has finished or died.
const restorePause = 2 * time.Second

// rejectDuringRestore refuses a change of the directory, and returns true, while a client is preparing a restore. The change
// would invalidate the plan of the restore. So the refusal only helps the restore to finish; correctness does not depend on it.
func (n *Node) rejectDuringRestore(m *message.Message, reply func(*message.Message)) bool {
	d := n.directory.Load()
	if !directory.YieldsToRestore(m.Op) { // only applications' changes are paused, not those that run the cluster
		return false
	}
	lastPoll := n.snapshots.LastAwaited(directory.PauseToken(d)) // the zero time if no client has polled
	if time.Since(lastPoll) >= restorePause {
		return false
	}

	reply(m.Answer(message.Busy, "a snapshot restore has paused changes to tables, names and jobs; nothing was changed; try again shortly"))
	return true
}

// freeSpace returns the free bytes of the node's disk, or 0 under the injected fault of a full disk.
func (n *Node) freeSpace() uint64 {
	if full, _ := n.faults.disk.State(); full {
		return 0
	}
	free, _ := n.cfg.DiskSpace()
	return free
}

// neededInitialStates returns the local replicas that need an initial state. It builds both lists under one lock, so a replica
// that is starting appears in one of them and its initial state is not collected.
func (n *Node) neededInitialStates(d *message.Directory) (states snapshots.InitialStates) {
	n.assign.mu.Lock()
	defer n.assign.mu.Unlock()

	// Pending: this node is to found a restored company (Image names the snapshot's data), and has not created its replica yet.
	for _, c := range d.Companies {
		f := n.recovery.Founder(&c)
		if f == nil || c.Image == "" || c.Owner(f.Replica) == nil {
			continue
		}
		dropped := f.Replica <= n.identity.Dropped[c.ID] // it has run here, and was deleted
		if !dropped && n.identity.find(c.ID, f.Replica) == nil {
			states.Pending = append(states.Pending, snapshots.InitialState{Company: c.ID, Replica: f.Replica})
		}
	}

	// InUse: the replica exists, and no Raft snapshot has replaced its initial state yet.
	for _, k := range n.identity.Replicas {
		if k.HasInitialState {
			states.InUse = append(states.InUse, snapshots.InitialState{Company: k.Company, Replica: k.Replica})
		}
	}
	return states
}
