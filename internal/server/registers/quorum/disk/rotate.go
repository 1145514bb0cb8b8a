package disk

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"

	"dmalloc/message"
)

// This file has the operations that replace the manifest: starting and removing segments, saving blobs, and deleting shards.
// They run in the writer, or in Open before the writer starts. Each edits a clone of the manifest, so a failure leaves s.manifest
// unchanged. Each also records where the newest segment now ends (setNewestSeal), so that Open can detect a truncated file.

// unmark durably truncates the mark (the empty group header after the last group), so that the file ends where its seal says.
func (s *segment) unmark() error {
	if !s.marked {
		return nil
	}
	if err := s.file.Truncate(s.End); err != nil {
		return asSyncError(err)
	}
	s.marked = false
	return asSyncError(s.file.Sync())
}

// createSegment durably creates a segment file with its header. prev is the last checksum of the previous segment. The manifest
// does not list the new segment yet.
func (s *Store) createSegment(number, prev uint32) (*segment, error) {
	name := filepath.Join(s.dir, segmentName(number))
	var nonce [8]byte // part of each group's checksum, so that no stored value can pass for a group header
	if _, err := rand.Read(nonce[:]); err != nil {
		return nil, err
	}
	seg := &segment{
		number: number,
		path:   name,
		prev:   prev,
		nonce:  binary.LittleEndian.Uint64(nonce[:]),
	}

	f, err := s.fs.Create(name)
	if err != nil {
		return nil, err
	}
	seg.file = f

	_, err = f.WriteAt(seg.header(s.id), 0)
	if err == nil {
		err = asSyncError(f.Sync())
	}
	if err == nil {
		err = asSyncError(s.fs.SyncDir(s.dir))
	}
	if err != nil {
		s.discardSegment(seg, err)
		return nil, err
	}
	return seg, nil
}

// discardSegment undoes createSegment after the error why. It removes the file only if the disk was full. After any other error,
// such as a failed sync, the manifest may list the file, so Open decides.
func (s *Store) discardSegment(seg *segment, why error) {
	_ = seg.file.Close()
	if isDiskFull(why) {
		_ = s.fs.Remove(seg.path)
	}
}

// rotate seals the current segment and starts a new one. It installs m, with the new segment added, as the manifest.
func (s *Store) rotate(m manifest) error {
	old := s.current
	if err := old.unmark(); err != nil {
		return err
	}
	seg, err := s.createSegment(old.number+1, old.Sum)
	if err != nil {
		return err
	}

	m = m.clone()
	m.setNewestSeal(old.seal)
	m.Segments = append(m.Segments, segmentInfo{Number: seg.number, seal: seg.seal})
	if err := s.installManifest(m); err != nil {
		s.discardSegment(seg, err)
		return err
	}

	s.index.mu.Lock()
	s.index.segments[seg.number] = seg
	s.index.mu.Unlock()
	s.current = seg
	return nil
}

// installManifest saves m with the next serial number, and makes it the current manifest.
func (s *Store) installManifest(m manifest) error {
	m.Serial++
	if err := saveManifest(s.fs, s.dir, m); err != nil {
		return err
	}
	s.manifest = m
	return nil
}

// saveBlob implements PutBlob in the writer. Blobs are stored in the manifest's map Kept, because they are few and rarely
// written.
func (s *Store) saveBlob(name string, blob []byte) error {
	// Skip an unchanged blob. Otherwise, on a slow disk, retries would queue up faster than they are written.
	old, exists := s.manifest.Kept[name]
	if exists && slices.Equal(old, blob) {
		return nil
	}

	m := s.manifest.clone()
	if m.Kept == nil {
		m.Kept = map[string][]byte{}
	}
	m.Kept[name] = blob
	if len(m.Kept) > maxBlobs {
		err := message.Errorf(message.InvalidArgument,
			"the limit of %d named blobs is reached, so %s cannot be added; replace an existing one", maxBlobs, message.Quote(name))
		return &rejectedError{err} // nothing was written, so the store does not fail
	}

	m.setNewestSeal(s.current.seal)
	if err := s.installManifest(m); err != nil {
		return err
	}
	s.publishBlobs()
	return nil
}

// publishBlobs makes the blobs of the current manifest visible to Blob.
func (s *Store) publishBlobs() {
	kept := s.manifest.clone().Kept
	s.blobs.Store(&kept)
}

// forget deletes the registers of the shards that are set in gone, and returns their number. It runs in the writer. It starts a
// new segment, and records in the manifest that the shards' records in earlier segments are deleted. One manifest write thus
// makes the deletion durable, regardless of the number of registers.
func (s *Store) forget(gone []bool) (int, error) {
	m := s.manifest.clone()
	if m.Forgotten == nil {
		m.Forgotten = map[int]uint32{}
	}

	anyGone := false
	// The writer may read counts without the lock, because only it changes them.
	for shard := range gone {
		gone[shard] = gone[shard] && s.index.counts[shard] > 0 // an empty shard has nothing to delete
		if gone[shard] {
			m.Forgotten[shard] = s.current.number + 1 // the segment that rotate is about to start
			anyGone = true
		}
	}
	if !anyGone {
		return 0, nil
	}

	if err := s.rotate(m); err != nil {
		return 0, err
	}
	return s.index.dropShards(gone), nil
}

// removeSegment deletes a segment that has no live records (DISK5).
func (s *Store) removeSegment(victim *segment) error {
	m := s.manifest.clone()
	m.Segments = m.Segments[:0]
	for _, segment := range s.manifest.Segments {
		if segment.Number != victim.number {
			m.Segments = append(m.Segments, segment)
		}
	}
	m.setNewestSeal(s.current.seal)
	// Drop the shard deletions that are no longer needed. Each applies to the segments with a number below before.
	for shard, before := range m.Forgotten {
		if before <= m.Segments[0].Number {
			delete(m.Forgotten, shard) // no remaining segment is old enough for it to apply
		}
	}

	if err := s.installManifest(m); err != nil {
		return err
	}

	s.index.mu.Lock()
	delete(s.index.segments, victim.number)
	s.index.mu.Unlock()
	s.compactions.Add(1)

	// The manifest no longer lists the file, so the next Open removes it if this fails.
	if err := errors.Join(victim.file.Close(), s.fs.Remove(victim.path)); err != nil {
		s.opts.Log.Warn("removing an empty register segment failed", "file", victim.path, "error", err)
	}
	return nil
}

// sealOnClose records the end of the newest segment in the manifest and syncs a mark, so that the next Open knows exactly what
// must exist.
func (s *Store) sealOnClose() {
	m := s.manifest.clone()
	m.setNewestSeal(s.current.seal)
	err := s.installManifest(m)
	if err == nil {
		s.writeMark()
		err = s.current.file.Sync()
	}
	if err != nil {
		s.opts.Log.Warn(
			"sealing the register store failed; the next start cannot distinguish corruption of the last write from a torn write",
			"dir", s.dir, "error", err)
	}
}

// rejectedError wraps the error of an op that changed nothing, so the store does not have to fail.
type rejectedError struct{ error }

func (r *rejectedError) Unwrap() error { return r.error }
