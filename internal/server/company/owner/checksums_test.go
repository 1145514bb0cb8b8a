package owner

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/memdir"
)

// A request for a future index waits for that entry, and gets a state that includes it.
func TestSumsWaitForTheirEntry(t *testing.T) {
	h, r, _, err := openSingleNode(singleNodeConfig(memdir.New(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	awaitCaughtUp(t, r)
	propose(r, 1, 0)
	now, err := r.Checksums(t.Context(), 0, 0, 0, new(atomic.Uint64))
	if err != nil || now.Index == 0 {
		t.Fatalf("%+v %v", now, err)
	}
	again, err := r.Checksums(t.Context(), 0, 0, 0, new(atomic.Uint64))
	if err != nil || again.Root != now.Root {
		t.Errorf("nothing happened, and %+v became %+v: %v", now, again, err)
	}
	done := make(chan uint64, 1)
	go func() {
		x, _ := r.Checksums(context.Background(), now.Index+1, 0, time.Minute, new(atomic.Uint64))
		done <- x.Index
	}()
	for seq := uint64(2); ; seq++ {
		propose(r, seq, 0)
		select {
		case at := <-done:
			if at <= now.Index {
				t.Errorf("asked for index %d or later, got %d", now.Index+1, at)
			}
			return
		default:
		}
	}
}
