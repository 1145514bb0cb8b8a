//go:build linux

package mapd

import (
	"testing"

	"dmalloc/message"
)

// A client finds the whole range of a read or write first, and then transfers it in pieces.
func TestSparseRequestsAreBounded(t *testing.T) {
	for step, limit := range map[uint64]uint64{message.SparseFind: message.MaxSparseRange, message.SparseRead: message.MaxData} {
		for size, want := range map[uint64]bool{0: false, 1: true, limit: true, limit + 1: false} {
			if got := (request{size: size}).isValidSparse(step, nil); got != want {
				t.Errorf("step %d for %d bytes is valid: %v, want %v", step, size, got, want)
			}
		}
	}
}
