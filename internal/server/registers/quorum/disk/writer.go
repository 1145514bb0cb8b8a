package disk

import (
	"errors"
	"hash/crc32"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The writer is the only goroutine that changes the files. It takes the queued puts, appends them to the newest segment as one
// group, syncs the file once (group commit), adds the records to the index, and calls the callbacks. When the queue is empty, it
// appends a mark: an empty group header, which shows the next Open that the last group was synced.
//
// The queue holds ops. An op is either a put, or an exclusive function that runs alone: a step of a compaction, or a change of
// the manifest (rotate.go). A segment embeds its seal, so seg.End, seg.Seq and seg.Sum are the end offset, the number and the
// checksum of its last synced group.

// writeLoop is the writer's goroutine. It runs until the queue is closed and empty.
func (s *Store) writeLoop() {
	defer s.tasks.Done()
	s.writeMark() // Open has removed the previous mark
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

// batchLen returns the number of leading ops that form the next batch: as many puts as fit in a group, or one exclusive op.
func batchLen(ops []op) int {
	if ops[0].exclusive != nil {
		return 1
	}

	size := int64(0)
	for i, o := range ops {
		size += recordSize(len(o.value))
		tooLarge := i > 0 && size > maxGroupBytes // the first put always fits
		if o.exclusive != nil || tooLarge || i == maxGroupRecords {
			return i
		}
	}
	return len(ops)
}

// runBatch executes a batch and calls its done callbacks.
func (s *Store) runBatch(ops []op) {
	var err error
	broken := s.terminalErr.Load()
	switch {
	case broken != nil:
		err = *broken
	case ops[0].exclusive != nil:
		err = s.handleWriteError("write the manifest", ops[0].exclusive()) // the label is the same for every exclusive op
	default:
		ops = s.rejectStalled(ops)
		if len(ops) > 0 {
			s.putAll(ops) // calls the callbacks itself
		}
		return
	}
	for i := range ops {
		ops[i].done(err)
	}
}

// rejectStalled returns the ops that may still be written. A client's put is queued with Store.PutSince, which records in
// op.since when the request arrived. If the process has stalled (was paused) since the oldest such put of the batch,
// rejectStalled rejects all such puts in it, because their clients may have given up. A put from Store.Put has noStallCheck
// there, and is never rejected.
func (s *Store) rejectStalled(ops []op) []op {
	oldest := noStallCheck // the largest Moment, so that min ignores the puts that have it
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
		o.done(message.Errorf(message.Unavailable,
			"the node stalled while the write was queued for the disk; nothing was changed; send it again"))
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

	wasFull := s.full.Swap(true)
	if !wasFull {
		s.opts.Log.Warn("the register disk is full; rejecting writes", "dir", s.dir, "error", err)
	}
	return fullError(s.dir, err)
}

// putAll writes a batch of puts as one group. For each register, it writes only the put with the highest tag, and only if that
// tag is higher than the durable one.
func (s *Store) putAll(ops []op) {
	s.chooseWinners(ops)

	s.beginGroup()
	for i := range ops {
		o := &ops[i]
		if s.wins(i, o.id) {
			s.addRecord(o.id, o.tag, o.value)
		}
	}

	var err error
	if n := len(s.entries); n > 0 {
		err = s.handleWriteError("write a group", s.commitGroup())
		if err == nil {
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

// chooseWinners sets s.winners, which maps each register that must be written to the index in ops of the put to write.
func (s *Store) chooseWinners(ops []op) {
	// Reuse the previous batch's map, unless it has grown large: clearing a map takes time proportional to its peak size.
	if len(s.winners) > 1024 {
		s.winners = nil
	}
	if s.winners == nil {
		s.winners = make(map[message.RegisterID]int)
	}
	clear(s.winners)

	for i := range ops {
		o := &ops[i]
		var highest message.Tag
		if best, ok := s.winners[o.id]; ok {
			highest = ops[best].tag
		} else {
			highest = s.index.tag(o.id)
		}
		if o.tag.Compare(highest) > 0 {
			s.winners[o.id] = i
		}
	}
}

// wins reports whether the put at index i of the batch is the one to write for register r.
func (s *Store) wins(i int, r message.RegisterID) bool {
	best, ok := s.winners[r]
	return ok && best == i
}

// beginGroup starts a group in the buffer.
func (s *Store) beginGroup() {
	if cap(s.buf) > 2*maxGroupBytes {
		s.buf = nil // release a buffer that very large values have enlarged
	}
	s.buf = append(s.buf[:0], make([]byte, groupHeader)...) // space for the header, which commitGroup fills in
	s.entries = s.entries[:0]
}

// addRecord appends a record to the group. Its entry's offset is relative to the group until publish.
func (s *Store) addRecord(r message.RegisterID, t message.Tag, value []byte) {
	s.entries = append(s.entries, entry{
		id:     r,
		tag:    t,
		offset: uint32(len(s.buf)),
		size:   uint32(len(value)),
	})
	s.buf = appendRecord(s.buf, r, t, value)
}

// segmentLimit returns the size at which the newest segment is sealed. Garbage is reclaimed only from sealed segments, so a store
// with little live data gets small segments. Otherwise its files could be mostly garbage.
func (s *Store) segmentLimit() int64 {
	s.index.mu.RLock()
	defer s.index.mu.RUnlock()
	scaled := max(minSegmentSize, segmentMultiple*s.index.live)
	return min(s.opts.SegmentSize, scaled)
}

// commitGroup makes the group in the buffer durable and then visible (DISK1).
func (s *Store) commitGroup() error {
	// Start a new segment if the group does not fit. An empty segment accepts a group of any size.
	hasGroups := s.current.Seq > 0
	newEnd := s.current.End + int64(len(s.buf))
	if hasGroups && newEnd > s.segmentLimit() {
		if err := s.rotate(s.manifest); err != nil {
			return err
		}
	}

	seg := s.current
	body := s.buf[groupHeader:]
	g := group{
		seq:      seg.Seq + 1,
		length:   uint32(len(body)),
		count:    uint32(len(s.entries)),
		prev:     seg.Sum,
		bodySum:  crc32.Checksum(body, castagnoli),
		manifest: s.manifest.Serial,
	}
	g.putHeader(s.buf, seg.nonce, seg.End) // also sets g.sum, which publish needs

	begun := time.Now()
	if _, err := seg.file.WriteAt(s.buf, seg.End); err != nil {
		return s.undoWrite(seg, err)
	}
	if !plantedUnsynced { // always true, except in a test of a planted bug
		if err := seg.file.Sync(); err != nil {
			return asSyncError(err) // makes handleWriteError fail the store, even if the cause is a full disk
		}
	}

	// Update the statistics.
	s.syncs.Add(1)
	s.opts.Synced(time.Since(begun), len(s.entries))
	wasFull := s.full.Swap(false)
	if wasFull {
		s.opts.Log.Info("the register disk has free space again", "dir", s.dir)
	}
	s.publish(seg, g)
	return nil
}

// undoWrite handles a write that has failed with the error why, and returns the error to report. If the disk is full, it
// truncates the partial write. It syncs the truncation, because the segment may be sealed next, and a sealed segment must have no
// trailing data.
func (s *Store) undoWrite(seg *segment, why error) error {
	if !isDiskFull(why) {
		return why
	}
	seg.marked = false // the truncation also removes the mark
	err := seg.file.Truncate(seg.End)
	if err == nil {
		err = seg.file.Sync()
	}
	if err != nil {
		return asSyncError(errors.Join(why, err))
	}
	return why
}

// publish makes a durable group visible: it advances the segment's seal, and adds the group's records to the index.
func (s *Store) publish(seg *segment, g group) {
	s.index.mu.Lock()
	defer s.index.mu.Unlock()

	begin := uint32(seg.End)
	seg.seal = seal{End: seg.End + groupHeader + int64(g.length), Seq: g.seq, Sum: g.sum}
	seg.marked = false // the group has overwritten the mark

	for _, e := range s.entries {
		e.number = seg.number
		e.offset += begin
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
	seg := s.current
	if s.terminalErr.Load() != nil {
		return
	}
	// A mark records the manifest's serial number, so that Open can detect an outdated manifest. A new manifest needs a new mark.
	upToDate := seg.marked && seg.manifest == s.manifest.Serial
	if upToDate || s.full.Load() || !s.queue.idle() { // if ops are queued, writeLoop comes back here after them
		return
	}

	var b [groupHeader]byte
	g := group{seq: seg.Seq + 1, prev: seg.Sum, manifest: s.manifest.Serial}
	g.putHeader(b[:], seg.nonce, seg.End)
	_, err := seg.file.WriteAt(b[:], seg.End)
	if err != nil {
		err = s.undoWrite(seg, err)
		if !isDiskFull(err) {
			_ = s.fail("write a mark", err) // no caller waits for a mark; later requests get the error
		}
		return
	}
	seg.marked = true
	seg.manifest = s.manifest.Serial
}
