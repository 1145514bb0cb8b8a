//go:build long

package owner

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"dmalloc/message"
)

// If the power fails at any point while a new generation starts, repeating the procedure loses nothing.
func TestNewGenerationSurvivesPowerLoss(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 7))
	const cuts = 16
	done := 0
	for cut := range cuts {
		fs := newCrashFS()
		cfg := singleNodeConfig("/node")
		cfg.Files = fs
		h, r, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		var want []uint64
		for seq := uint64(1); seq <= 10; seq++ {
			if propose(r, seq, 1000) == message.Done {
				want = append(want, seq)
			}
		}
		h.Close()
		var step atomic.Int64
		limit := int64(rnd.IntN(60)) // file system operations until the power fails
		cutting := cfg
		over := make(chan struct{})
		cutting.Files = &hookFS{FS: fs, at: func() {
			if step.Add(1) == limit {
				close(over)
				fs.mu.Lock()
				fs.SetIgnoreSyncs(true)
				fs.mu.Unlock()
			}
		}}
		h, r, _, err = recoverCompany(t, cutting)
		if err != nil {
			t.Fatalf("cut %d: %v", cut, err)
		}
		awaitCaughtUp(t, r)
		select {
		case <-over:
			done++
		default:
			fs.SetIgnoreSyncs(true)
		}
		h.Close()
		fs.ResetToSyncedState()
		fs.SetIgnoreSyncs(false)
		h, r, state, err := recoverCompany(t, cfg)
		if err != nil {
			t.Fatalf("cut %d after %d changes: %v", cut, limit, err)
		}
		awaitCaughtUp(t, r)
		r.View(func(Machine) {
			if got := withoutZeros(state.seqs); !slices.Equal(got, want) {
				t.Errorf("cut %d after %d changes: %v, want %v", cut, limit, got, want)
			}
		})
		h.Close()
	}
	t.Logf("%d of %d power losses fell into it", done, cuts)
}
