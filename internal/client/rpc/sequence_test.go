package rpc

import "testing"

func TestSequenceLow(t *testing.T) {
	var s sequenceNumbers
	s.Reset()
	a, _ := s.Begin()
	b, _ := s.Begin()
	s.End(b)
	if _, low := s.Begin(); low != a {
		t.Errorf("low is %d while %d is under way", low, a)
	}
	s.End(a)
	if _, low := s.Begin(); low != 3 {
		t.Errorf("low is %d, want 3", low)
	}
}
