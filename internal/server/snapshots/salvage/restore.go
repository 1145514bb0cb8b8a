package salvage

import (
	"bytes"
	"iter"

	clientsnapshots "dmalloc/client/snapshots"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/snapshots"
	"dmalloc/message"
)

// This file completes a restore that had replaced the companies, but not yet all registers, when the cluster stopped (SALVAGE7).

// unfinishedRestore is such a restore.
type unfinishedRestore struct {
	*message.Restore
	signed   bool
	restored *past.Heap // the snapshot that was being restored; nil if its registers cannot be read
	undo     *past.Heap // the state just before the restore; nil if its registers cannot be read
	guessed  bool       // resolve has replaced a value that may have been written after the restore
}

// findUnfinishedRestore returns the restore whose registers may not all have been written, or nil.
func (s *salvager) findUnfinishedRestore(stores *registerStores) (*unfinishedRestore, error) {
	plan, err := clientsnapshots.FindUnfinished(s.directory, stores.readNote)
	if plan == nil {
		return nil, err
	}

	r := &unfinishedRestore{Restore: plan, signed: s.directory.Settings.Signed}
	chunks, err := s.openSnapshots()
	if err != nil {
		s.warn("%v", err)
		return r, nil
	}
	s.closers = append(s.closers, chunks)
	r.restored = s.openIfIntact(chunks, plan.Undo.Undoes)
	r.undo = s.openIfIntact(chunks, plan.Undo.ID)
	return r, nil
}

// openSnapshots opens the snapshot stores of all data directories.
func (s *salvager) openSnapshots() (*snapshots.Offline, error) {
	var paths []string
	for _, d := range s.dirs {
		paths = append(paths, d.path)
	}
	return snapshots.OpenOffline(paths, func(err error) { s.warn("%v", err) })
}

// openIfIntact opens a snapshot, or warns and returns nil unless all its registers can be read.
func (s *salvager) openIfIntact(chunks image.Source, id string) *past.Heap {
	var name image.Name
	var heap *past.Heap
	err := name.UnmarshalText([]byte(id))
	if err == nil {
		heap, err = past.Open(chunks, name)
	}
	if err == nil {
		for _, err = range heap.Registers() { // an error is the last element
		}
	}
	if err != nil {
		s.warn("the registers of snapshot %.8s cannot be read: %v", id, err)
		return nil
	}
	return heap
}

// complete returns the registers as they would be after the restore. stored is what the replicas have.
func (r *unfinishedRestore) complete(stored iter.Seq2[register, error]) iter.Seq2[register, error] {
	return func(yield func(register, error) bool) {
		sources := []*cursor{newCursor(stored), newCursor(registersOf(r.undo)), newCursor(registersOf(r.restored))}
		for _, c := range sources {
			defer c.stop()
		}

		for {
			address, more, err := lowestAddress(sources)
			if err != nil {
				yield(register{}, err)
			}
			if err != nil || !more {
				return
			}
			x := r.resolve(sources[0].take(address), sources[1].take(address), sources[2].take(address))
			if x.hasValue && !yield(x, nil) {
				return
			}
		}
	}
}

// resolve chooses between a register as the replicas store it, and as the restored snapshot has it. before is the register in
// the undo snapshot.
func (r *unfinishedRestore) resolve(stored, before, restored register) register {
	if r.signed {
		// The tags of signed registers do not show which writes came after the restore, so compare the values.
		if r.undo != nil && !stored.equal(before) && !stored.tag.IsZero() {
			return stored
		}
		r.guessed = r.guessed || !stored.equal(restored)
		return restored
	}

	writtenSince := stored.tag.TS >= r.RegisterTS // by the restore, or after it
	unaffected := r.undo != nil && !before.hasValue && !restored.hasValue
	if writtenSince || unaffected {
		return stored
	}
	r.guessed = r.guessed || (r.undo == nil && !restored.hasValue)
	return restored
}

// report adds the outcome of complete to the registers' line in the report.
func (r *unfinishedRestore) report(part *Part) {
	id := r.Undo.Undoes[:min(8, len(r.Undo.Undoes))]
	switch {
	case r.restored == nil:
		part.State = Missing
		part.Detail += "; the restore of snapshot " + id + " was interrupted, and the registers that it had not written are lost"
	case r.guessed:
		part.State = max(part.State, Stale)
		part.Detail += "; completed the interrupted restore of snapshot " + id + ", which may have undone later writes"
	default:
		part.Detail += "; completed the interrupted restore of snapshot " + id
	}
}

// register is one register in one source. The zero value means that the source does not have it.
type register struct {
	past.Register
	hasValue bool        // false if it is erased
	tag      message.Tag // zero if it is from a snapshot
}

func (r register) equal(o register) bool {
	return r.hasValue == o.hasValue && bytes.Equal(r.Value, o.Value)
}

// registersOf lists the registers of a snapshot, which may be nil.
func registersOf(heap *past.Heap) iter.Seq2[register, error] {
	return func(yield func(register, error) bool) {
		if heap == nil {
			return
		}
		for r, err := range heap.Registers() {
			if !yield(register{Register: r, hasValue: true}, err) {
				return
			}
		}
	}
}

// cursor is a position in a sequence of registers that is sorted by address.
type cursor struct {
	next func() (register, error, bool)
	stop func()

	current register
	err     error
	more    bool
}

func newCursor(all iter.Seq2[register, error]) *cursor {
	c := &cursor{}
	c.next, c.stop = iter.Pull2(all)
	c.current, c.err, c.more = c.next()
	return c
}

// take returns the current register and advances, if that register has the given address.
func (c *cursor) take(address uint64) (r register) {
	if c.more && c.current.Address == address {
		r = c.current
		c.current, c.err, c.more = c.next()
	}
	return r
}

// lowestAddress returns the lowest current address of the cursors. more is false if all have ended.
func lowestAddress(all []*cursor) (address uint64, more bool, err error) {
	for _, c := range all {
		if c.err != nil {
			return 0, false, c.err
		}
		if c.more && (!more || c.current.Address < address) {
			address = c.current.Address
			more = true
		}
	}
	return address, more, nil
}
