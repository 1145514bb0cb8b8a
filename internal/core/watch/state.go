package watch

import (
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// State is a document at one moment. It never changes.
type State struct {
	Rev    uint64 // of a document that is gone: not less than those that it had, and less than those that it will have
	Gone   bool
	Hash   string // "": only the rev is known
	Stored []byte // as a company has it; nil: it is gone, or only the rev is known
	// Memo is for whoever shows the state: what is made of it once for all watchers. It is dropped when all have been told.
	Memo any
}

// Missing is the state of a document that was read after entry index, and is not there. newest is that of all versions in its company.
func Missing(index, newest uint64) *State { return &State{Rev: max(index, newest), Gone: true} }

// Read is the state of a document that was read.
func Read(version uint64, stored []byte) (*State, error) {
	d, err := document.ParseStored(stored)
	if err != nil {
		return nil, err
	}
	return &State{Rev: version, Hash: document.Hash(&d.Document), Stored: stored}, nil
}

// merged is the state after an edit, nil if that cannot be told from here.
func (s *State) merged(r *message.FeedRow) *State {
	var was []byte
	if r.Before != 0 {
		if s == nil || s.Stored == nil || s.Rev != r.Before {
			return nil
		}
		was = s.Stored
	}
	next, report, err := document.Merge(was, r.Before, r.Edit)
	if err != nil || next == nil {
		return nil
	}
	e, err := document.ParseEdit(r.Edit)
	if err != nil {
		return nil
	}
	did, err := document.ParseReport(report, e)
	if err != nil {
		return nil
	}
	return &State{Rev: r.Version, Hash: did.Hash, Stored: next}
}

// equal says whether two states show the same document. Hashes alone could be equal by chance.
func (s *State) equal(other *State) bool {
	if s.Hash != other.Hash || s.Stored == nil || other.Stored == nil {
		return false
	}
	a, err := document.ParseStored(s.Stored)
	b, err2 := document.ParseStored(other.Stored)
	return err == nil && err2 == nil && document.Equal(&a.Document, &b.Document)
}

// identifiedBy reports whether a watcher that knows only a hash is sure to have this state.
func (s *State) identifiedBy(hash string) bool {
	if hash != s.Hash || s.Stored == nil {
		return false
	}
	d, err := document.ParseStored(s.Stored)
	return err == nil && document.HashCovers(&d.Document)
}

// claimed says that nothing is known but a rev which a watcher came with. The document may never have had it.
func (s *State) isUnverified() bool { return !s.Gone && s.Hash == "" }

// stateOverhead is what a state takes beside its bytes.
const stateOverhead = 256

func (s *State) size() int {
	if s == nil {
		return 0
	}
	return len(s.Stored) + stateOverhead
}
