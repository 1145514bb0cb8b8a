package watch

import (
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// State is an immutable version of a document.
type State struct {
	Rev    uint64 // for a removed document: at least every earlier rev, and less than every future one
	Gone   bool   // the document does not exist
	Hash   string // "" if only the rev is known
	Stored []byte // the company's encoding; nil if the document is gone or only the rev is known
	// Memo caches a value that the caller derives from the state once for all watchers. It is dropped when all of them have the
	// state.
	Memo any

	sum uint32 // of Stored (WATCH8)
}

// Missing returns the state of a document that did not exist as of log entry index. newest is the highest version in its company.
func Missing(index, newest uint64) *State { return &State{Rev: max(index, newest), Gone: true} }

// Read returns the state of a document that was read.
func Read(version uint64, stored []byte) (*State, error) {
	d, err := document.ParseStored(stored)
	if err != nil {
		return nil, err
	}
	return &State{Rev: version, Hash: document.Hash(&d.Document), Stored: stored, sum: integrity.Sum(stored)}, nil
}

// merged returns the state after the edit in the feed's row r, or nil if it cannot be computed from s. s may be nil. The edit
// turns the rev r.Before into r.Version.
func (s *State) merged(r *message.FeedRow) *State {
	var was []byte
	if r.Before != 0 { // otherwise the edit creates the document
		if s == nil || s.Stored == nil || s.Rev != r.Before {
			return nil
		}
		was = s.Stored
	}

	next, report, err := document.Merge(was, r.Before, r.Edit)
	if err != nil || next == nil { // next is nil if Merge takes the edit for a duplicate
		return nil
	}

	// The merge's report has the new hash. Decoding the report requires the decoded edit.
	e, err := document.ParseEdit(r.Edit)
	if err != nil {
		return nil
	}
	outcome, err := document.ParseReport(report, e)
	if err != nil {
		return nil
	}
	return &State{Rev: r.Version, Hash: outcome.Hash, Stored: next, sum: integrity.Sum(next)}
}

// damaged reports whether a bit of the content has flipped. s may be nil.
func (s *State) damaged() bool {
	return s != nil && s.Stored != nil && integrity.Sum(s.Stored) != s.sum
}

// equal reports whether two states have the same content. It does not rely on the hashes, which could collide.
func (s *State) equal(other *State) bool {
	if s.Hash != other.Hash || s.Stored == nil || other.Stored == nil {
		return false
	}
	a, err := document.ParseStored(s.Stored)
	b, err2 := document.ParseStored(other.Stored)
	return err == nil && err2 == nil && document.Equal(&a.Document, &b.Document)
}

// identifiedBy reports whether a watcher that knows only a hash is sure to have this state. Equal hashes are not enough, because
// the hash of some documents does not depend on all of their content.
func (s *State) identifiedBy(hash string) bool {
	if hash != s.Hash || s.Stored == nil {
		return false
	}
	d, err := document.ParseStored(s.Stored)
	return err == nil && document.HashCovers(&d.Document)
}

// isUnverified reports whether s is only a rev that a watcher claimed. The document may never have had it.
func (s *State) isUnverified() bool { return !s.Gone && s.Hash == "" }

// stateOverhead is the memory of a state in addition to its content.
const stateOverhead = 256

func (s *State) size() int {
	if s == nil {
		return 0
	}
	return len(s.Stored) + stateOverhead
}
