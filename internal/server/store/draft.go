package store

import (
	"fmt"

	"dmalloc/internal/core/image"
	"dmalloc/message"
)

// Draft is what is being put into the store. It is an image.Sink, of one goroutine.
type Draft struct {
	s     *Store
	holds map[image.Name]uint64 // what nothing in the draft names yet
	put   uint64                // bytes that were new
}

// Draft begins one. It must end with Commit or Drop.
func (s *Store) Draft() *Draft { return &Draft{s: s, holds: map[image.Name]uint64{}} }

// Added is how many bytes the draft has added to the store.
func (d *Draft) Added() uint64 { return d.put }

// hold has the draft need a piece once more. s.mu is held.
func (d *Draft) hold(n image.Name, e entry) {
	e.count++
	d.s.entries[n] = e
	d.holds[n]++
	d.s.loose[n]++
	d.s.marked[n] = true
}

// let takes one need of the draft away and says whether it had any. Whoever calls it has something else need the piece, or
// releases it. s.mu is held.
func (d *Draft) let(n image.Name) bool {
	if d.holds[n] == 0 {
		return false
	}
	if d.holds[n]--; d.holds[n] == 0 {
		delete(d.holds, n)
	}
	d.s.unmark(n)
	return true
}

// unmark takes a need away that would end with the process. s.mu is held.
func (s *Store) unmark(n image.Name) {
	if s.loose[n]--; s.loose[n] == 0 {
		delete(s.loose, n)
	}
	s.marked[n] = true
}

// Have says whether a piece is there, and keeps it for as long as the draft lasts.
func (d *Draft) Have(n image.Name) (bool, error) {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	e, found, err := d.s.entry(n)
	if found && d.holds[n] == 0 {
		d.hold(n, e)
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
		if d.holds[n] == 0 {
			d.hold(n, e)
		}
		return nil
	}
	for _, below := range names {
		e, found, err := s.entry(below)
		if err != nil {
			return err
		}
		if !found {
			return message.Errorf(message.Internal, "IMAGE4: snapshot chunk %s refers to missing chunk %s", n, below)
		}
		if !d.let(below) { // otherwise what the draft needed it for is this piece
			e.count++
			s.entries[below] = e
		}
	}
	if s.packs.full() {
		if err := s.room(); err != nil {
			return err
		}
	}
	at, err := s.packs.add(p.Body)
	if err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	s.packs.count(at, true)
	d.hold(n, entry{lies: at, kind: p.Kind, size: uint64(len(p.Body))})
	d.put += uint64(len(p.Body))
	if s.packs.waits() < batchBytes && len(s.entries) < mostEntries {
		return s.broken
	}
	return s.flush()
}

// Commit keeps the roots under a label, in the place of what it had before, and ends the draft.
func (d *Draft) Commit(label string, value []byte, roots ...image.Name) error {
	return d.commit(label, value, roots, d.s.settle)
}

// CommitSoon is Commit for what somebody is about to commit under another label: that brings both to the disk. If the power fails
// before, the label is gone.
func (d *Draft) CommitSoon(label string, value []byte, roots ...image.Name) error {
	return d.commit(label, value, roots, d.s.flush)
}

func (d *Draft) commit(label string, value []byte, roots []image.Name, write func() error) error {
	s := d.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.put > 0 {
		if err := s.room(); err != nil {
			return err
		}
	}
	if err := s.flush(); err != nil { // while the draft still has all that it needs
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
		if !d.let(n) {
			e.count++
			s.entries[n] = e
		}
	}
	s.note(batchOf(s.batch).Set(key('l', []byte(label)), encodeLabel(value, roots), nil))
	s.trash(old.Roots)
	if err := write(); err != nil {
		return err
	}
	if _, err := s.release(append(d.rest(), old.Roots...)); err != nil {
		return err
	}
	return nil
}

// rest is what the draft still needs, each as often as that.
func (d *Draft) rest() (all []image.Name) {
	for n, count := range d.holds {
		for range count {
			all = append(all, n)
		}
	}
	clear(d.holds)
	return all
}

// Drop ends the draft. What nothing else needs is deleted.
func (d *Draft) Drop() error {
	if err := d.drop(); err != nil {
		return err
	}
	return d.s.shrink()
}

func (d *Draft) drop() error {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	_, err := d.s.release(d.rest())
	return err
}

// trash makes needs of a label into needs that end with the process, which somebody is about to release. s.mu is held.
func (s *Store) trash(names []image.Name) {
	for _, n := range names {
		s.loose[n]++
		s.marked[n] = true
	}
}
