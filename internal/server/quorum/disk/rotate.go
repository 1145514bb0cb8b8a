package disk

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"path/filepath"

	"dmalloc/message"
)

// unmark cuts the mark off, durably, so that the segment ends where its seal says.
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

// create makes the file of a segment with its header, durably. No manifest names it yet.
func (s *Store) createSegment(number, prev uint32) (*segment, error) {
	name := filepath.Join(s.dir, segmentName(number))
	var nonce [8]byte
	if _, err := rand.Read(nonce[:]); err != nil {
		return nil, err
	}
	c := &segment{number: number, path: name, prev: prev, nonce: binary.LittleEndian.Uint64(nonce[:])}
	f, err := s.fs.Create(name)
	if err != nil {
		return nil, err
	}
	c.file = f
	if _, err = f.WriteAt(c.header(s.id), 0); err == nil {
		err = asSyncError(f.Sync())
	}
	if err == nil {
		err = asSyncError(s.fs.SyncDir(s.dir))
	}
	if err != nil {
		s.discardSegment(c, err)
		return nil, err
	}
	return c, nil
}

// discard takes back what create has made. After a failed sync the file stays, for the manifest may name it;
// Open finds that out.
func (s *Store) discardSegment(c *segment, why error) {
	_ = c.file.Close()
	if isDiskFull(why) {
		_ = s.fs.Remove(c.path)
	}
}

// roll begins a new segment and saves a manifest that names it, besides what is in m.
func (s *Store) rotate(m manifest) error {
	old := s.current
	if err := old.unmark(); err != nil {
		return err
	}
	c, err := s.createSegment(old.number+1, old.Sum)
	if err != nil {
		return err
	}
	m = m.clone()
	m.Segments[len(m.Segments)-1].seal = old.seal
	m.Segments = append(m.Segments, segmentInfo{c.number, c.seal})
	if err := s.installManifest(m); err != nil {
		s.discardSegment(c, err)
		return err
	}
	s.index.mu.Lock()
	s.index.segments[c.number] = c
	s.index.mu.Unlock()
	s.current = c
	return nil
}

// save makes m the manifest.
func (s *Store) installManifest(m manifest) error {
	m.Serial++
	if err := saveManifest(s.fs, s.dir, m); err != nil {
		return err
	}
	s.manifest = m
	return nil
}

// keep is Keep's part in the writer. Blobs are so few and so rarely written that they are in the manifest.
func (s *Store) saveBlob(name string, blob []byte) error {
	m := s.manifest.clone()
	if m.Kept == nil {
		m.Kept = map[string][]byte{}
	}
	m.Kept[name] = blob
	if len(m.Kept) > maxBlobs {
		return &rejectedError{message.Errorf(message.InvalidArgument, "the limit of %d named blobs is reached, so %s cannot be added; replace an existing one", maxBlobs, message.Quote(name))}
	}
	m.Segments[len(m.Segments)-1].seal = s.current.seal
	if err := s.installManifest(m); err != nil {
		return err
	}
	s.publishBlobs()
	return nil
}

func (s *Store) publishBlobs() {
	kept := s.manifest.clone().Kept
	s.blobs.Store(&kept)
}

// forget is Forget's part in the writer. What is in segments before a new one is forgotten by the manifest that
// names the new one: so it is durable at once, whatever the number of registers.
func (s *Store) forget(gone []bool) (int, error) {
	m := s.manifest.clone()
	if m.Forgotten == nil {
		m.Forgotten = map[int]uint32{}
	}
	some := false
	for shard := range gone {
		gone[shard] = gone[shard] && s.index.counts[shard] > 0
		if gone[shard] {
			m.Forgotten[shard] = s.current.number + 1
			some = true
		}
	}
	if !some {
		return 0, nil
	}
	if err := s.rotate(m); err != nil {
		return 0, err
	}
	return s.index.dropShards(gone), nil
}

// remove drops a segment in which nothing counts any more (DISK5).
func (s *Store) removeSegment(victim *segment) error {
	m := s.manifest.clone()
	m.Segments = m.Segments[:0]
	for _, segment := range s.manifest.Segments {
		if segment.Number != victim.number {
			m.Segments = append(m.Segments, segment)
		}
	}
	m.Segments[len(m.Segments)-1].seal = s.current.seal
	for shard, before := range m.Forgotten {
		if before <= m.Segments[0].Number {
			delete(m.Forgotten, shard) // nothing is left that it would hide
		}
	}
	if err := s.installManifest(m); err != nil {
		return err
	}
	s.index.mu.Lock()
	delete(s.index.segments, victim.number)
	s.index.mu.Unlock()
	s.compactions.Add(1)
	// A file that stays is unnamed, and the next Open removes it.
	if err := errors.Join(victim.file.Close(), s.fs.Remove(victim.path)); err != nil {
		s.opts.Log.Warn("removing an empty register segment failed", "file", victim.path, "error", err)
	}
	return nil
}

// sealAll leaves the files so that the next Open knows what must be there.
func (s *Store) sealOnClose() {
	m := s.manifest.clone()
	m.Segments[len(m.Segments)-1].seal = s.current.seal
	err := s.installManifest(m)
	if err == nil {
		s.writeMark()
		err = s.current.file.Sync()
	}
	if err != nil {
		s.opts.Log.Warn("sealing the register store failed; the next start cannot distinguish corruption of the last write from a torn write", "dir", s.dir, "error", err)
	}
}

// refusal is an error of an op that leaves the store as it was.
type rejectedError struct{ error }

func (r *rejectedError) Unwrap() error { return r.error }
