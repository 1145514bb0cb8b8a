package disk

import (
	"errors"
)

// Overwritten and deleted records remain in their segments as garbage. The compactor reclaims that space: it picks a segment
// (the victim), has the writer append the victim's live records to the newest segment, and then has it remove the victim's file.

// compactLoop is the compactor's goroutine. It looks for work whenever the writer has processed its queue.
func (s *Store) compactLoop() {
	defer s.tasks.Done()
	for {
		select {
		case <-s.stop:
			return
		case <-s.wakeCompactor:
		}
		for {
			victim := s.pickVictim()
			if victim == nil {
				break
			}
			if err := s.compactSegment(victim); err != nil {
				// Try again after the writer's next work. If the error is serious, it has already been logged as such.
				s.opts.Log.Debug("compact registers", "file", victim.path, "error", err)
				break
			}
		}
	}
}

// pickVictim returns the sealed segment with the lowest fraction of live data, or nil if compaction is not worthwhile. It is
// worthwhile if that segment has no live records, or if the garbage in the sealed segments exceeds half of their size and reaches
// opts.MinDead.
func (s *Store) pickVictim() *segment {
	x := s.index
	x.mu.RLock()
	defer x.mu.RUnlock()

	// The newest segment is never a victim, because the writer still appends to it.
	newest := uint32(0)
	for number := range x.segments {
		newest = max(newest, number)
	}

	var best *segment
	var size, live int64 // totals of the candidates; a segment's End is its size
	for number, seg := range x.segments {
		if number == newest || seg.damaged {
			continue
		}
		size += seg.End
		live += seg.live
		if best == nil || isBetterVictim(seg, best) {
			best = seg
		}
	}
	if best == nil {
		return nil
	}

	mostlyGarbage := 2*live < size
	enoughGarbage := size-live >= s.opts.MinDead
	worthCopying := mostlyGarbage && enoughGarbage
	if best.live > 0 && !worthCopying {
		return nil
	}
	return best
}

// isBetterVictim reports whether a has a lower fraction of live data than b, or the same fraction and is older.
func isBetterVictim(a, b *segment) bool {
	if liveFraction(a) == liveFraction(b) {
		return a.number < b.number
	}
	return liveFraction(a) < liveFraction(b)
}

func liveFraction(seg *segment) float64 { return float64(seg.live) / float64(seg.End) }

// compactSegment rewrites a segment's live records and then removes the segment (DISK5). It works in small steps, so that puts
// can proceed in between.
func (s *Store) compactSegment(victim *segment) error {
	// In each step, read some live records on this goroutine, and then have the writer append them.
	remaining := s.index.segmentEntries(victim.number)
	for len(remaining) > 0 {
		var step []liveRecord
		size := int64(0)
		for len(remaining) > 0 && size < compactionStepBytes {
			e := remaining[0]
			remaining = remaining[1:]
			if !s.isLive(e) {
				continue // overwritten or deleted in the meantime
			}

			value, err := victim.read(e)
			if err != nil {
				return s.markDamaged(victim, e, err)
			}
			step = append(step, liveRecord{from: e, value: value})
			size += recordSize(len(value))
		}

		if err := s.runInWriter(func() error { return s.rewriteRecords(step) }); err != nil {
			return err
		}
	}

	// Only the writer may remove the file, because that changes the manifest. A rejectedError does not fail the store.
	return s.runInWriter(func() error {
		if s.hasLiveRecords(victim) || victim == s.current {
			return &rejectedError{errors.New("the segment is still in use")}
		}
		return s.removeSegment(victim)
	})
}

// isLive reports whether the index still points at the record that e locates.
func (s *Store) isLive(e entry) bool {
	current, _, ok := s.index.find(e.id)
	return ok && current.sameLocation(e)
}

func (s *Store) hasLiveRecords(victim *segment) bool {
	s.index.mu.RLock()
	defer s.index.mu.RUnlock()
	return victim.live > 0
}

// markDamaged excludes a segment with an unreadable record from compaction. The store still serves its other records.
func (s *Store) markDamaged(victim *segment, e entry, err error) error {
	err = readError(victim.path, int64(e.offset), err)
	s.opts.Log.Error("cannot read a register record; leaving its file unchanged", "register", e.id, "error", err)

	s.index.mu.Lock()
	defer s.index.mu.Unlock()
	victim.damaged = true
	return err
}

// liveRecord is a record that compaction is moving to the newest segment.
type liveRecord struct {
	from  entry
	value []byte
}

// rewriteRecords writes those of the records that are still live as one group. It runs in the writer.
func (s *Store) rewriteRecords(step []liveRecord) error {
	s.beginGroup()
	for _, r := range step {
		if s.isLive(r.from) { // a put may have replaced the record since the compactor read it
			s.addRecord(r.from.id, r.from.tag, r.value)
		}
	}

	n := len(s.entries) // the records that addRecord has added
	if n == 0 {
		return nil
	}
	if err := s.commitGroup(); err != nil {
		return err
	}
	s.moved.Add(uint64(n))
	return nil
}
