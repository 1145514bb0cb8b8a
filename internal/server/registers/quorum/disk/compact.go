package disk

import (
	"errors"
)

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
	newest := uint32(0)
	for number := range x.segments {
		newest = max(newest, number)
	}
	var best *segment
	var size, live int64
	for number, c := range x.segments {
		if number == newest || c.damaged {
			continue
		}
		size, live = size+c.End, live+c.live
		if best == nil || liveFraction(c) < liveFraction(best) || liveFraction(c) == liveFraction(best) && number < best.number {
			best = c
		}
	}
	if best == nil || best.live > 0 && (2*live >= size || size-live < s.opts.MinDead) {
		return nil
	}
	return best
}

func liveFraction(c *segment) float64 { return float64(c.live) / float64(c.End) }

// compactSegment rewrites a segment's live records and then removes the segment (DISK5). It works in small steps, so that puts
// can proceed in between.
func (s *Store) compactSegment(victim *segment) error {
	all := s.index.segmentEntries(victim.number)
	for len(all) > 0 {
		var step []liveRecord
		for size := int64(0); len(all) > 0 && size < compactionStepBytes; all = all[1:] {
			e := all[0]
			if now, _, ok := s.index.find(e.id); !ok || !now.sameLocation(e) {
				continue // overwritten or deleted in the meantime
			}
			value, err := victim.read(e)
			if err != nil {
				return s.markDamaged(victim, e, err)
			}
			step = append(step, liveRecord{e, value})
			size += recordSize(len(value))
		}
		if err := s.runInWriter(func() error { return s.rewriteRecords(step) }); err != nil {
			return err
		}
	}
	return s.runInWriter(func() error {
		if s.hasLiveRecords(victim) || victim == s.current {
			return &rejectedError{errors.New("the segment is still in use")}
		}
		return s.removeSegment(victim)
	})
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
	for _, c := range step {
		if now, _, ok := s.index.find(c.from.id); ok && now.sameLocation(c.from) {
			s.addRecord(c.from.id, c.from.tag, c.value)
		}
	}
	n := len(s.entries)
	if n == 0 {
		return nil
	}
	if err := s.commitGroup(); err != nil {
		return err
	}
	s.moved.Add(uint64(n))
	return nil
}
