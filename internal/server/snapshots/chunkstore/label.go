package chunkstore

import (
	"context"
	"encoding/binary"
	"io"
	"runtime"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Label is a named set of root chunks, with a value that is opaque to the store. The store retains every chunk that is reachable
// from a label.
type Label struct {
	Name  string
	Value []byte
	Roots []image.Name
}

// encodeLabel encodes a label as the number of roots (4 bytes), the roots, and the value.
func encodeLabel(value []byte, roots []image.Name) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(roots)))
	for _, n := range roots {
		b = append(b, n[:]...)
	}
	return append(b, value...)
}

// decodeLabel is the inverse of encodeLabel. The result does not alias b.
func decodeLabel(name string, b []byte) (Label, error) {
	damaged := message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: the entry for %s has an invalid length of %d bytes", message.Quote(name), len(b))
	if len(b) < 4 {
		return Label{}, damaged
	}
	n := uint64(binary.BigEndian.Uint32(b))
	b = b[4:]
	if uint64(len(b)) < n*uint64(len(image.Name{})) {
		return Label{}, damaged
	}

	l := Label{Name: name, Roots: make([]image.Name, n)}
	for i := range l.Roots {
		copied := copy(l.Roots[i][:], b)
		b = b[copied:]
	}
	l.Value = append([]byte(nil), b...)
	return l, nil
}

func (s *Store) label(name string) (Label, bool, error) {
	v, found, err := s.db.get(key(keyLabel, []byte(name)))
	if err != nil || !found {
		return Label{Name: name}, false, s.integrity.noteIndexError(err)
	}
	l, err := decodeLabel(name, v)
	return l, true, err
}

// Label returns the named label, and reports whether it exists.
func (s *Store) Label(name string) (Label, bool, error) { return s.label(name) }

// Labels returns all labels, sorted by name.
func (s *Store) Labels() (all []Label, err error) {
	err = s.scan(keyLabel, func(k, v []byte) error {
		l, err := decodeLabel(string(k), v)
		all = append(all, l)
		return err
	})
	return all, err
}

// Remove deletes a label and the chunks that nothing else refers to. It returns their uncompressed size. It does not wait for the
// removal to be durable.
func (s *Store) Remove(name string) (freed uint64, err error) {
	if freed, err = s.remove(name); err != nil {
		return freed, err
	}
	return freed, s.compact()
}

// remove is Remove without the compaction.
func (s *Store) remove(name string) (freed uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, found, err := s.label(name)
	if err != nil || !found {
		return 0, err
	}

	// If a large store has only this label, deleting everything is much faster than following the references.
	if len(l.Roots) > 0 && s.packs.bytes() > batchBytes {
		committed := s.commitBatch() == nil // removeLast needs all changes to be in Pebble
		if committed && s.retainsAll(name) {
			return s.removeLast(name)
		}
	}

	s.batch.delete(key(keyLabel, []byte(name)))
	s.addTempRefs(l.Roots) // the label's references become temporary, so that Open releases them after a crash
	return s.release(l.Roots)
}

// removeLast deletes a label that retains all chunks, together with those chunks, without looking each one up. s.mu is held, and
// no changes are pending.
func (s *Store) removeLast(name string) (freed uint64, err error) {
	if freed, err = s.totalBytes(context.Background()); err != nil {
		return 0, err
	}

	defer s.version.Add(1) // results of ExclusiveBytes are now out of date
	s.batch.delete(key(keyLabel, []byte(name)))
	s.batch.deleteRange([]byte{keyEntry}, []byte{keyEntry + 1}) // all entries
	for _, x := range s.packs.all {
		x.live = 0 // compaction then deletes the pack
	}
	s.filter = nameFilter{}
	s.integrity.forgetChunks()
	s.work.Add(freed)
	return freed, s.commitBatch()
}

// release drops one temporary reference for each name, and recursively deletes the chunks whose count reaches zero. It returns
// their uncompressed size.
//
// A large deletion spans several batches, so a crash may interrupt it. Every reference that is still to be dropped is therefore
// recorded as temporary, including those from a deleted chunk to its children. Open releases the temporary references that it
// finds, and so finishes the deletion.
//
// s.mu is held, but released between batches, so that other writers do not wait for all of them.
func (s *Store) release(names []image.Name) (freed uint64, err error) {
	if len(names) > 0 {
		defer s.version.Add(1) // results of ExclusiveBytes are then out of date
	}

	// names serves as a stack of the references that are still to be dropped.
	limit := 2 * maxBatchEntries // changed entries at which a batch is committed
	for len(names) > 0 {
		n := names[len(names)-1]
		names = names[:len(names)-1]
		s.dropTempRef(n) // changes only the record of temporary references; e.count includes them, and is lowered below
		e, found, err := s.entry(n)
		if err != nil {
			return freed, err
		}
		if !found {
			continue
		}
		e.count--
		if e.count > 0 {
			s.dirtyEntries[n] = e
			continue
		}

		// That was the last reference. Delete the chunk, and release its children next.
		children, err := s.children(n, e)
		if err != nil {
			return freed, err
		}
		s.dirtyEntries[n] = entry{} // a count of 0 marks the entry as deleted
		s.integrity.forgetChunk(n)
		s.packs.updateLive(e.location, false) // its body is now garbage
		s.addTempRefs(children)
		names = append(names, children...)
		freed += e.size
		s.work.Add(e.size)

		if len(s.dirtyEntries) >= limit {
			err := s.commitBatch()
			if s.writeErr != nil { // Pebble has failed, which is permanent
				return freed, err
			}
			// Otherwise the pending bodies do not fit on the disk, and the changes stay pending. Deleting more may free space, so
			// go on, but do not try to commit again after every chunk.
			if err != nil {
				limit *= 2
			}
			s.yield()
		}
	}
	return freed, s.commitBatch()
}

// yield lets the goroutines that wait for s.mu run. s.mu is held.
func (s *Store) yield() {
	s.mu.Unlock()
	runtime.Gosched()
	s.mu.Lock()
}

// children returns the names that a chunk refers to. For a damaged chunk it returns none, so its children leak, which is safer
// than deleting chunks that are still in use. s.mu is held.
func (s *Store) children(n image.Name, e entry) ([]image.Name, error) {
	if e.kind == image.Bytes {
		return nil, nil
	}
	p, err := s.packs.chunk(n, e)
	if message.CodeOf(err) == message.Corrupt {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return p.Names()
}

// ExclusiveBytes returns the uncompressed size of the chunks that Remove would free for a label. The result is too low if a
// chunk has several references that are all within the label. The cost is proportional to the result. It ignores the references
// from the labels in expiring, which the caller expects to be removed soon.
func (s *Store) ExclusiveBytes(ctx context.Context, name string, expiring ...Label) (uint64, error) {
	l, _, err := s.label(name)
	if err != nil {
		return 0, err
	}
	s.mu.Lock()
	retainsAll := s.retainsAll(name)
	s.mu.Unlock()
	if retainsAll {
		return s.totalBytes(ctx)
	}

	ignored := map[image.Name]uint64{} // by chunk, the number of references from the labels in expiring
	for _, other := range expiring {
		for _, n := range other.Roots {
			ignored[n]++
		}
	}

	// Walk down from the roots, and stop at each chunk that something else refers to.
	var index indexReader
	defer index.close()
	var sum uint64
	pending := l.Roots
	for len(pending) > 0 && ctx.Err() == nil {
		n := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		e, found, err := index.entry(s.db, n)
		if err != nil {
			return 0, err
		}
		if !found || e.count > 1+ignored[n] { // 1 is the reference by which the walk came here
			continue
		}
		sum += e.size
		if e.kind == image.Bytes { // a leaf
			continue
		}

		p, _, err := s.getChunkWith(&index, n)
		if c := message.CodeOf(err); c == message.Corrupt || c == message.Missing {
			continue // its children are unknown
		}
		if err != nil {
			return 0, err
		}
		names, err := p.Names()
		if err != nil {
			return 0, err
		}
		pending = append(pending, names...)
	}
	return sum, ctx.Err()
}

// retainsAll reports whether the named label alone keeps all chunks: no draft and no other label refers to any. s.mu is held.
func (s *Store) retainsAll(name string) bool {
	if len(s.tempRefs) != 0 {
		return false
	}
	err := s.scan(keyLabel, func(k, v []byte) error {
		l, err := decodeLabel(string(k), v)
		if err == nil && l.Name != name && len(l.Roots) > 0 {
			return io.EOF // any error ends the scan
		}
		return err
	})
	return err == nil
}

// totalBytes returns the uncompressed size of all chunks. Scanning the index is much faster than looking up each of them.
func (s *Store) totalBytes(ctx context.Context) (sum uint64, err error) {
	err = s.scan(keyEntry, func(_, value []byte) error {
		e, _ := decodeEntry(value) // Check reports a damaged entry
		sum += e.size
		return ctx.Err()
	})
	return sum, err
}
