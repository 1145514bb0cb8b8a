package documents

import (
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A feed is bounded. A watcher that is too far behind is told so, and all others get every change.
func TestFeedFull(t *testing.T) {
	f := &feed{begin: 10, last: 10}
	edit := make([]byte, maxFeedEdit)
	for i := range uint64(400) {
		keys := []company.KeyChange{{Key: "12345678a", Version: 11 + i, Before: 10 + i, Edit: edit}, {Key: "87654321b", Version: 11 + i}}
		f.recordEntry(&company.Applied{Index: 11 + i, Keys: keys})
	}
	if f.bytes > maxFeedBytes || f.begin == 10 || f.last != 410 {
		t.Fatalf("%d bytes from %d to %d", f.bytes, f.begin, f.last)
	}
	if _, next, lost, _ := f.since(f.begin-1, nil); !lost || next != 410 {
		t.Errorf("too late: next %d, lost %v", next, lost)
	}
	entries := int(f.last - f.begin)
	for want, tables := range map[int][][]string{2 * entries: {nil, {"12345678", "87654321"}}, entries: {{"12345678"}, {"87654321"}}, 0: {{"another!"}}} {
		for _, x := range tables {
			if got := countFeed(t, f, x); got != want {
				t.Errorf("%q: %d changes are told, and there were %d", x, got, want)
			}
		}
	}
	_, _, _, more := f.since(f.last, nil)
	f.recordEntry(&company.Applied{Index: 500})
	select {
	case <-more:
		t.Error("an entry without keys wakes those who wait")
	default:
	}
	f.recordEntry(&company.Applied{Index: 501, Keys: []company.KeyChange{{Key: "12345678a"}}})
	<-more

	_, _, _, more = f.since(f.last, nil)
	f.recordEntry(&company.Applied{Index: 502, MoreKeys: true})
	<-more
	if _, next, lost, _ := f.since(501, nil); !lost || next != 502 {
		t.Errorf("after an entry with unlisted changes: next %d, lost %v", next, lost)
	}
}

// countFeed counts the changes that a watcher receives by polling until it has caught up.
func countFeed(t *testing.T, f *feed, tables []string) (count int) {
	for cursor := f.begin; cursor < f.last; {
		b, next, lost, _ := f.since(cursor, tables)
		rows, err := message.ParseFeedRows(b)
		if err != nil || lost || next <= cursor || len(b) > message.MaxData {
			t.Fatalf("from %d to %d: %v %v", cursor, next, lost, err)
		}
		cursor, count = next, count+len(rows)
	}
	return count
}

// An entry of an unwatched company costs one atomic load.
func BenchmarkUnwatched(b *testing.B) {
	s := newFeedTable(feedLimits{})
	a := &company.Applied{Index: 7, Keys: []company.KeyChange{{Key: "12345678a", Version: 7}}}
	b.ReportAllocs()
	for b.Loop() {
		s.applied(1, a)
	}
}

// DOCUMENTS6
func TestDamagedFeedLosesItsCursors(t *testing.T) {
	found := 0
	f := &feed{onDamage: func() { found++ }}
	f.restart(10, []byte("renewals"))
	for version := uint64(11); version <= 13; version++ {
		f.recordLive(&message.FeedRow{Key: []byte("12345678a"), Index: version, Version: version, Edit: []byte("edit")})
	}

	f.renewals[0] ^= 1
	if rows, _, ok := f.renewalsFor(9); ok {
		t.Errorf("got the renewals %q", rows)
	}
	f.rows[1].row[3] ^= 1
	for _, cursor := range []uint64{10, 11} {
		if rows, next, lost, _ := f.since(cursor, nil); !lost || len(rows) > 0 || next != 13 {
			t.Errorf("cursor %d: rows %q, next %d, lost %v", cursor, rows, next, lost)
		}
	}
	if rows, _, lost, _ := f.since(12, nil); lost || len(rows) == 0 || found != 2 {
		t.Errorf("after the damaged row: rows %q, lost %v; damage was reported %d times", rows, lost, found)
	}
}
