package image

import (
	"errors"
	"testing"
)

// failingSink refuses every chunk.
type failingSink struct{ err error }

func (s failingSink) Put(Name, Piece) error { return s.err }

func (s failingSink) Have(Name) (bool, error) { return false, nil }

func TestLargeWriteReportsTheSinksError(t *testing.T) {
	full := errors.New("the disk is full")
	s := NewStream(failingSink{full})
	if _, err := s.Write(make([]byte, 3*maxChunk)); !errors.Is(err, full) {
		t.Errorf("Write() = %v, want %v", err, full)
	}
}
