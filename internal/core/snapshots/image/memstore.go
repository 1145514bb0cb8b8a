package image

import (
	"bytes"

	"dmalloc/message"
)

// MemStore is an in-memory Sink and Source, for tests.
type MemStore struct {
	pieces map[Name]Piece
}

// NewMemStore returns an empty store.
func NewMemStore() *MemStore { return &MemStore{pieces: map[Name]Piece{}} }

// Len returns the number of chunks.
func (s *MemStore) Len() int { return len(s.pieces) }

// Put stores a chunk. It fails if n is not the chunk's hash, or if a child is missing.
func (s *MemStore) Put(n Name, p Piece) error {
	children, err := p.Names()
	if err != nil {
		return err
	}
	if n != p.Name() {
		return message.Errorf(message.Internal, "IMAGE1: chunk %s was stored under the hash %s", p.Name(), n)
	}
	for _, child := range children {
		if _, ok := s.pieces[child]; !ok {
			return message.Errorf(message.Internal, "IMAGE4: chunk %s refers to the missing chunk %s", n, child)
		}
	}

	if _, ok := s.pieces[n]; !ok {
		s.pieces[n] = Piece{p.Kind, bytes.Clone(p.Body)}
	}
	return nil
}

// Have implements Sink.
func (s *MemStore) Have(n Name) (bool, error) {
	_, ok := s.pieces[n]
	return ok, nil
}

// Get implements Source.
func (s *MemStore) Get(names []Name) ([]Piece, error) {
	all := make([]Piece, len(names))
	for i, n := range names {
		p, ok := s.pieces[n]
		if !ok {
			return nil, message.Errorf(message.Corrupt, "chunk %s is missing", n)
		}
		all[i] = p
	}
	return all, nil
}
