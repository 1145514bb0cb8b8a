package watch

import (
	"testing"

	"dmalloc/message"
)

// After a failover, the new leader renumbers a live document from the logged version 20 to 200. A watcher with a version in
// between is told that it is lost, even if it joins later. A watcher with the new leader's version is not.
func TestLostVersionsAreReported(t *testing.T) {
	rows := []message.FeedRow{{Key: []byte("k"), Before: 20, Version: 200}}
	for _, x := range []struct {
		rev        uint64
		rolledBack bool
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
			if got := ok && e.Kind == RolledBack; got != x.rolledBack {
				t.Errorf("version %d, late %v: got %+v", x.rev, late, e)
			}
			if e, ok := b.Next(w); ok && e.Kind == RolledBack {
				t.Errorf("version %d is reported as lost twice", x.rev)
			}
		}
	}
}

// A leader acknowledges an edit and dies before the feed reports it. Watchers learn of the loss whether the acknowledgment
// arrives before or after the new leader's first reply.
func TestLostAcknowledgedEditIsReported(t *testing.T) {
	rows := []message.FeedRow{{Key: []byte("k"), Before: 20, Version: 200}}
	for _, x := range []struct {
		rev        uint64
		rolledBack bool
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
			if e, ok := b.Next(w); (ok && e.Kind == RolledBack) != x.rolledBack {
				t.Errorf("version %d, late %v: got %+v", x.rev, late, e)
			}
		}
	}
}

// A watcher that learned of a removal from another node, and resumes with only that rev, does not get the older cached
// document.
func TestRemovedDocumentDoesNotReappear(t *testing.T) {
	b := newBoard()
	here, knows, new := &Watcher{}, &Watcher{}, &Watcher{}
	b.Join(here, []Seen{{Company: 1, Key: "k", Name: "a"}})
	drainEvents(b, here)
	b.Got(b.Reads(1, 9)[0], 12, must(t)(Read(7, stored(t, "a", "x"))))
	drainEvents(b, here)
	b.Begin(1, 20) // the feed moves to another owner, so the copies may be stale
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
