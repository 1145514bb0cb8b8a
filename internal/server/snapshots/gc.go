package snapshots

import (
	"context"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Garbage collection deletes the labels whose snapshots the directory does not list. It allows for three hazards:
//
//   - A client stores a snapshot first, and lists it afterward. The labels of new cuts and snapshots are therefore protected, in
//     s.recent, until the snapshot is listed or has been unused for cutTTL.
//   - The node may restart between those two steps, and s.recent is only in memory. So a snapshot has two labels: "snap ID"
//     holds its chunks, and the empty "pending ID" lets the node restore the protection (markPending, resumeProtection).
//   - A client may store a removed snapshot again while a collection is about to delete its label. So the collection announces
//     its removals first, and protecting a label cancels its removal (planRemovals, protectLabel).

const (
	reconcileDelay = 20 * time.Millisecond // after a trigger, so that a burst of changes causes one reconciliation
	reconcileRetry = 2 * time.Second       // after a failed fetch or collection

	directoryTimeout = 5 * time.Second        // for a linearizable read of the directory
	epochTimeout     = 500 * time.Millisecond // for the read in unlistedAt, which can only shorten a protection
)

// protection keeps a label that this process has written from garbage collection, until cutTTL after its last use.
type protection struct {
	since time.Time // the last use
	// unlistedAt is an epoch (version) of the directory in which the snapshot was not listed. The protection ends early when a
	// directory of a later epoch lists the snapshot. An older directory does not count, because it may still list the snapshot
	// from before it was removed and loaded again.
	unlistedAt uint64
}

// never is the unlistedAt of a protection that no directory ends.
const never = math.MaxUint64

// onDirectory handles a new directory. A newly listed snapshot loses its protection, so that it is collected as soon as it
// leaves the list.
func (s *Service) onDirectory(d *message.Directory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A listing counts only if it is newer than the protection; see protection.unlistedAt.
	for _, x := range d.Snapshots {
		if d.Epoch > s.recent[snapshotPrefix+x.ID].unlistedAt {
			delete(s.recent, snapshotPrefix+x.ID)
			delete(s.recent, pendingPrefix+x.ID)
		}
	}
	s.trackList() // updates the records from which the node reports missing copies

	// Reconcile only if something that it depends on has changed. It reads every manifest, and the fields that are cleared here
	// may change many times a second.
	relevant := *d
	relevant.Epoch = 0
	relevant.VersionFloor = 0
	relevant.Names = nil
	relevant.Tables = nil
	if !reflect.DeepEqual(relevant, s.seen) {
		s.seen = relevant
		s.triggerReconcile()
	}
}

// triggerReconcile asks run to reconcile soon.
func (s *Service) triggerReconcile() {
	wait.Signal(s.wake)
}

// reconcile deletes what the directory no longer lists, and fetches what is missing or damaged. It returns the delay until the next
// attempt, or 0 if there is nothing to retry.
func (s *Service) reconcile() time.Duration {
	d := s.host.Directory()
	if len(d.Snapshots) == 0 && s.neverUsed() { // do not create a store for nothing
		return 0
	}

	// Check the store, and collect its garbage.
	st, err := s.openStore()
	if err == nil {
		err = s.findDamage(st)
		s.survey(st, d) // records for the status which parts are stored, even if findDamage has failed
	}
	if err == nil {
		err = s.collectGarbage(st, d)
	}
	if message.CodeOf(err) == message.Corrupt && s.replaceStore(st, err) == nil {
		return reconcileDelay // the damaged store has been set aside, so start again
	}
	if err != nil {
		s.host.Log().Warn("snapshot garbage collection failed", "error", err)
		for _, x := range d.Snapshots {
			s.noteFetch(x.ID, err, false) // the status gives err as the reason for a missing copy; false: it is not lost
		}
		return reconcileRetry
	}

	// Fetch what is missing. With nothing left to fetch, measure the snapshots' sizes for the next listing.
	again := reconcileRetry
	complete := s.replicate(st, d)
	if complete {
		again = s.measureInAdvance(st)
	}
	cutsRemain := s.expireCuts()
	if (cutsRemain || s.protectsAny()) && again == 0 {
		again = cutTTL // come back to expire them
	}
	return again
}

// collectGarbage deletes unlisted snapshots, abandoned cuts and unused initial states (the images from which restored companies
// start). It spares what was stored recently, which may not be listed yet (SNAPSHOTS2, SNAPSHOTS5).
func (s *Service) collectGarbage(st *chunkstore.Store, d *message.Directory) error {
	if err := s.resumeProtection(st); err != nil {
		return err
	}
	labels, err := st.Labels()
	if err != nil {
		return err
	}
	s.expireProtection()
	if err := s.reconcileInitialStates(st, d, labels); err != nil {
		return err
	}

	// Select the candidates, using the cached directory. reconcileInitialStates has already dealt with the initial states.
	labels = slices.DeleteFunc(labels, func(l chunkstore.Label) bool {
		return strings.HasPrefix(l.Name, initialStatePrefix) || labelsListedSnapshot(d, l)
	})
	// Plan the removals before checking for protection. A label that is written concurrently is then either protected already,
	// or protectLabel finds its planned removal and cancels it.
	removals := s.planRemovals(labels)
	labels = slices.DeleteFunc(labels, func(l chunkstore.Label) bool { return s.isProtected(l.Name) })
	if len(labels) == 0 {
		return nil
	}

	// The cached directory may be stale, and a snapshot that a newer one lists may have no other copy.
	ctx, cancel := wait.Within(s.host.Context(), directoryTimeout)
	defer cancel()
	if d, err = s.host.Heap().RPC.Decided(ctx); err != nil { // a linearizable read
		return err
	}
	for _, l := range labels {
		if !labelsListedSnapshot(d, l) {
			removals[l.Name].Do(func() { _, err = st.Remove(l.Name) }) // does nothing if protectLabel has canceled it
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// labelsListedSnapshot reports whether l is the label of a snapshot that d lists.
func labelsListedSnapshot(d *message.Directory, l chunkstore.Label) bool {
	id, isSnapshot := strings.CutPrefix(l.Name, snapshotPrefix)
	return isSnapshot && isListed(d, id)
}

// isListed reports whether d lists a snapshot.
func isListed(d *message.Directory, id string) bool {
	return slices.ContainsFunc(d.Snapshots, func(x message.Snapshot) bool { return x.ID == id })
}

// planRemovals records the labels that a garbage collection may delete, so that protectLabel can cancel their removal. That is
// necessary because a client can load a removed snapshot again, under the same label, while the collection runs. The directory
// that the collector has read would not show that. Each label gets a sync.Once: the collector removes the label inside it, and
// protectLabel cancels the removal by using the Once first.
func (s *Service) planRemovals(labels []chunkstore.Label) map[string]*sync.Once {
	removals := make(map[string]*sync.Once, len(labels))
	for _, l := range labels {
		removals[l.Name] = new(sync.Once)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.removals = removals
	return removals
}

// isProtected reports whether garbage collection must spare a label, because a client may be about to list its snapshot.
func (s *Service) isProtected(label string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.recent[label]
	return known
}

// protectsAny reports whether a later collection may find a label whose protection has expired.
func (s *Service) protectsAny() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.recent) > 0
}

// expireProtection forgets the protections, stored manifests and waiting clients that are older than cutTTL.
func (s *Service) expireProtection() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.recent, func(_ string, p protection) bool { return time.Since(p.since) >= cutTTL })
	maps.DeleteFunc(s.stored, func(_ uint64, m storedManifest) bool {
		return time.Since(m.since) >= cutTTL && len(s.queue) == 0 // a queued cut may still belong to it
	})
	maps.DeleteFunc(s.awaited, func(_ uint64, t time.Time) bool { return time.Since(t) >= cutTTL })
}

// markPending protects a snapshot that is about to be stored, and records that in the store for resumeProtection. The
// commit of the snapshot makes the record durable.
func (s *Service) markPending(ctx context.Context, st *chunkstore.Store, id string) error {
	if err := s.resumeProtection(st); err != nil {
		return err
	}
	s.protectSnapshot(id, s.unlistedAt(ctx, id))
	return st.Draft().CommitNoSync(pendingPrefix+id, nil)
}

// resumeProtection protects the snapshots that were pending when the node stopped. Their clients may still be retrying
// the request that lists them. It does so once, before this process marks or collects anything.
func (s *Service) resumeProtection(st *chunkstore.Store) error {
	s.resumeMu.Lock()
	defer s.resumeMu.Unlock()
	if s.resumed {
		return nil
	}

	labels, err := st.Labels()
	if err != nil {
		return err
	}
	for _, l := range labels {
		if id, pending := strings.CutPrefix(l.Name, pendingPrefix); pending {
			s.protectSnapshot(id, never) // the directory is still being replayed, so its epoch proves nothing
		}
	}
	s.resumed = true
	return nil
}

// unlistedAt returns the current epoch of the directory if that does not list a snapshot. Otherwise it returns never.
func (s *Service) unlistedAt(ctx context.Context, id string) uint64 {
	ctx, cancel := context.WithTimeout(ctx, epochTimeout)
	defer cancel()
	if d, err := s.cfg.FreshDirectory(ctx); err == nil && !isListed(d, id) {
		return d.Epoch
	}
	return never
}

// protectSnapshot calls protectLabel for both labels of a snapshot.
func (s *Service) protectSnapshot(id string, unlistedAt uint64) {
	s.protectLabel(snapshotPrefix+id, unlistedAt)
	s.protectLabel(pendingPrefix+id, unlistedAt)
}

// protectLabel keeps a label from garbage collection for cutTTL, or until its snapshot is listed. It cancels a planned
// removal of the label, or waits for one that has begun, so the caller can then write the label.
func (s *Service) protectLabel(label string, unlistedAt uint64) {
	s.mu.Lock()
	s.recent[label] = protection{time.Now(), unlistedAt}
	removal := s.removals[label]
	s.mu.Unlock()
	if removal != nil {
		removal.Do(func() {}) // uses up the Once, so that the collector skips this label
	}
}
