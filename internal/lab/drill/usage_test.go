package drill

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
)

func TestGapsBetweenValuesAreNoLeak(t *testing.T) {
	if onlyArenasChanged(&history.Evidence{}, []client.Company{{}, {ID: 1}}) {
		t.Error("arenas excuse a leak in a heap without tables")
	}
	before := &history.Evidence{BlocksBefore: 64, TablesBefore: 1000}
	for _, tc := range []struct {
		what           string
		blocks, tables uint64
		want           bool
	}{
		{"some locks have not expired", 64, 9000, true},
		{"a block is left", 80, 1000, false},
		{"keys are left", 64, 100_000, false},
		{"the user's keys have expired", 64, 0, true},
	} {
		if got := onlyArenasChanged(before, []client.Company{{}, {ID: 1, Stored: tc.blocks + tc.tables, InTables: tc.tables}}); got != tc.want {
			t.Errorf("%s: got %t", tc.what, got)
		}
	}
}
