package owner

import (
	"slices"
	"testing"
	"testing/synctest"

	"dmalloc/internal/server/company/owner/logread"
	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// A restarted replica replays its whole log, although that takes several bounded reads.
func TestLongLogIsReplayed(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := singleNodeConfig(memdir.New(t))
		cfg.Settings.Tick = 10 // a candidate reads the last entry in each election
		h, r, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		const writes = 2*logread.MaxEntries + 8
		for seq := range uint64(writes) {
			size := 10
			if seq < 8 {
				size = message.MaxData
			}
			if code := propose(r, seq, size); code != message.Done {
				t.Fatal(code)
			}
		}
		h.Close()
		h, r, state, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		awaitCaughtUp(t, r)
		log, err := h.nh.GetLogReader(r.shard())
		if err != nil {
			t.Fatal(err)
		}
		first, last := log.GetRange()
		for next, piece := first, 0; next <= last; piece++ {
			some, err := log.Entries(next, last+1, 1<<40)
			size := 0
			for _, e := range some {
				size += len(e.Cmd)
			}
			if err != nil || len(some) == 0 || some[0].Index != next || size > logread.MaxBytes || len(some) > logread.MaxEntries {
				t.Fatalf("from %d on %d entries of %d bytes at once, %v", next, len(some), size, err)
			}
			if next = some[len(some)-1].Index + 1; next > last && piece < 3 {
				t.Errorf("in %d pieces", piece+1)
			}
		}
		r.View(func(Machine) {
			if len(state.seqs) != writes || !slices.IsSorted(state.seqs) {
				t.Errorf("%d of %d writes are there after a start", len(state.seqs), writes)
			}
		})
	})
}
