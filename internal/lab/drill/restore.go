package drill

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	sampledAllocations = 32      // about this many allocations are compared after a restore
	maxSampleBytes     = 4 << 10 // per allocation
)

// check verifies every snapshot of the run, restores one, undoes the restore, and removes the snapshots. By now the clients have
// stopped, all faults are healed, and the run has freed its keys. The snapshots contain the counters (s.words) that
// snapshotWorkload incremented in a fixed order during the faults, and their values show whether a snapshot is consistent.
func (s *snapshotWorkload) check(ctx context.Context, mayRestore bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.HealTimeout)
	defer cancel()

	list, err := s.store.KeptSnapshots(ctx)
	if err != nil {
		s.report(history.Stuck, "cannot list the snapshots for the final check: %v", err)
		return
	}

	// Check each snapshot of this run, which its note identifies.
	var mine []string        // the IDs of this run's snapshots
	var good []string        // those among them that are consistent
	for _, x := range list { // includes those whose reply was lost
		if x.Note != s.note {
			continue
		}
		mine = append(mine, x.ID)
		if s.mayBeGone(x.TakenMS) { // so many disks were lost that the snapshot is allowed to be missing
			if _, _, err := s.read(ctx, x.ID); message.CodeOf(err) == message.Missing {
				s.result.Gone++
				continue
			}
		}
		if s.checkSnapshot(ctx, x.ID) {
			good = append(good, x.ID)
		}
	}

	// Every snapshot that was acknowledged (s.taken) must be listed.
	for _, t := range s.taken {
		if !slices.Contains(mine, t.id) {
			s.report(history.Lost, "snapshot %.8s was taken, but is not listed", t.id)
		}
	}
	s.result.Taken = len(mine)
	s.result.torn = len(good)+s.result.Gone < len(mine) // some snapshot was inconsistent or unreadable

	// Restore a random snapshot and undo that. Each of the two restores leaves an undo snapshot, which must be removed too.
	if len(good) > 0 && mayRestore {
		rng := rand.New(rand.NewPCG(s.cfg.Seed, 1))
		undo, ok := s.restore(ctx, good[rng.IntN(len(good))])
		if !ok {
			return // keep the snapshots: one holds the heap's previous state
		}
		mine = append(mine, undo...)
	}

	for _, id := range mine {
		if err := s.store.DropSnapshot(ctx, id); err != nil {
			s.report(history.Stuck, "cannot remove snapshot %.8s: %v", id, err)
		}
	}

	// Free the counters, with a new time limit, because the checks may have used up that of ctx.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.Timeout)
	defer cancel()
	if err := freeAll(last, s.heap, s.words); err != nil {
		s.report(history.Stuck, "cannot free a counter of the snapshot workload: %v", err)
	}
}

// mayBeGone reports whether a majority's worth of disks was lost after the snapshot was taken. Nodes copy missing data from each
// other, but that takes time.
func (s *snapshotWorkload) mayBeGone(takenMS int64) bool {
	lost := 0
	for _, at := range s.diskLosses {
		if at.UnixMilli() >= takenMS {
			lost++
		}
	}
	return lost > s.cfg.Replicas/2
}

// checkSnapshot reports whether a snapshot's counters are consistent with a single instant.
func (s *snapshotWorkload) checkSnapshot(ctx context.Context, id string) bool {
	_, words, err := s.read(ctx, id)
	if err != nil {
		s.report(history.Lost, "cannot read snapshot %.8s: %v", id, err)
		return false
	}

	for i, n := range words {
		// A counter may neither be ahead of the one before it, nor more than 1 behind the first (DRILL41).
		if i > 0 && (n > words[i-1] || n+1 < words[0]) {
			s.report(history.Torn, "snapshot %.8s is inconsistent: it contains %s, but the counters are incremented in order "+
				"and never had these values at the same time", id, s.text(words))
			return false
		}
	}

	at := slices.IndexFunc(s.taken, func(t ackedSnapshot) bool { return t.id == id })
	if at < 0 || len(words) == 0 {
		return true // only an acknowledged snapshot has bounds on its first counter
	}
	low, high := s.taken[at].low, s.taken[at].high // the counter's bounds before and after the request for the snapshot
	if words[0] < low || words[0] > high {
		s.report(history.Torn, "snapshot %.8s contains %s, but the first counter was between %d and %d while the snapshot was taken",
			id, s.text(words), low, high)
		return false
	}
	return true
}

// read opens a snapshot and reads its counters. It retries, because nodes that were down may still be fetching data.
func (s *snapshotWorkload) read(ctx context.Context, id string) (past SnapshotReader, words []uint64, err error) {
	err = retryFor(ctx, s.cfg.RecoveryTimeout, func() error {
		past, err = s.store.Past(ctx, id)
		if err == nil {
			words, err = s.wordsOf(past.ReadAt)
		}
		return err
	})
	return past, words, err
}

// readWorkloads reads the data of package workload from each acknowledged snapshot, and adds it to the workloads' histories,
// which are checked later. It retries, as read does. In an interrupted drill, it skips the remaining snapshots.
func (s *snapshotWorkload) readWorkloads(ctx context.Context) {
	for _, x := range s.taken {
		begin := time.Now()
		for {
			attempt, cancel := context.WithTimeout(ctx, s.cfg.HealTimeout)
			err := s.load.set.CheckSnapshot(attempt, s.load.heap, x.id, x.saved)
			cancel()
			if err == nil || ctx.Err() != nil {
				break
			}
			if message.CodeOf(err) == message.Missing && s.mayBeGone(x.began.UnixMilli()) {
				break // lost with a majority of the disks, which is allowed
			}

			if time.Since(begin) > s.cfg.RecoveryTimeout {
				s.report(history.Lost, "cannot read snapshot %.8s: %v", x.id, err)
				return
			}
			wait.Sleep(ctx, pollInterval)
		}
	}
}

// text formats the counters' values with their addresses.
func (s *snapshotWorkload) text(words []uint64) string {
	return fmt.Sprintf("%d at %s", words, s.words)
}

// restore tests a restore, and then returns the heap to its state from before (DRILL42). Every restore first saves the heap in
// an undo snapshot, so the steps are:
//
//  1. Restore the snapshot id, and compare the heap with it.
//  2. Compare the undo snapshot with what the heap contained before step 1.
//  3. Restore the undo snapshot, and compare the heap with it.
//
// It returns the two undo snapshots that this created, and whether the heap is back in its previous state.
func (s *snapshotWorkload) restore(ctx context.Context, id string) (made []string, ok bool) {
	before, table, err := s.readHeap(ctx) // the counters, and the allocation table
	if err != nil {
		s.report(history.Stuck, "cannot read the heap before restoring a snapshot: %v", err)
		return nil, false
	}

	there, err := s.store.Restore(ctx, id) // there.Undo is a snapshot of the heap just before this restore
	if err != nil {
		s.report(history.Stuck, "cannot restore snapshot %.8s after healing: %v; "+
			"run `snap ls` to look for a snapshot of the heap from before the restore", id, err)
		return nil, false
	}
	firstDifference := s.differs(ctx, id)
	if firstDifference != "" { // go on, because the restore must be undone in any case
		s.report(history.Restoring, "after restoring snapshot %.8s, %s", id, firstDifference)
	}

	// The undo snapshot must match what the heap contained before.
	undo, words, err := s.read(ctx, there.Undo.ID)
	if err == nil && !slices.Equal(words, before) {
		err = fmt.Errorf("it contains %s, but before the restore the heap contained %s", s.text(words), s.text(before))
	}
	if err == nil {
		err = compareTables(undo, table)
	}
	if err != nil {
		s.report(history.Restoring, "snapshot %.8s should match the heap just before %.8s was restored: %v; both snapshots were kept",
			there.Undo.ID, id, err)
		return nil, false
	}

	// Undo the restore, which creates a second undo snapshot.
	back, err := s.store.Restore(ctx, there.Undo.ID)
	if err != nil {
		s.report(history.Stuck, "cannot restore snapshot %.8s to undo the restore of %.8s: %v; the snapshot was kept",
			there.Undo.ID, id, err)
		return nil, false
	}
	if wrong := s.differs(ctx, there.Undo.ID); wrong != "" {
		s.report(history.Restoring, "after restoring snapshot %.8s, %s; the snapshot was kept", there.Undo.ID, wrong)
		return nil, false
	}
	s.result.Restored = firstDifference == ""
	return []string{there.Undo.ID, back.Undo.ID}, true
}

// readHeap returns the current counters and allocation table.
func (s *snapshotWorkload) readHeap(ctx context.Context) (words []uint64, table []message.Allocation, err error) {
	words, err = s.wordsOf(func(p []byte, a message.Addr) error { return s.heap.ReadAt(ctx, p, a) })
	if err == nil {
		table, err = readTable(ctx, s.heap, s.cfg.Timeout)
	}
	return words, table, err
}

// compareTables compares a snapshot's allocation table with the heap's. An allocation that was reserved or being freed may differ,
// because that operation may have finished since.
func compareTables(past SnapshotReader, table []message.Allocation) error {
	then := map[history.Extent]bool{} // the addresses and sizes in the snapshot
	now := extents(table)             // those in the heap
	for a, err := range past.Table(0) {
		if err != nil {
			return err
		}
		at := extent(a)
		then[at] = true
		if a.State == message.Allocated && !now[at] {
			return fmt.Errorf("allocation %s (%d bytes) is in the snapshot but not in the heap", a.Address, a.Size)
		}
	}
	for _, a := range table {
		if a.State == message.Allocated && !then[extent(a)] {
			return fmt.Errorf("allocation %s (%d bytes) is in the heap but not in the snapshot", a.Address, a.Size)
		}
	}
	return nil
}

// differs compares the heap with the restored snapshot: the counters, the allocation table, and a sample of the contents. It
// describes the first difference, or returns "" if there is none.
func (s *snapshotWorkload) differs(ctx context.Context, id string) (wrong string) {
	past, words, err := s.read(ctx, id)
	if err != nil {
		return fmt.Sprintf("the snapshot could not be read: %v", err)
	}

	now, table, err := s.readHeap(ctx)
	if err != nil {
		return fmt.Sprintf("the heap could not be read: %v", err)
	}

	if !slices.Equal(words, now) {
		return fmt.Sprintf("the heap contains %s, but the snapshot contains %s", s.text(now), s.text(words))
	}
	if err := compareTables(past, table); err != nil {
		return err.Error()
	}

	// Compare the first bytes of evenly spaced allocations.
	for i := 0; i < len(table); i += 1 + len(table)/sampledAllocations {
		a := table[i]
		if a.State != message.Allocated {
			continue
		}
		size := min(a.Size, maxSampleBytes)
		inSnapshot := make([]byte, size)
		inHeap := make([]byte, size)
		snapshotErr := past.ReadAt(inSnapshot, a.Address)
		heapErr := s.heap.ReadAt(ctx, inHeap, a.Address)
		if err := cmp.Or(snapshotErr, heapErr); err != nil {
			return fmt.Sprintf("%s could not be compared with the snapshot: %v", a.Address, err)
		}
		if !bytes.Equal(inSnapshot, inHeap) {
			return fmt.Sprintf("the contents of %s differ from the snapshot", a.Address)
		}
	}
	return ""
}
