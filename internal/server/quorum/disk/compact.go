package disk

import (
	"errors"
)

// compact is the compactor's goroutine. It looks whenever the writer has done something.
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

// victim picks the old segment with the smallest part alive, if more than half of all old ones is dead and it
// is worth the work; or one in which nothing is alive.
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
	if best == nil || best.live > 0 && (2*live >= size || size-live < s.opts.minDead) {
		return nil
	}
	return best
}

func liveFraction(c *segment) float64 { return float64(c.live) / float64(c.End) }

// vacate writes all that counts in a segment again, a little at a time so that puts go on between, and then
// removes it (DISK5).
func (s *Store) compactSegment(victim *segment) error {
	all := s.index.segmentEntries(victim.number)
	for len(all) > 0 {
		var step []liveRecord
		for size := int64(0); len(all) > 0 && size < compactionStepBytes; all = all[1:] {
			e := all[0]
			if now, _, ok := s.index.find(e.id); !ok || !now.sameLocation(e) {
				continue // a put was faster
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

// leave keeps a segment as it is in which a record cannot be read. Its other records are served on.
func (s *Store) markDamaged(victim *segment, e entry, err error) error {
	err = readError(victim.path, int64(e.offset), err)
	s.opts.Log.Error("cannot read a register record; leaving its file unchanged", "register", e.id, "error", err)
	s.index.mu.Lock()
	defer s.index.mu.Unlock()
	victim.damaged = true
	return err
}

// carried is a record on its way to another segment.
type liveRecord struct {
	from  entry
	value []byte
}

// move writes records again that still count. It is the writer's.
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
