package disk

import (
	"errors"
	"hash/crc32"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// writeLoop is the writer's goroutine. It runs until the queue is closed and empty.
func (s *Store) writeLoop() {
	defer s.tasks.Done()
	s.writeMark()
	for {
		s.taken = s.queue.take(s.taken)
		if len(s.taken) == 0 {
			break
		}
		for rest := s.taken; len(rest) > 0; {
			n := batchLen(rest)
			s.runBatch(rest[:n])
			s.queue.finish(rest[:n])
			rest = rest[n:]
		}
		wait.Signal(s.wakeCompactor)
		s.writeMark()
	}
	if s.terminalErr.Load() == nil {
		s.sealOnClose()
	}
}

// batchLen returns the number of leading ops that form the next batch: one exclusive op, or as many puts as fit in a group.
func batchLen(ops []op) int {
	if ops[0].exclusive != nil {
		return 1
	}
	size := int64(0)
	for i, o := range ops {
		size += recordSize(len(o.value))
		if o.exclusive != nil || i > 0 && size > maxGroupBytes || i == maxGroupRecords {
			return i
		}
	}
	return len(ops)
}

// runBatch executes a batch and calls its done callbacks.
func (s *Store) runBatch(ops []op) {
	var err error
	switch broken := s.terminalErr.Load(); {
	case broken != nil:
		err = *broken
	case ops[0].exclusive != nil:
		err = s.handleWriteError("write the manifest", ops[0].exclusive())
	default:
		if ops = s.rejectStalled(ops); len(ops) > 0 {
			s.putAll(ops)
		}
		return
	}
	for i := range ops {
		ops[i].done(err)
	}
}

// rejectStalled returns the ops that may still be written. If the process has stalled since the oldest PutSince of the batch, it
// rejects every PutSince in the batch.
func (s *Store) rejectStalled(ops []op) []op {
	oldest := noStallCheck
	for i := range ops {
		oldest = min(oldest, ops[i].since)
	}
	if oldest == noStallCheck || !s.opts.Stalls.StalledSince(oldest) {
		return ops
	}
	var rest []op
	for _, o := range ops {
		if o.since == noStallCheck {
			rest = append(rest, o)
			continue
		}
		o.done(message.Errorf(message.Unavailable, "the node stalled while the write was queued for the disk; nothing was changed; send it again"))
	}
	return rest
}

// handleWriteError converts the result of a write to the error for the caller. Unless the op was rejected or the disk is full, an
// error fails the store permanently (DISK6).
func (s *Store) handleWriteError(doing string, err error) error {
	var refused *rejectedError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &refused):
		return refused.error
	case !isDiskFull(err):
		return s.fail(doing, err)
	}
	if !s.full.Swap(true) {
		s.opts.Log.Warn("the register disk is full; rejecting writes", "dir", s.dir, "error", err)
	}
	return fullError(s.dir, err)
}

// putAll writes a batch of puts as one group. For each register, it writes only the put with the highest tag, and only if that
// tag is higher than the durable one.
func (s *Store) putAll(ops []op) {
	if len(s.winners) > 1024 {
		s.winners = nil // clearing a map takes time proportional to its peak size
	}
	if s.winners == nil {
		s.winners = make(map[message.RegisterID]int)
	}
	clear(s.winners)
	for i := range ops {
		o := &ops[i]
		if best, ok := s.winners[o.id]; ok {
			if o.tag.Compare(ops[best].tag) > 0 {
				s.winners[o.id] = i
			}
		} else if o.tag.Compare(s.index.tag(o.id)) > 0 {
			s.winners[o.id] = i
		}
	}
	s.beginGroup()
	for i := range ops {
		if o := &ops[i]; s.wins(i, o.id) {
			s.addRecord(o.id, o.tag, o.value)
		}
	}
	var err error
	if n := len(s.entries); n > 0 {
		if err = s.handleWriteError("write a group", s.commitGroup()); err == nil {
			s.records.Add(uint64(n))
		}
	}
	s.opts.BatchReplies(func() {
		for i := range ops {
			// If the group has a record for the register, all of the register's puts get the group's result. Otherwise the put
			// was superseded by a durable value, and succeeds.
			o := &ops[i]
			if _, written := s.winners[o.id]; written {
				o.done(err)
			} else {
				o.done(nil)
			}
		}
	})
}

func (s *Store) wins(i int, r message.RegisterID) bool {
	best, ok := s.winners[r]
	return ok && best == i
}

// beginGroup starts a group in the buffer.
func (s *Store) beginGroup() {
	if cap(s.buf) > 2*maxGroupBytes {
		s.buf = nil // release a buffer that very large values have enlarged
	}
	s.buf = append(s.buf[:0], make([]byte, groupHeader)...)
	s.entries = s.entries[:0]
}

// addRecord appends a record to the group. Its entry's offset is relative to the group until publish.
func (s *Store) addRecord(r message.RegisterID, t message.Tag, value []byte) {
	s.entries = append(s.entries, entry{id: r, tag: t, offset: uint32(len(s.buf)), size: uint32(len(value))})
	s.buf = appendRecord(s.buf, r, t, value)
}

// segmentLimit returns the size at which the newest segment is sealed. It scales with the live bytes, because garbage is
// reclaimed only from sealed segments.
func (s *Store) segmentLimit() int64 {
	s.index.mu.RLock()
	defer s.index.mu.RUnlock()
	return min(s.opts.SegmentSize, max(minSegmentSize, segmentMultiple*s.index.live))
}

// commitGroup makes the group in the buffer durable and then visible (DISK1).
func (s *Store) commitGroup() error {
	if c := s.current; c.Seq > 0 && c.End+int64(len(s.buf)) > s.segmentLimit() {
		if err := s.rotate(s.manifest); err != nil {
			return err
		}
	}
	c := s.current
	body := s.buf[groupHeader:]
	g := group{seq: c.Seq + 1, length: uint32(len(body)), count: uint32(len(s.entries)), prev: c.Sum, bodySum: crc32.Checksum(body, castagnoli), manifest: s.manifest.Serial}
	g.putHeader(s.buf, c.nonce, c.End)
	begun := time.Now()
	if _, err := c.file.WriteAt(s.buf, c.End); err != nil {
		return s.undoWrite(c, err)
	}
	if !plantedUnsynced {
		if err := c.file.Sync(); err != nil {
			return asSyncError(err)
		}
	}
	s.syncs.Add(1)
	s.opts.Synced(time.Since(begun), len(s.entries))
	if s.full.Swap(false) {
		s.opts.Log.Info("the register disk has free space again", "dir", s.dir)
	}
	s.publish(c, g)
	return nil
}

// undoWrite truncates a partial write if why means that the disk is full. It syncs the truncation, because the segment may be
// sealed next, and a sealed segment must have no trailing data.
func (s *Store) undoWrite(c *segment, why error) error {
	if !isDiskFull(why) {
		return why
	}
	c.marked = false
	err := c.file.Truncate(c.End)
	if err == nil {
		err = c.file.Sync()
	}
	if err != nil {
		return asSyncError(errors.Join(why, err))
	}
	return why
}

func (s *Store) publish(c *segment, g group) {
	s.index.mu.Lock()
	defer s.index.mu.Unlock()
	begin := uint32(c.End)
	c.seal = seal{End: c.End + groupHeader + int64(g.length), Seq: g.seq, Sum: g.sum}
	c.marked = false
	for _, e := range s.entries {
		e.number, e.offset = c.number, e.offset+begin
		shard, err := s.index.shardOf(e.id)
		if err != nil {
			continue // unreachable: Put rejects such a register
		}
		s.index.put(e, shard)
	}
}

// writeMark writes the header of an empty group at the position of the next group, if the writer is idle; see doc.go. A mark need
// not be durable, so a full disk is ignored.
func (s *Store) writeMark() {
	c := s.current
	if s.terminalErr.Load() != nil || c.marked && c.manifest == s.manifest.Serial || s.full.Load() || !s.queue.idle() {
		return
	}
	var b [groupHeader]byte
	g := group{seq: c.Seq + 1, prev: c.Sum, manifest: s.manifest.Serial}
	g.putHeader(b[:], c.nonce, c.End)
	_, err := c.file.WriteAt(b[:], c.End)
	if err != nil {
		if err = s.undoWrite(c, err); !isDiskFull(err) {
			_ = s.fail("write a mark", err)
		}
		return
	}
	c.marked, c.manifest = true, s.manifest.Serial
}
