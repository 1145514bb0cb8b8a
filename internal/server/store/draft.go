package store

import (
	"fmt"

	"dmalloc/internal/core/image"
	"dmalloc/message"
)

// Draft is what is being put into the store. It is an image.Sink, of one goroutine.
type Draft struct {
	s     *Store
	refs  map[image.Name]uint64 // what nothing in the draft names yet
	added uint64                // bytes that were new
}

// Draft begins one. It must end with Commit or Drop.
func (s *Store) Draft() *Draft { return &Draft{s: s, refs: map[image.Name]uint64{}} }

// Added is how many bytes the draft has added to the store.
func (d *Draft) Added() uint64 { return d.added }

// hold has the draft need a piece once more. s.mu is held.
func (d *Draft) addRef(n image.Name, e entry) {
	e.count++
	d.s.dirtyEntries[n] = e
	d.refs[n]++
	d.s.tempRefs[n]++
	d.s.dirtyTempRefs[n] = true
}

// let takes one need of the draft away and says whether it had any. Whoever calls it has something else need the piece, or
// releases it. s.mu is held.
func (d *Draft) takeRef(n image.Name) bool {
	if d.refs[n] == 0 {
		return false
	}
	if d.refs[n]--; d.refs[n] == 0 {
		delete(d.refs, n)
	}
	d.s.dropTempRef(n)
	return true
}

// unmark takes a need away that would end with the process. s.mu is held.
func (s *Store) dropTempRef(n image.Name) {
	if s.tempRefs[n]--; s.tempRefs[n] == 0 {
		delete(s.tempRefs, n)
	}
	s.dirtyTempRefs[n] = true
}

// Have says whether a piece is there, and keeps it for as long as the draft lasts.
func (d *Draft) Have(n image.Name) (bool, error) {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	e, found, err := d.s.entry(n)
	if found && d.refs[n] == 0 {
		d.addRef(n, e)
	}
	return found, err
}

// Put adds a piece. What it names must be there.
func (d *Draft) Put(n image.Name, p image.Piece) error {
	names, err := p.Names()
	if err != nil {
		return err
	}
	if len(p.Body) > image.MaxBody {
		return message.Errorf(message.InvalidArgument, "a snapshot chunk is %d bytes, but the limit is %d", len(p.Body), image.MaxBody)
	}
	s := d.s
	s.mu.Lock()
	defer s.mu.Unlock()
	e, found, err := s.entry(n)
	if err != nil {
		return err
	}
	if found {
		if d.refs[n] == 0 {
			d.addRef(n, e)
		}
		return nil
	}
	for _, child := range names {
		e, found, err := s.entry(child)
		if err != nil {
			return err
		}
		if !found {
			return message.Errorf(message.Internal, "IMAGE4: snapshot chunk %s refers to missing chunk %s", n, child)
		}
		if !d.takeRef(child) { // otherwise what the draft needed it for is this piece
			e.count++
			s.dirtyEntries[child] = e
		}
	}
	if s.packs.bufferFull() {
		if err := s.checkFreeSpace(); err != nil {
			return err
		}
	}
	at, err := s.packs.add(p.Body)
	if err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	s.packs.updateLive(at, true)
	d.addRef(n, entry{location: at, kind: p.Kind, size: uint64(len(p.Body))})
	d.added += uint64(len(p.Body))
	if s.packs.unsyncedBytes() < batchBytes && len(s.dirtyEntries) < maxBatchEntries {
		return s.writeErr
	}
	return s.commitBatch()
}

// Commit keeps the roots under a label, in the place of what it had before, and ends the draft.
func (d *Draft) Commit(label string, value []byte, roots ...image.Name) error {
	return d.commit(label, value, roots, d.s.commitAndSync)
}

// CommitSoon is Commit for what somebody is about to commit under another label: that brings both to the disk. If the power fails
// before, the label is gone.
func (d *Draft) CommitSoon(label string, value []byte, roots ...image.Name) error {
	return d.commit(label, value, roots, d.s.commitBatch)
}

func (d *Draft) commit(label string, value []byte, roots []image.Name, write func() error) error {
	s := d.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.added > 0 {
		if err := s.checkFreeSpace(); err != nil {
			return err
		}
	}
	if err := s.commitBatch(); err != nil { // while the draft still has all that it needs
		return err
	}
	old, _, err := s.label(label)
	if err != nil {
		return err
	}
	for _, n := range roots {
		e, found, err := s.entry(n)
		if err != nil {
			return err
		}
		if !found {
			return message.Errorf(message.Internal, "cannot retain snapshot chunk %s: it is missing", n)
		}
		if !d.takeRef(n) {
			e.count++
			s.dirtyEntries[n] = e
		}
	}
	s.recordErr(batchOf(s.batch).Set(key('l', []byte(label)), encodeLabel(value, roots), nil))
	s.addTempRefs(old.Roots)
	if err := write(); err != nil {
		return err
	}
	if _, err := s.release(append(d.takeAllRefs(), old.Roots...)); err != nil {
		return err
	}
	return nil
}

// rest is what the draft still needs, each as often as that.
func (d *Draft) takeAllRefs() (all []image.Name) {
	for n, count := range d.refs {
		for range count {
			all = append(all, n)
		}
	}
	clear(d.refs)
	return all
}

// Drop ends the draft. What nothing else needs is deleted.
func (d *Draft) Drop() error {
	if err := d.drop(); err != nil {
		return err
	}
	return d.s.compact()
}

func (d *Draft) drop() error {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	_, err := d.s.release(d.takeAllRefs())
	return err
}

// trash makes needs of a label into needs that end with the process, which somebody is about to release. s.mu is held.
func (s *Store) addTempRefs(names []image.Name) {
	for _, n := range names {
		s.tempRefs[n]++
		s.dirtyTempRefs[n] = true
	}
}
