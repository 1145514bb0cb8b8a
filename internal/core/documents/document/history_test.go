package document

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/internal/testing/slow"
)

// The history has the newest edits, and as many of their reports as fit (DOCUMENT4).
func TestEditHistory(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var memory []byte
		var want []editRecord
		forgotten := uint64(0)
		for i := range uint64(300) {
			m := editRecord{id: fmt.Append(nil, i*7919), before: i + 1, report: make([]byte, random.IntN(1<<random.IntN(14)))}
			_, known, p := findEdit(memory, string(m.id))
			kept, latest, now := addEdit(memory, p, forgotten, m)
			if memory, forgotten = slices.Concat(kept, latest), now; known {
				t.Fatalf("seed %d: edit %d is known before it came", seed, i)
			}
			if want = append(want, m); len(want) > HistoryLen {
				want = want[1:]
				if forgotten != want[0].before {
					t.Fatalf("seed %d: edits up to %d may be forgotten, not %d", seed, want[0].before, forgotten)
				}
			}
			for k, room := len(want)-1, maxReports; k >= 0; k-- {
				if room -= len(want[k].report); room < 0 {
					want[k].report = nil
				}
			}
			got := slices.Collect(editRecords(memory))
			if len(memory) > maxHistory || !slices.EqualFunc(got, want, func(a, b editRecord) bool {
				return string(a.id) == string(b.id) && a.before == b.before && bytes.Equal(a.report, b.report)
			}) {
				t.Fatalf("seed %d, edit %d: the memory has %d bytes and %d edits, wanted %d", seed, i, len(memory), len(got), len(want))
			}
			old := want[random.IntN(len(want))]
			if report, known, _ := findEdit(memory, string(old.id)); !known || !bytes.Equal(report, old.report) {
				t.Fatalf("seed %d: edit %s is not known", seed, old.id)
			}
		}
	}
}
