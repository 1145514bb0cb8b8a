package watch

import (
	"testing"

	"dmalloc/message"
)

// A leader has died, and the next one has renewed a live document: of version 20, which the log had, it has made 200. Whoever was told a version
// between the two hears that it is lost, also if it comes only later; whoever knows of the next leader's does not. V20
func TestLostVersionsAreReported(t *testing.T) {
	rows := []message.FeedRow{{Key: []byte("k"), Before: 20, Version: 200}}
	for _, x := range []struct {
		rev  uint64
		fell bool
	}{{19, false}, {20, false}, {21, true}, {199, true}, {200, false}, {230, false}} {
		for _, late := range []bool{false, true} {
			b, w := &Board{}, &Watcher{}
			seen := []Seen{{Company: 1, Key: "k", Name: "a", Rev: x.rev, Hash: "1"}}
			if !late {
				b.Join(w, seen)
			}
			b.Begin(1, 210)
			b.Renewed(1, rows)
			if late {
				b.Join(w, seen)
			}
			e, ok := b.Next(w)
			if got := ok && e.Kind == Fell; got != x.fell {
				t.Errorf("version %d, late %v: told %+v", x.rev, late, e)
			}
			if e, ok := b.Next(w); ok && e.Kind == Fell {
				t.Errorf("version %d is told to be lost twice", x.rev)
			}
		}
	}
}

// An edit was acknowledged, and its leader has died before it was told. Whoever watches the document hears that it is lost, whether the answer came
// before the next leader's first words or after them. V20
func TestLostAcknowledgedEditIsReported(t *testing.T) {
	rows := []message.FeedRow{{Key: []byte("k"), Before: 20, Version: 200}}
	for _, x := range []struct {
		rev  uint64
		fell bool
	}{{20, false}, {21, true}, {199, true}, {200, false}} {
		for _, late := range []bool{false, true} {
			b, w := &Board{}, &Watcher{}
			b.Join(w, []Seen{{Company: 1, Key: "k", Name: "a", Rev: 20, Hash: "1"}})
			if !late {
				b.Acked(1, "k", x.rev)
			}
			b.Begin(1, 210)
			b.Renewed(1, rows)
			if late {
				b.Acked(1, "k", x.rev)
			}
			if e, ok := b.Next(w); (ok && e.Kind == Fell) != x.fell {
				t.Errorf("version %d, late %v: told %+v", x.rev, late, e)
			}
		}
	}
}

// V20: a watcher that knows of a document's removal from another node, and says so by the rev alone, is not told that the document is there as
// it was before.
func TestRemovedDocumentDoesNotReappear(t *testing.T) {
	b := newBoard()
	here, knows, new := &Watcher{}, &Watcher{}, &Watcher{}
	b.Join(here, []Seen{{Company: 1, Key: "k", Name: "a"}})
	drainEvents(b, here)
	b.Got(b.Reads(1, 9)[0], 12, must(t)(Read(7, stored(t, "a", "x"))))
	drainEvents(b, here)
	b.Begin(1, 20) // another owner is asked: what is known may be old
	b.Join(knows, []Seen{{Company: 1, Key: "k", Name: "a", Rev: 15}})
	b.Join(new, []Seen{{Company: 1, Key: "k", Name: "a"}})
	expect(t, "who knows of the removal", drainEvents(b, knows), "")
	expect(t, "who knows nothing", drainEvents(b, new), "a whole 7 perhaps old")
	for _, k := range b.Checks(1, 9) {
		b.Checked(k, 20, false)
	}
	drainEvents(b, knows)
	b.Got(b.Reads(1, 9)[0], 20, Missing(20, 15))
	expect(t, "who knows of the removal, when it is sure", drainEvents(b, knows), "a gone 20")
}
