package rollback

import "slices"

// HistoryLength is the number of starts that a History keeps.
const HistoryLength = 32

// Start is one start of a node from its data directory.
type Start struct {
	Boot uint64 `json:"boot"`
	// ID is random. It tells the start from one with the same boot number that was made from another copy of the files.
	ID    uint32 `json:"id,omitzero"`
	Voted bool   `json:"voted,omitzero"` // the node took part in an election that followed a roll call
}

// Is reports whether s and other describe the same start.
func (s Start) Is(other Start) bool { return s.Boot == other.Boot && s.ID == other.ID }

// History lists the latest starts of one incarnation of a node, oldest first.
type History []Start

// Last returns the latest start, or the zero Start if there is none.
func (h History) Last() Start {
	if len(h) == 0 {
		return Start{}
	}
	return h[len(h)-1]
}

// With returns a new history that ends with s.
func (h History) With(s Start) History {
	kept := h[max(0, len(h)+1-HistoryLength):]
	return slices.Concat(kept, History{s})
}

// lacks reports whether s is missing from h, although h reaches back far enough to have it.
func (h History) lacks(s Start) bool {
	return len(h) > 0 && s.Boot >= h[0].Boot && !slices.ContainsFunc(h, s.Is)
}

// Outdated reports whether a node that presents h runs from an old copy of its files. seen is the history that it presented before.
func (h History) Outdated(seen History) bool {
	if len(seen) == 0 || !h.lacks(seen.Last()) { // ROLLBACK1
		return false
	}
	votedSince := func(s Start) bool { return s.Voted && seen.lacks(s) }
	return !slices.ContainsFunc(h, votedSince) // ROLLBACK2
}
