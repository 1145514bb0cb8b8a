package drill

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
)

func TestGapsBetweenValuesAreNoLeak(t *testing.T) {
	before := &history.Evidence{BlocksBefore: 64, TablesBefore: 1000}
	for _, tc := range []struct {
		what           string
		blocks, tables uint64
		want           bool
	}{
		{"the drill's documents grew", 64, 9000, true},
		{"a block is left", 80, 1000, false},
		{"keys are left", 64, 100_000, false},
		{"an older node does not say", 64, 0, false},
	} {
		if got := onlyArenasChanged(before, []client.Company{{}, {ID: 1, Stored: tc.blocks + tc.tables, InTables: tc.tables}}); got != tc.want {
			t.Errorf("%s: got %t", tc.what, got)
		}
	}
}
