package chunkstore

import (
	"fmt"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// A chunk is deleted when nothing refers to it. A tree is written from its leaves up, so a new chunk has no parent yet, and its
// draft holds a temporary reference to it meanwhile. Temporary means that Open releases the reference after a crash. Three
// counters record the references to a chunk, and each is a subset of the one before it:
//
//	                                              entry.count  Store.tempRefs  Draft.refs
//	                                              (all)        (temporary)     (this draft's)
//	addRef: the draft adds or retains the chunk   +1           +1              +1
//	takeRef: a parent or a label takes over                    -1              -1
//	addTempRefs: a parent or a label lets go                   +1
//	takeAllRefs: the draft ends                                                to 0
//	Store.release, after either of the last two   -1           -1
//
// The maps dirtyEntries and dirtyTempRefs hold the changes of the first two counters that the next batch writes to Pebble.

// Draft is a set of chunks that is being added to the store. Until it ends, it holds temporary references that protect them from
// deletion. It implements image.Sink, and is not safe for concurrent use.
type Draft struct {
	s     *Store
	refs  map[image.Name]uint64 // temporary references that no parent chunk has taken over yet
	added uint64                // bytes of chunks that were new to the store
}

// Draft starts a draft. The caller must end it with Commit or Abort.
func (s *Store) Draft() *Draft { return &Draft{s: s, refs: map[image.Name]uint64{}} }

// Added returns the number of bytes that the draft has added to the store.
func (d *Draft) Added() uint64 { return d.added }

// addRef adds a temporary reference from the draft to a chunk. s.mu is held.
func (d *Draft) addRef(n image.Name, e entry) {
	e.count++
	d.s.dirtyEntries[n] = e
	d.refs[n]++
	d.s.tempRefs[n]++
	d.s.dirtyTempRefs[n] = true
}

// takeRef removes one of the draft's references to a chunk, and reports whether there was one. It leaves the chunk's reference
// count unchanged, so the caller must transfer the reference to a parent or a label, or release it. s.mu is held.
func (d *Draft) takeRef(n image.Name) bool {
	if d.refs[n] == 0 {
		return false
	}
	d.refs[n]--
	if d.refs[n] == 0 {
		delete(d.refs, n)
	}
	d.s.dropTempRef(n)
	return true
}

// dropTempRef stops counting one reference to a chunk as temporary. s.mu is held.
func (s *Store) dropTempRef(n image.Name) {
	s.tempRefs[n]--
	if s.tempRefs[n] == 0 {
		delete(s.tempRefs, n)
	}
	s.dirtyTempRefs[n] = true
}

// Have reports whether the store has a chunk and its descendants, undamaged (CHUNKSTORE6). If so, they are retained until the draft
// ends.
func (d *Draft) Have(n image.Name) (bool, error) {
	found, err := d.retain(n)
	if err != nil || !found {
		return false, err
	}
	return d.s.isIntact(d.s.cfg.Context, n)
}

// retain reports whether the index lists a chunk. If so, it gives the draft a reference to the chunk, unless the draft has one.
func (d *Draft) retain(n image.Name) (bool, error) {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	e, found, err := d.s.entry(n)
	if found && d.refs[n] == 0 {
		d.addRef(n, e)
	}
	d.s.work.Add(e.size) // shows progress to waiting clients
	return found, err
}

// Put adds a chunk, or replaces a damaged copy of it. The chunks that it refers to must already be in the store, and intact.
func (d *Draft) Put(n image.Name, p image.Piece) error {
	names, err := p.Names() // the chunk's children
	if err != nil {
		return err
	}
	if len(p.Body) > image.MaxBody {
		return message.Errorf(message.InvalidArgument, "a snapshot chunk is %d bytes, but the limit is %d", len(p.Body), image.MaxBody)
	}

	s := d.s
	s.work.Add(uint64(len(p.Body)))
	s.mu.Lock()
	defer s.mu.Unlock()
	e, found, err := s.entry(n)
	if err != nil {
		return err
	}
	s.integrity.forgetBroken(n) // the chunk's children are intact, and this call makes its own body intact
	if found {
		if d.refs[n] == 0 {
			d.addRef(n, e)
			e.count++ // addRef has counted the reference in its own copy of e, and rewriteIfDamaged may store this copy
		}
		return s.rewriteIfDamaged(n, e, p)
	}

	// Do everything that can fail before any reference changes. A reference from a parent that was never stored would keep its
	// child forever.
	children, err := s.childEntries(n, names)
	if err != nil {
		return err
	}
	if s.packs.bufferFull() { // the next add writes to the disk
		if err := s.checkFreeSpace(); err != nil {
			return err
		}
	}
	at, err := s.packs.add(n, p)
	if err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}

	// If the draft has a reference to a child, the new chunk takes it over. Otherwise it needs a new one.
	for _, child := range names {
		if !d.takeRef(child) {
			e := children[child]
			e.count++
			children[child] = e // names may list the child again
			s.dirtyEntries[child] = e
		}
	}
	s.packs.updateLive(at, true) // counts the body as live
	d.addRef(n, entry{location: at, kind: p.Kind, size: uint64(len(p.Body))})
	d.added += uint64(len(p.Body))
	return s.commitIfLarge()
}

// childEntries returns the index entries of a parent's children, which must all exist. s.mu is held.
func (s *Store) childEntries(parent image.Name, names []image.Name) (map[image.Name]entry, error) {
	entries := make(map[image.Name]entry, len(names))
	for _, child := range names {
		e, found, err := s.entry(child)
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, message.Errorf(message.Internal, "IMAGE4: snapshot chunk %s refers to missing chunk %s", parent, child)
		}
		entries[child] = e
	}
	return entries, nil
}

// Commit durably stores the roots and value under a label, replacing the label's previous contents, and ends the draft.
func (d *Draft) Commit(label string, value []byte, roots ...image.Name) error {
	return d.commit(label, value, roots, d.s.commitAndSync)
}

// CommitNoSync is like Commit, but does not wait for the label to be durable. Use it when a Commit of another label follows, which
// makes both durable. A power failure before then may lose the label.
func (d *Draft) CommitNoSync(label string, value []byte, roots ...image.Name) error {
	return d.commit(label, value, roots, d.s.commitBatch)
}

// commit implements Commit and CommitNoSync. write is the method of the store that writes the batch.
func (d *Draft) commit(label string, value []byte, roots []image.Name, write func() error) error {
	s := d.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.added > 0 {
		if err := s.checkFreeSpace(); err != nil {
			return err
		}
	}
	if err := s.commitBatch(); err != nil { // a failure here leaves the draft's references intact
		return err
	}

	old, _, err := s.label(label)
	if err != nil {
		return err
	}
	// The label refers to each of its roots.
	for _, n := range roots {
		e, found, err := s.entry(n)
		if err != nil {
			return err
		}
		if !found {
			return message.Errorf(message.Internal, "cannot retain snapshot chunk %s: it is missing", n)
		}
		if !d.takeRef(n) { // the draft has no reference that the label could take over
			e.count++
			s.dirtyEntries[n] = e
		}
	}

	s.batch.set(key(keyLabel, []byte(label)), encodeLabel(value, roots))
	s.addTempRefs(old.Roots) // if the process crashes before the release below, Open releases them
	if len(roots) > 0 {
		defer s.version.Add(1) // the space that each label holds alone may have changed; see Store.Version
	}
	if err := write(); err != nil {
		return err
	}

	// Release what the label held before, and what the draft holds but the label does not need.
	unneeded := append(d.takeAllRefs(), old.Roots...)
	_, err = s.release(unneeded)
	return err
}

// takeAllRefs removes and returns the draft's remaining references. A name appears once for each reference. Unlike takeRef, it
// leaves them temporary in the store, so the caller must pass them to Store.release.
func (d *Draft) takeAllRefs() (all []image.Name) {
	for n, count := range d.refs {
		for range count {
			all = append(all, n)
		}
	}
	clear(d.refs)
	return all
}

// Abort abandons the draft, and deletes the chunks that nothing else refers to.
func (d *Draft) Abort() error {
	if err := d.drop(); err != nil {
		return err
	}
	return d.s.compact()
}

// drop releases the draft's remaining references.
func (d *Draft) drop() error {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	_, err := d.s.release(d.takeAllRefs())
	return err
}

// addTempRefs turns references from a label or a deleted chunk into temporary ones, which the caller is about to release. s.mu is
// held.
func (s *Store) addTempRefs(names []image.Name) {
	for _, n := range names {
		s.tempRefs[n]++
		s.dirtyTempRefs[n] = true
	}
}
