package stall

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// hand is a clock that a test moves.
type hand struct{ at atomic.Int64 }

func (h *hand) now() time.Duration { return time.Duration(h.at.Load()) }
func (h *hand) goOn(d time.Duration) {
	h.at.Add(int64(d))
}

func TestStood(t *testing.T) {
	var h hand
	w := New(h.now)
	old := w.Now()
	h.goOn(Longest)
	if w.Stood(old) {
		t.Error("a moment of the longest length counts as a gap")
	}
	h.goOn(1)
	if first, again := w.Stood(old), w.Stood(old); !first || !again {
		t.Error("a gap is not seen, or forgotten")
	}
	fresh := w.Now()
	if w.Stood(fresh) {
		t.Error("what comes after the gap is late")
	}
	h.goOn(Longest / 2)
	if w.Stood(fresh) || !w.Stood(old) {
		t.Error("later: the old is not late, or the new is")
	}
}

// Many goroutines go on at once after a gap. Whichever looks first, all see it (STALL1).
func TestAllSeeAGap(t *testing.T) {
	for range 200 {
		var h hand
		w := New(h.now)
		old := w.Now()
		h.goOn(time.Second)
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if !w.Stood(old) {
					t.Error("one has not seen it")
				}
			})
		}
		all.Wait()
	}
}

func TestRunTellsOfEachGapOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		var skipped atomic.Int64
		w := New(func() time.Duration { return time.Since(begin) + time.Duration(skipped.Load()) })
		ctx, cancel := context.WithCancel(t.Context())
		var told []time.Duration
		var run sync.WaitGroup
		run.Go(func() {
			w.Run(ctx, func(d time.Duration, slept bool) {
				told = append(told, d)
				if !slept {
					t.Error("the machine slept")
				}
			})
		})
		time.Sleep(10 * time.Second) // runs all the time
		for range 2 {
			old := w.Now()
			skipped.Add(int64(time.Minute))
			if !w.Stood(old) { // before the next beat
				t.Error("a gap is not seen")
			}
			time.Sleep(time.Second)
		}
		cancel()
		run.Wait()
		if len(told) != 2 || told[0] < time.Minute || told[1] < time.Minute || told[1] > time.Minute+Longest {
			t.Errorf("told of %v", told)
		}
	})
}

// A gap from before the first beat is told of, too: connections may be older.
func TestRunTellsOfAnEarlierGap(t *testing.T) {
	var h hand
	w := New(h.now)
	old := w.Now()
	h.goOn(time.Second)
	if !w.Stood(old) {
		t.Error("it is not seen")
	}
	ctx, cancel := context.WithCancel(t.Context())
	told := 0
	w.Run(ctx, func(time.Duration, bool) { told++; cancel() })
	if told != 1 {
		t.Errorf("told %d times", told)
	}
}

func TestNoWatch(t *testing.T) {
	var w *Watch
	if w.Stood(w.Now()) || w.Stood(-1) {
		t.Error("no watch knows of a gap")
	}
}

// A context ends when nobody waits any more, with all that were made of it, before the question is answered.
func TestWaited(t *testing.T) {
	waits := true
	ctx, stop := For(t.Context(), func() bool { return waits })
	defer stop()
	child, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	if !Waited(child) || !Waited(t.Context()) {
		t.Error("somebody waits")
	}
	waits = false
	if Waited(child) || child.Err() == nil || ctx.Err() == nil {
		t.Error("nobody waits")
	}
}
