package fanout

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

// drain runs a watcher against a state that does not change meanwhile, and describes its events.
func drain(b *Board, w *Watcher, state ...*Change) string {
	var events []string
	for {
		if e, ok := b.Next(w); ok {
			text := [...]string{Reset: "reset", Ready: "ready"}[e.Kind]
			if e.Kind == Changed {
				text = fmt.Sprint(e.Change.Key, e.Change.Version)
			}
			events = append(events, text)
			continue
		}
		switch t, ok := b.Task(w); {
		case !ok:
			return strings.Join(events, " ")
		case t.Kind == Sync:
			b.Synced(&t)
		default:
			b.Paged(&t, state, w.Range.Before)
		}
	}
}

func join(b *Board) *Watcher {
	w := &Watcher{Table: "t", Range: Range{"a", "z"}, Wake: func() {}}
	b.Join(w, "")
	return w
}

func TestSmallWatchHidesLostChanges(t *testing.T) {
	var b Board
	w := join(&b)
	if got := drain(&b, w, &Change{Key: "a", Version: 1}, &Change{Key: "b", Version: 2}, &Change{Key: "c", Version: 3}); got != "reset a1 b2 c3 ready" {
		t.Errorf("the state: %s", got)
	}
	b.Lost("t")
	if got := drain(&b, w, &Change{Key: "a", Version: 1}, &Change{Key: "c", Version: 5}, &Change{Key: "d", Version: 4}); got != "b0 c5 d4" {
		t.Errorf("after a gap: %s", got)
	}
}

func TestSlowWatcherDoesNotAffectOthers(t *testing.T) {
	b := Board{Limit: 1 << 20}
	slow, fast := join(&b), join(&b)
	drain(&b, slow)
	drain(&b, fast)
	for i := range 100 {
		c := &Change{Key: fmt.Sprintf("k%d:", i), Version: uint64(i + 1), Size: 100 << 10}
		b.Heard("t", c)
		if got := drain(&b, fast); got != fmt.Sprint(c.Key, c.Version) || b.Queued() > b.Limit {
			t.Fatalf("change %d: %q, with %d bytes queued", i, got, b.Queued())
		}
	}
	if got := drain(&b, slow, &Change{Key: "x", Version: 200}); got != "x200" {
		t.Errorf("the slow watcher: %s", got)
	}
}

// A position from the middle of a move could replay the old company's state of a key, but not the newer one.
func TestNoPositionDuringAMove(t *testing.T) {
	var b Board
	b.Advance(1, 5)
	w := join(&b)
	drain(&b, w)
	earlier := b.BeginBarrier("t")
	b.Moved("t")
	if earlier(); b.Position(w) != "" {
		t.Error("there is a position before a barrier has followed the move")
	}
	if b.BeginBarrier("t")(); b.Position(w) == "" {
		t.Error("there is no position after the barrier")
	}
}

func FuzzPosition(f *testing.F) {
	id := watchID("t", KeyRange("a"))
	f.Add(id + encodeCursors(Cursors{1: 5, 64: 1 << 50}))
	f.Add(id + "AQ")
	f.Add("0")
	f.Fuzz(func(t *testing.T, position string) {
		cursors := parsePosition(id, position)
		if cursors == nil {
			return
		}
		again := id + encodeCursors(cursors)
		if !maps.Equal(parsePosition(id, again), cursors) || parsePosition(watchID("t", KeyRange("b")), again) != nil {
			t.Errorf("%q has the cursors %v, but %q does not, or fits another watch", position, cursors, again)
		}
	})
}
