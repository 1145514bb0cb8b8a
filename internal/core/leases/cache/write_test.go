package cache

import (
	"reflect"
	"testing"
	"time"

	"dmalloc/message"
)

// A page with a write in flight is not served, because another client may already have seen the new bytes (LEASE16).
func TestWriteThrough(t *testing.T) {
	for _, x := range []struct {
		outcome Outcome
		bytes   string
		after   string // contents of page 0 afterward; "" if unknown
	}{
		{Written, "new!", "new!"},
		{Refused, "", "old!"},
		{Unknown, "", ""},
		{Fenced, "", ""},
		{Written, "", ""}, // the new bytes are missing
	} {
		r := newFixture(t)
		copy(r.leader, "old!")
		r.grant(5, "w", 0, 2)
		r.fill(0, 2)
		w := r.begin(0, 0, 4)
		r.equal("token", w.Token, uint64(5))
		r.expectMiss(0)
		r.expectHit(1, 0, r.at(addr(1, 0), 8))
		if _, ok := r.BeginFill(addr(0, 0), 8); ok {
			t.Error("Want accepted a page with a write in flight")
		}
		if lost := r.End(w, x.outcome, []byte(x.bytes)); lost != nil {
			t.Errorf("%v is lost", lost)
		}
		r.End(w, Written, []byte("more")) // a second End has no effect
		if x.after == "" {
			r.expectMiss(0)
		} else {
			r.expectHit(0, 0, []byte(x.after))
		}
		_, wanted := r.BeginFill(addr(0, 0), 8)
		r.equal("wanted", wanted, x.bytes != "" || x.outcome == Refused) // a write with an unknown outcome may still be applied
		r.equal("gone", r.Gone(leaseRef(5, addr(0, 0), 0)), x.outcome == Fenced)
		if x.outcome != Fenced {
			r.grant(6, "w", 0, 2) // the new lease fences the old write
			r.fill(0, 1)
		}
	}
}

// Concurrent writes to the same bytes invalidate the page, because the holder cannot tell their order.
func TestConcurrentWrites(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "w", 0, 2)
	r.fill(0, 2)
	a, b := r.begin(0, 0, 4), r.begin(0, 8, 4) // disjoint
	r.End(b, Written, []byte("bbbb"))
	r.expectMiss(0)
	r.End(a, Written, []byte("aaaa"))
	want := append([]byte("aaaa"), r.at(addr(0, 4), 4)...)
	r.expectHit(0, 0, append(want, "bbbb"...))
	a, b = r.begin(0, 0, 4), r.begin(0, 3, 4)
	r.End(a, Written, []byte("AAAA"))
	r.expectMiss(0)
	r.End(b, Written, []byte("BBBB"))
	r.expectMiss(0)
	r.fill(0, 1)
}

func TestBeginWithoutALease(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "r", 0, 1)
	r.grant(6, "w", 1, 1)
	r.grant(7, "w", 2, 1)
	for _, x := range []struct{ page, off, size int }{{0, 0, 8}, {0, ps - 4, 8}, {1, ps - 4, 8}, {3, 0, 8}} {
		if w, _, wait := r.Begin(addr(x.page, x.off), uint64(x.size), r.now); w != nil || wait {
			t.Errorf("%v begins", x)
		}
	}
	r.now = 10 * second
	if w, _, _ := r.Begin(addr(1, 0), 8, r.now); w != nil {
		t.Error("a write begins after the lease")
	}
}

func TestTooManyWrites(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "w", 0, 1)
	var all []*Write
	for range MaxWrites {
		all = append(all, r.begin(0, 0, 4))
	}
	w, _, wait := r.Begin(base, 4, r.now)
	r.equal("begins", w != nil, false)
	r.equal("waits", wait, true)
	for _, w := range all {
		r.End(w, Refused, nil)
	}
	r.End(r.begin(0, 0, 4), Refused, nil)
	r.equal("pages", len(r.companies[1].leases[0].pages), 0)
}

// A write that completes after its lease was revoked does not change the cache.
func TestRevokeWhileWriting(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "w", 0, 1)
	r.fill(0, 1)
	w := r.begin(0, 0, 4)
	if pieces := r.Revoke(leaseRef(5, addr(0, 0), ps)); pieces != nil || !r.Gone(leaseRef(5, addr(0, 0), 0)) {
		t.Errorf("%v must be sent first", pieces)
	}
	r.grant(6, "w", 0, 1)
	r.fill(0, 1)
	r.End(w, Written, []byte("late"))
	r.expectHit(0, 0, r.at(base, 4))
}

func TestAbsorb(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 8)
	r.equal("without its bytes", r.Buffer(base, none, []byte("x"), r.clock), NotBuffered)
	r.fill(0, 4)
	r.absorb(0, 10, "mine")
	r.absorb(1, ps-2, "over") // two pages
	r.expectHit(0, 8, append(append([]byte{}, r.at(addr(0, 8), 2)...), "mine"...))
	r.expectHit(1, ps-2, []byte("over"))
	r.equal("dirty", r.Stats().Dirty, uint64(8))
	pieces := r.Flush(addr(1, 0), 2*ps)
	if len(pieces) != 1 || string(pieces[0].Data) != "over" || pieces[0].Address != addr(1, ps-2) || pieces[0].Token != 5 {
		t.Fatalf("%v", pieces)
	}
	r.equal("pieces during a flush (CACHE8)", len(r.Flush(addr(1, 0), ps)), 0)
	r.absorb(1, ps-1, "n") // overwrite a byte that is being flushed
	r.equal("newer pieces during a flush (CACHE8)", len(r.Flush(addr(1, 0), ps)), 0)
	r.completeFlush(pieces...)
	r.expectHit(1, ps-2, []byte("oner"))
	r.equal("unwritten", r.Unwritten(addr(1, 0), 2*ps), uint64(1))
	r.completeFlush(r.FlushAll()...)
	r.equal("unwritten in all", r.Unwritten(base, 8*ps), uint64(0))
	r.equal("at the leader", string(r.at(addr(1, ps-2), 4)), "oner")
	w := r.begin(0, 0, 1)
	r.equal("absorbed during a write", r.Buffer(addr(0, 8), none, []byte("x"), r.clock), NotBuffered)
	r.End(w, Refused, nil)
	r.now = 10 * second
	r.equal("after the lease", r.Buffer(base, none, []byte("x"), r.clock), NotBuffered)
}

func TestAbsorbNeedsWriteBack(t *testing.T) {
	for _, mode := range []string{"r", "w"} {
		r := newFixture(t)
		r.grant(5, mode, 0, 1)
		r.fill(0, 1)
		r.equal("absorbed under "+mode, r.Buffer(base, none, []byte("x"), r.clock), NotBuffered)
		r.expectHit(0, 0, r.at(base, 8))
	}
}

func TestAbsorbedLate(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 1)
	r.fill(0, 1)
	got := r.Buffer(base, none, []byte("late"), func() (now time.Duration) { now, r.now = r.now, 10*second; return now })
	r.equal("absorbed", got, Late)
	r.expectMiss(0)
	r.completeFlush(r.Expire(r.now)...)
	r.equal("gone", r.Gone(leaseRef(5, addr(0, 0), 0)), true)
	r.equal("at the leader", string(r.leader[:4]), "late")
}

// CAS and ADD read the leader's copy, so dirty bytes must be flushed first.
func TestBeginFlushesDirtyBytes(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 2)
	r.fill(0, 2)
	r.absorb(0, 0, "12345678")
	r.absorb(1, 0, "elsewhere")
	w, pieces, wait := r.Begin(base, 8, r.now)
	if w == nil || wait || len(pieces) != 1 || string(pieces[0].Data) != "12345678" {
		t.Fatalf("%v %v", pieces, wait)
	}
	if _, _, wait = r.Begin(base, 8, r.now); !wait {
		t.Error("a second write does not wait for the flush in flight")
	}
	r.completeFlush(pieces...)
	r.End(w, Written, []byte("87654321"))
	r.expectHit(0, 0, []byte("87654321"))
	r.equal("dirty", r.Stats().Dirty, uint64(9))
	// A refused piece is dirty again, and is not flushed while the write is in flight.
	r.absorb(0, 0, "abc")
	w, pieces, _ = r.Begin(base, 8, r.now)
	r.Flushed(pieces[0], Refused)
	r.equal("pieces during a write", len(r.Flush(base, 8)), 0)
	_, _, wait = r.Begin(base, 8, r.now)
	r.equal("wait", wait, true)
	r.End(w, Refused, nil)
	r.expectHit(0, 0, []byte("abc54321"))
}

// A flush after expiry that is fenced is reported as lost.
func TestFlushAfterExpiry(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 4)
	r.fill(0, 4)
	r.absorb(0, 0, "mine")
	r.absorb(2, 8, "mine too")
	r.now = 10 * second
	pieces := r.Expire(r.now)
	r.equal("pieces", len(pieces), 2)
	r.equal("gone", r.Gone(leaseRef(5, addr(0, 0), 0)), false)
	if lost := r.Flushed(pieces[0], Fenced); !reflect.DeepEqual(lost, []Range{{base, 4}}) {
		t.Errorf("%v is lost", lost)
	}
	r.equal("gone after it was fenced", r.Gone(leaseRef(5, addr(0, 0), 0)), true)
	if lost := r.Flushed(pieces[1], Fenced); !reflect.DeepEqual(lost, []Range{{addr(2, 8), 8}}) {
		t.Errorf("%v is lost", lost)
	}
	r.equal("lost in all", r.Stats().Lost, uint64(12))
}

func TestLostBytesAreReported(t *testing.T) {
	for name, end := range map[string]func(r *fixture) []Range{
		"abandoned": func(r *fixture) []Range { return r.Abandon(leaseRef(5, addr(0, 0), 0)) },
		"dropped":   func(r *fixture) []Range { return r.Drop() },
		"fenced":    func(r *fixture) []Range { return r.End(r.begin(3, 0, 8), Fenced, nil) },
		"unknown": func(r *fixture) []Range {
			pieces := r.FlushAll()
			return r.Flushed(pieces[0], Unknown)
		},
	} {
		r := newFixture(t)
		r.grant(5, "wb", 0, 4)
		r.fill(0, 4)
		r.absorb(0, ps-4, "mine")
		r.absorb(1, 0, "mine too")
		if lost := end(r); !reflect.DeepEqual(lost, []Range{{addr(0, ps-4), 12}}) {
			t.Errorf("%s: %v is lost", name, lost)
		}
		r.expectMiss(0)
		r.equal(name, r.Gone(leaseRef(5, addr(0, 0), 0)), true)
		r.equal("bytes", r.Stats().Bytes, uint64(0))
	}
}

func TestRevokeFlushesFirst(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 4)
	r.fill(0, 4)
	r.absorb(0, 0, "mine")
	early := r.FlushAll() // a flush is already in flight
	r.absorb(1, 0, "mine")
	pieces := r.Revoke(leaseRef(5, addr(0, 0), 4*ps))
	r.equal("pieces", len(pieces), 1)
	r.expectMiss(0)
	r.expectMiss(2)
	r.equal("absorbed", r.Buffer(addr(1, 0), none, []byte("x"), r.clock), NotBuffered)
	w, _, wait := r.Begin(addr(3, 0), 8, r.now)
	r.equal("begun", w != nil || wait, false)
	r.completeFlush(pieces...)
	r.equal("gone while a piece is in flight", r.Gone(leaseRef(5, addr(0, 0), 0)), false)
	r.equal("again", len(r.Revoke(leaseRef(5, addr(0, 0), 4*ps))), 0)
	r.Flushed(early[0], Refused)
	pieces = r.NextFlush(r.now)
	r.equal("pieces that were refused", len(pieces), 1)
	r.completeFlush(pieces...)
	r.equal("gone", r.Gone(leaseRef(5, addr(0, 0), 0)), true)
}

func TestNextFlush(t *testing.T) {
	r := newFixture(t)
	if _, ok := r.Next(); ok {
		t.Error("Next returns a time although there is no lease")
	}
	r.grant(5, "wb", 0, 1)
	r.fill(0, 1)
	at, _ := r.Next()
	r.equal("end", at, 9880*time.Millisecond)
	r.absorb(0, 0, "mine")
	at, ok := r.Next()
	if !ok || at != (9880-2500)*time.Millisecond {
		t.Errorf("next is %v, %v", at, ok)
	}
	r.equal("pieces too early", len(r.NextFlush(at-1)), 0)
	pieces := r.NextFlush(at)
	r.equal("pieces", len(pieces), 1)
	r.completeFlush(pieces...)
	at, _ = r.Next()
	r.equal("end again", at, 9880*time.Millisecond)
}

// Clean pages are evicted first, and dirty pages only after they are flushed (CACHE6).
func TestDirtyPagesAreNotEvicted(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 32)
	for i := range 8 {
		r.fill(i, 1)
	}
	for i := range 4 {
		r.absorb(i, 0, "mine") // these are also the least recently used
	}
	for i := 4; i < 8; i++ {
		r.expectHit(i, 0, r.at(addr(i, 0), 4))
	}
	pieces := r.SetBudget(4*(ps+464) + 2*nodeBytes)
	r.equal("pages", r.Stats().Pages, uint64(4))
	r.equal("pieces while they fit", len(pieces), 0)
	for i := range 4 {
		r.expectHit(i, 0, []byte("mine"))
	}
	f := r.want(9, 1)
	r.equal("a page more", r.EndFill(f, f.Address, r.at(f.Address, ps), block()), false)
	pieces = r.NextFlush(r.now)
	if len(pieces) == 0 || pieces[0].Address != base {
		t.Fatalf("%v is to be written back, more than half is dirty", pieces)
	}
	r.completeFlush(pieces...)
	r.equal("the page then", r.EndFill(f, f.Address, r.at(f.Address, ps), block()), true)
	pieces = r.SetBudget(0)
	r.completeFlush(pieces...)
	r.equal("bytes", r.Stats().Bytes, uint64(0))
	r.equal("lost", r.Stats().Lost, uint64(0))
}

// Adjacent dirty pages are flushed as one piece, up to MaxPiece.
func TestPieces(t *testing.T) {
	r := newFixture(t)
	r.SetBudget(64 << 20)
	big := make([]byte, message.MaxData)
	r.leader = make([]byte, 2*message.MaxData)
	r.grant(5, "wb", 0, 300)
	f := r.want(0, 256)
	live := []Extent{{base, 2 * message.MaxData, none}}
	r.equal("kept", r.EndFill(f, base, big, live), true)
	f = r.want(256, 1)
	r.equal("kept", r.EndFill(f, f.Address, big[:ps], live), true)
	r.equal("absorbed", r.Buffer(base+8, none, big, r.clock), Buffered)
	pieces := r.FlushAll()
	sum := 0
	for _, x := range pieces {
		sum += len(x.Data)
		if len(x.Data) > MaxPiece {
			t.Errorf("a piece has %d bytes", len(x.Data))
		}
	}
	if sum != message.MaxData || len(pieces) > 5 {
		t.Errorf("%d pieces with %d bytes", len(pieces), sum)
	}
	r.completeFlush(pieces...)
}
