package watch

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// newBoard returns a Board with one company, whose feed starts at entry 10.
func newBoard() *Board {
	b := &Board{}
	b.Begin(1, 10)
	return b
}

func stored(t *testing.T, id string, sigs ...string) []byte {
	t.Helper()
	d := &document.Document{ID: id}
	for i, s := range sigs {
		d.Entries = append(d.Entries, document.Entry{ID: fmt.Sprint(i), Sig: s})
	}
	b, err := document.Put(nil, d)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// drainEvents returns all pending events of a watcher as text.
func drainEvents(b *Board, w *Watcher) string {
	var all []string
	for {
		e, ok := b.Next(w)
		if !ok {
			return strings.Join(all, ", ")
		}
		words := [...]string{Whole: "whole", Changes: "changes", Current: "current", Gone: "gone", Reachability: "reach"}[e.Kind]
		if e.State != nil {
			words = fmt.Sprintf("%s %s %d", e.Name, words, e.State.Rev)
		}
		if !e.Fresh {
			words += " perhaps old"
		}
		all = append(all, words)
	}
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %q, wanted %q", what, got, want)
	}
}

// WATCH4: a document is read for its first watcher, and later ones get the copy immediately. No requests are
// sent after all have left. A returning watcher gets the copy marked as possibly stale, and then the current state. A Sync
// watcher gets only the latter.
func TestWatchersShareOneCopy(t *testing.T) {
	b := newBoard()
	one, two, three, strict := &Watcher{}, &Watcher{}, &Watcher{}, &Watcher{}
	b.Join(one, []Seen{{Company: 1, Key: "k", Name: "a"}})
	expect(t, "nothing is known", drainEvents(b, one), "")
	reads := b.Reads(1, 9)
	b.Join(two, []Seen{{Company: 1, Key: "k", Name: "a"}})
	expect(t, "it is being read", drainEvents(b, two), "")
	if len(reads) != 1 || len(b.Reads(1, 9)) != 0 || len(b.Checks(1, 9)) != 0 {
		t.Fatal("one watcher is one read, and so are two")
	}
	b.Got(reads[0], 12, must(t)(Read(7, stored(t, "a", "x"))))
	expect(t, "one", drainEvents(b, one), "a whole 7")
	expect(t, "two", drainEvents(b, two), "a whole 7")
	b.Join(three, []Seen{{Company: 1, Key: "k", Name: "a"}})
	expect(t, "three", drainEvents(b, three), "a whole 7")
	b.Join(strict, []Seen{{Company: 1, Key: "k", Name: "a", Sync: true}})
	expect(t, "who wants it as it is now", drainEvents(b, strict), "")
	k := b.Checks(1, 9)
	if len(k) != 1 || k[0].Rev != 7 {
		t.Fatalf("%+v", k)
	}
	b.Checked(k[0], 12, true)
	expect(t, "who wanted it as it is now", drainEvents(b, strict), "a whole 7")
	expect(t, "the others", drainEvents(b, one)+drainEvents(b, two)+drainEvents(b, three), "")

	for i, w := range []*Watcher{one, two, three, strict} {
		if n := b.Watched(1); n != 4-i {
			t.Errorf("%d watch, and there are %d", n, 4-i)
		}
		b.Leave(w)
		b.Leave(w) // a second Leave does nothing
	}
	b.End(1)
	if len(b.Rows()) != 0 {
		t.Error("somebody watches")
	}
	b.Begin(1, 50)
	b.Join(one, []Seen{{Company: 1, Key: "k", Name: "a"}})
	expect(t, "back again", drainEvents(b, one), "a whole 7 perhaps old")
	b.Checked(b.Checks(1, 9)[0], 50, true)
	expect(t, "and sure", drainEvents(b, one), "a current 7")
}

// Content that a watcher has is not sent again. Leaving ends all of a watcher's subscriptions.
func TestUnchangedContentIsNotResent(t *testing.T) {
	b := newBoard()
	w := &Watcher{}
	b.Join(w, []Seen{{Company: 1, Key: "k", Name: "a"}, {Company: 1, Key: "l", Name: "b"}, {Company: 1, Key: "m", Name: "c", Rev: 5, Hash: "1"}})
	drainEvents(b, w)
	for _, c := range b.Reads(1, 9) {
		b.Got(c, 10, must(t)(Read(7, stored(t, c.Key, "x"))))
	}
	for _, k := range b.Checks(1, 9) {
		b.Checked(k, 10, true)
	}
	expect(t, "the first time", drainEvents(b, w), "a whole 7, b whole 7, c current 5")
	set := func(index uint64, sig string) {
		b.Heard(1, []message.FeedRow{{Key: []byte("k"), Index: index, Version: index, Before: 7}}, index)
		drainEvents(b, w)
		b.Got(b.Reads(1, 9)[0], index, must(t)(Read(index, stored(t, "k", sig))))
	}
	set(20, "x")
	expect(t, "the same again", drainEvents(b, w), "a current 20")
	set(21, "y")
	expect(t, "something else", drainEvents(b, w), "a changes 21")
	b.SetUnreachable(1, true, 1000)
	expect(t, "nobody answers", drainEvents(b, w), "reach perhaps old")
	b.SetUnreachable(1, false, 0)
	expect(t, "and again", drainEvents(b, w), "reach")
	b.Leave(w)
	if b.Watched(1) != 0 || len(b.Rows()) != 0 || b.unwatched.Len() != 2 {
		t.Errorf("%d are watched, %d copies are kept", b.Watched(1), b.unwatched.Len())
	}
}

// WATCH5: at most Window large documents are read at once for a watcher, and more if they are small.
func TestWindow(t *testing.T) {
	for _, size := range []int{1, WindowBytes / Window} {
		b, w := newBoard(), &Watcher{}
		const all = 3 * MaxWindow
		seen := make([]Seen, all)
		for i := range seen {
			seen[i] = Seen{Company: 1, Key: fmt.Sprint(i), Name: fmt.Sprint(i)}
		}
		b.Join(w, seen)
		value, count, rounds, most := make([]byte, size), 0, 0, Window
		for ; ; rounds++ {
			for _, ok := b.Next(w); ok; _, ok = b.Next(w) {
				count++
			}
			if !b.HasRequests() {
				break
			}
			reads := b.Reads(1, all)
			if len(reads) > most {
				t.Fatalf("%d documents of %d bytes are read at once", len(reads), size)
			}
			for _, c := range reads {
				b.Got(c, 10, &State{Rev: 7, Hash: "1", Stored: value})
			}
			if size == 1 {
				most = MaxWindow
			}
		}
		if want := map[bool]int{true: 4, false: all / Window}[size == 1]; count != all || rounds != want {
			t.Errorf("%d of %d documents of %d bytes were delivered, in %d rounds instead of %d", count, all, size, rounds, want)
		}
	}
}

// WATCH5: a slow watcher has one event per document, however often it changed. Updates never wait for
// watchers.
func TestSlowWatcherGetsOneEventPerDocument(t *testing.T) {
	b := newBoard()
	w := &Watcher{}
	var seen []Seen
	for i := range 100 {
		seen = append(seen, Seen{Company: 1, Key: fmt.Sprint(i), Name: fmt.Sprint(i)})
	}
	b.Join(w, seen)
	count := 0
	for drainEvents(b, w); ; drainEvents(b, w) {
		reads := b.Reads(1, 1000)
		if len(reads) == 0 {
			break
		}
		count += len(reads)
		for _, c := range reads {
			b.Got(c, 10, must(t)(Read(7, stored(t, c.Key, "x"))))
		}
	}
	if count != 100 {
		t.Errorf("%d documents were read", count)
	}
	e := document.Edit{ID: "e", Of: "3"}
	for i := range uint64(50) {
		e.ID = fmt.Sprint(i)
		e.Changes = []document.Change{{Kind: document.Modify, Entry: document.Entry{ID: "0", Sig: fmt.Sprint(i)}}}
		before := uint64(7)
		if i > 0 {
			before = 19 + i
		}
		b.Heard(1, []message.FeedRow{{Key: []byte("3"), Index: 20 + i, Version: 20 + i, Before: before, Edit: document.AppendEdit(nil, &e)}}, 20+i)
	}
	if c := b.copies["3"]; len(c.history) > maxHistory || len(w.queue) != 1 {
		t.Errorf("%d states and %d events wait", len(c.history), len(w.queue))
	}
	expect(t, "fifty changes", drainEvents(b, w), "3 whole 69")
}

// WATCH6: unwatched copies are evicted first, oldest first, and then content that all of its watchers already have.
func TestEvictionOrder(t *testing.T) {
	b := newBoard()
	b.Limit = 2000
	watch := func(key string) *Watcher {
		w := &Watcher{}
		b.Join(w, []Seen{{Company: 1, Key: key, Name: key}})
		drainEvents(b, w)
		for _, c := range b.Reads(1, 9) {
			b.Got(c, 10, must(t)(Read(7, stored(t, c.Key, strings.Repeat("x", 100)))))
		}
		if got := drainEvents(b, w); got != key+" whole 7" {
			t.Fatalf("%s: %q", key, got)
		}
		return w
	}
	stay := watch("stay")
	for i := range 10 {
		b.Leave(watch(fmt.Sprint(i)))
	}
	var kept []string
	for k := range b.copies {
		kept = append(kept, k)
	}
	slices.Sort(kept)
	expect(t, "kept", strings.Join(kept, " "), "6 7 8 9 stay")
	if b.copies["stay"].state.Stored == nil {
		t.Error("a watched copy went before those that nobody watches")
	}
	for i := range 10 {
		watch(fmt.Sprint("w", i))
	}
	if b.copies["stay"].state.Stored != nil || b.bytes > b.Limit {
		t.Errorf("%d bytes, and the oldest is still there", b.bytes)
	}
	e := document.AppendEdit(nil, &document.Edit{ID: "e", Of: "stay"})
	b.Heard(1, []message.FeedRow{{Key: []byte("stay"), Index: 20, Version: 20, Before: 7, Edit: e}}, 20)
	drainEvents(b, stay)
	b.Got(b.Reads(1, 9)[0], 20, must(t)(Read(20, stored(t, "stay", "z"))))
	expect(t, "what was given up is read again", drainEvents(b, stay), "stay whole 20")
}

// The cost of a change is linear in the number of watchers.
func BenchmarkManyWatchers(b *testing.B) {
	for _, n := range []int{100, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			board := newBoard()
			all := make([]*Watcher, n)
			for i := range all {
				all[i] = &Watcher{}
				board.Join(all[i], []Seen{{Company: 1, Key: "k", Name: "a"}})
			}
			for i := 0; b.Loop(); i++ {
				index := uint64(20 + i)
				e := document.AppendEdit(nil, &document.Edit{ID: fmt.Sprint(i), Of: "k", Changes: []document.Change{{Kind: document.SetNext, Link: fmt.Sprint(i)}}})
				row := message.FeedRow{Key: []byte("k"), Index: index, Version: index, Before: index - 1, Edit: e}
				if i == 0 {
					row.Before = 0
				}
				board.Heard(1, []message.FeedRow{row}, index)
				told := 0
				for _, w := range board.Woken() {
					for _, ok := board.Next(w); ok; _, ok = board.Next(w) {
						told++
					}
				}
				if told != n {
					b.Fatalf("%d were delivered", told)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/watcher")
		})
	}
}

// A watcher may resume with a rev that the document never had, such as one from another cluster. Other watchers must not get that
// rev, because they would then ignore all lower ones.
func TestClaimedRevStaysWithItsWatcher(t *testing.T) {
	b := newBoard()
	stray, other := &Watcher{}, &Watcher{}
	b.Join(stray, []Seen{{Company: 1, Key: "k", Name: "a", Rev: 9000}})
	b.Join(other, []Seen{{Company: 1, Key: "k", Name: "a", Rev: 7}})
	b.Checked(b.Checks(1, 9)[0], 12, false)
	expect(t, "before it is read", drainEvents(b, stray)+drainEvents(b, other), "")
	b.Got(b.Reads(1, 9)[0], 12, Missing(12, 11))
	expect(t, "the stray one", drainEvents(b, stray), "a gone 9000")
	expect(t, "the other", drainEvents(b, other), "a gone 12")
}

// WATCH1: the leader has confirmed a watcher's version, and a replica that is catching up then reports older changes.
func TestLaggingFeedAfterACheck(t *testing.T) {
	b, w := newBoard(), &Watcher{}
	b.Join(w, []Seen{{Company: 1, Key: "k", Name: "a", Rev: 30}})
	drainEvents(b, w)
	b.Checked(b.Checks(1, 9)[0], 35, true)
	expect(t, "after the check", drainEvents(b, w), "a current 30")
	b.Heard(1, []message.FeedRow{{Key: []byte("k"), Index: 12, Before: 7}}, 12)
	expect(t, "after an old removal", drainEvents(b, w), "")
	b.Heard(1, []message.FeedRow{{Key: []byte("k"), Index: 36, Before: 30}}, 36)
	expect(t, "after a new one", drainEvents(b, w), "a gone 35")
}
