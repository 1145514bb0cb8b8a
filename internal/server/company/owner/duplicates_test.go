package owner

import (
	"testing"
	"time"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// Duplicates of a large request in flight share its entry and its reply. A duplicate that arrives later gets its own entry.
func TestDuplicatesShareAnEntry(t *testing.T) {
	h, r, state, err := openSingleNode(singleNodeConfig(memdir.New(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	awaitCaughtUp(t, r)
	for _, c := range []struct {
		bytes  int
		seq    uint64
		nobody bool
		want   int
	}{{minDedupBytes, 7, false, 1}, {minDedupBytes - 1, 8, false, 3}, {minDedupBytes, 9, true, 3}} {
		m := message.New(message.FREE)
		m.Seq, m.Data = c.seq, make([]byte, c.bytes)
		if !c.nobody {
			m.Client = message.ClientID{1}
		}
		answers := make(chan *message.Message, 4)
		ask := func() { r.Do(m, func(a *message.Message) { answers <- a }) }
		wait := func() {
			t.Helper()
			select {
			case a := <-answers:
				if a.Status != message.Done || a.Seq != c.seq {
					t.Fatalf("%s of seq %d", a.Status, a.Seq)
				}
			case <-time.After(30 * time.Second):
				t.Fatal("no answer")
			}
		}
		r.View(func(Machine) { // blocks Update
			ask()
			ask()
			ask()
		})
		wait()
		wait()
		wait()
		applied := func() (n int) {
			r.View(func(Machine) {
				for _, s := range state.seqs {
					if s == c.seq {
						n++
					}
				}
			})
			return n
		}
		if got := applied(); got != c.want {
			t.Errorf("3 copies of %d bytes were applied %d times, want %d", c.bytes, got, c.want)
		}
		ask()
		wait()
		if got := applied(); got != c.want+1 {
			t.Errorf("a late copy: applied %d times, want %d", got, c.want+1)
		}
	}
	if len(r.duplicates.waiting) != 0 {
		t.Errorf("%d requests are remembered", len(r.duplicates.waiting))
	}
}

// Only maxDuplicates duplicates may wait for one reply. The oldest ones get Busy.
func TestDuplicatesAreBounded(t *testing.T) {
	var c duplicates
	m := message.New(message.WRITE)
	m.Client, m.Seq, m.Data = message.ClientID{1}, 3, make([]byte, minDedupBytes)
	count := map[message.Code]int{}
	own := map[*message.Message]bool{} // each caller may modify its reply, so the replies must be distinct
	hear := func(a *message.Message) { count[a.Status]++; own[a] = true }
	first := c.join(m, hear)
	for i := range maxDuplicates + 2 {
		if c.join(m, func(a *message.Message) {
			if hear(a); (a.Status == message.Busy) != (i < 2) {
				t.Errorf("copy %d gets %s", i, a.Status)
			}
		}) != nil {
			t.Fatal("a copy is taken for the first")
		}
	}
	if count[message.Busy] != 2 || len(count) != 1 {
		t.Errorf("answered %v", count)
	}
	first(m.Answer(message.Done, ""))
	if count[message.Done] != maxDuplicates+1 || len(own) != maxDuplicates+1+2 {
		t.Errorf("answered %v, with %d messages", count, len(own))
	}
	if c.join(m, hear) == nil {
		t.Error("one that comes later is taken for a copy")
	}
}
