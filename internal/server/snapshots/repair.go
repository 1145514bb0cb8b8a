package snapshots

import (
	"errors"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

const (
	// A repair from the heap rebuilds damaged chunks from the data of this node's replicas. It is expensive, because it hashes
	// all of that data. If it fails, it is still repeated, because a replica may not have been loaded yet. The pause between
	// attempts grows by the factor heapRepairBackoff.
	heapRepairBackoff  = 8
	maxHeapRepairPause = 24 * time.Hour
)

// repairState is what reconcile remembers about damage to the store. Only the service's goroutine (run) uses it.
type repairState struct {
	store  *chunkstore.Store
	losses uint64 // the store's count of discoveries of damage (Store.Losses), when findDamage last examined the images

	heapPause   time.Duration // after the last repair from the heap
	heapRetryAt time.Time
}

// findDamage checks the store's files. If the store has discovered damage since the last call, findDamage determines which images
// have a damaged chunk. Store.Broken then reports their roots, and repair relies on that.
func (s *Service) findDamage(st *chunkstore.Store) error {
	if err := st.CheckFiles(); err != nil {
		return err
	}
	if s.repairs.store != st { // this is the first call, or the store has been replaced
		s.repairs = repairState{store: st}
	}
	losses := st.Losses()
	if losses == s.repairs.losses {
		return nil
	}

	s.host.Log().Warn("a snapshot file of this node is damaged, or another program has changed it; checking the snapshots")
	if err := s.auditAll(st); err != nil {
		return err
	}
	s.repairs = repairState{store: st, losses: losses} // also ends the pause, so new damage is repaired from the heap at once
	return nil
}

// auditAll reads the suspect chunks under all labels.
func (s *Service) auditAll(st *chunkstore.Store) error {
	labels, err := st.Labels()
	if err != nil {
		return err
	}
	return st.Audit(s.host.Context(), labels...)
}

// repair rewrites the damaged chunks under all labels, from other nodes or else from the heap. It returns why each root that is
// still broken could not be repaired.
func (s *Service) repair(st *chunkstore.Store, d *message.Directory) (failures map[image.Name]error) {
	failures = s.repairFromPeers(st, d)
	newDamage := st.Losses() != s.repairs.losses
	due := newDamage || !time.Now().Before(s.repairs.heapRetryAt)
	if len(failures) == 0 || !due || !s.cfg.Open() { // not Open: the node is still loading its replicas
		return failures
	}

	if err := s.repairFromHeap(st); err != nil {
		s.host.Log().Warn("repairing snapshots from the heap failed", "error", err)
	}
	pause := max(heapRepairBackoff*s.repairs.heapPause, reconcileRetry)
	s.repairs.heapPause = min(pause, maxHeapRepairPause)
	s.repairs.heapRetryAt = time.Now().Add(s.repairs.heapPause)
	return s.repairFromPeers(st, d) // repairing a tree chunk may have made its children reachable
}

// repairFromPeers fetches the damaged chunks under each broken root from other nodes. Its result is that of repair.
func (s *Service) repairFromPeers(st *chunkstore.Store, d *message.Directory) (failures map[image.Name]error) {
	labels, _ := st.Labels() // garbage collection reads the labels just before this, and reports any error
	var broken []image.Name
	for _, l := range labels {
		for _, root := range l.Roots {
			if st.Broken(root) && !slices.Contains(broken, root) {
				broken = append(broken, root)
			}
		}
	}
	if len(broken) == 0 {
		return nil
	}

	ctx := s.host.Context()
	peers := s.peerSource(ctx, d, noPreferredCompany)
	failures = map[image.Name]error{}
	for _, root := range broken {
		if len(s.queue) > 0 { // cuts are queued, and this goroutine must write them first
			failures[root] = errCutsWaiting
		} else if err := st.RepairTree(ctx, root, peers); err != nil {
			failures[root] = err
		}
	}
	if len(failures) == 0 {
		s.host.Log().Info("repaired the damaged snapshots of this node")
	}
	return failures
}

var errCutsWaiting = errors.New("the repair waits for a new snapshot to be written")

// repairFromHeap rewrites the damaged chunks whose content is still in a local replica. A chunk's name is its hash, so it does not
// matter how far the replica has applied its log.
func (s *Service) repairFromHeap(st *chunkstore.Store) error {
	var failed error
	for _, r := range s.host.Replicas() {
		state := r.Capture()
		if state == nil { // the directory's replica, which has no image, or one that is being repaired
			continue
		}
		// Split the state into chunks, as for a cut. The Repairer keeps only those of which the store has a damaged copy.
		var err error
		withdrawn := r.Guard(message.FoundBySnapshot, func() {
			_, _, err = state.WriteChunks(st.Repairer(s.host.Context()), new(company.ChunkCache))
		})
		state.End()
		failed = errors.Join(failed, err, withdrawn)
	}
	return errors.Join(failed, st.Sync())
}
