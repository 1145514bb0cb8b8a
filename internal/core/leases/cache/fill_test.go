package cache

import (
	"testing"

	"dmalloc/message"
)

// A fill that races with a write is discarded, because it cannot tell which came first (LEASE17).
func TestFillRacesWithWrite(t *testing.T) {
	for _, x := range []struct {
		name string
		meet func(r *fixture)
		kept bool
	}{
		{"nothing happened", func(r *fixture) {}, true},
		{"a write elsewhere", func(r *fixture) { r.End(r.begin(1, 0, 4), Written, []byte("much")) }, true},
		{"a completed write", func(r *fixture) { r.End(r.begin(0, 0, 4), Written, []byte("much")) }, false},
		{"a write in flight", func(r *fixture) { r.begin(0, 0, 4) }, false},
		{"a write with an unknown outcome", func(r *fixture) { r.End(r.begin(0, 0, 4), Unknown, nil) }, false},
		{"revoked", func(r *fixture) { r.Revoke(leaseRef(5, addr(0, 0), 0)) }, false},
		{"revoked and granted again", func(r *fixture) { r.Revoke(leaseRef(5, addr(0, 0), 0)); r.grant(6, "w", 0, 3) }, false},
		{"granted again", func(r *fixture) { r.grant(6, "w", 0, 3) }, false},
		{"released", func(r *fixture) { r.Release(leaseRef(5, addr(0, 0), 0)) }, false},
	} {
		r := newFixture(t)
		r.grant(5, "w", 0, 3)
		f := r.want(0, 1)
		r.equal(f.Address.String(), f.Token, uint64(5))
		x.meet(r)
		r.equal(x.name, r.EndFill(f, f.Address, r.at(f.Address, ps), block()), x.kept)
		if !x.kept {
			r.expectMiss(0)
		}
	}
}

// Bytes that were absorbed, flushed and evicted while a fill was in flight are newer than the fill.
func TestFillRacesWithFlush(t *testing.T) {
	for _, wantBefore := range []string{"absorb", "flush", "flushed"} {
		r := newFixture(t)
		r.grant(5, "wb", 0, 4)
		r.fill(0, 1)
		var f Fill
		var old []byte
		ask := func(moment string) {
			if moment == wantBefore {
				f, old = r.want(0, 1), append(old, r.at(base, ps)...)
			}
		}
		ask("absorb")
		r.absorb(0, 0, "mine")
		ask("flush")
		pieces := r.FlushAll()
		ask("flushed")
		r.completeFlush(pieces...)
		r.SetBudget(0) // evicts all
		r.SetBudget(1 << 20)
		r.equal("kept, asked before "+wantBefore, r.EndFill(f, f.Address, old, block()), false)
		r.expectMiss(0)
	}
}

// Evicting a page does not change it, so a fill in flight stays valid.
func TestFillRacesWithEviction(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "r", 0, 4)
	r.fill(0, 1)
	f := r.want(0, 1)
	r.SetBudget(0)
	r.expectMiss(0)
	r.SetBudget(1 << 20)
	r.equal("kept", r.EndFill(f, f.Address, r.at(f.Address, ps), block()), true)
	r.expectHit(0, 5, r.at(addr(0, 5), 11))
}

// A fill never overwrites dirty bytes, which the leader has not seen yet.
func TestFillAroundDirtyBytes(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 1)
	f := r.want(0, 1)
	r.EndFill(f, addr(0, 0), r.at(addr(0, 0), 100), block())
	r.absorb(0, 0, "mine")
	r.fill(0, 1)
	r.expectHit(0, 0, append([]byte("mine"), r.at(addr(0, 4), ps-4)...))
	r.equal("dirty", r.Stats().Dirty, uint64(4))
}

// A read returns only bytes of a single live allocation (CACHE3).
func TestExtents(t *testing.T) {
	txn := message.Txn{Seq: 7}
	r := newFixture(t)
	r.grant(5, "wb", 0, 3)
	live := []Extent{
		{addr(0, 100), 50, none}, {addr(0, 150), 50, none}, {addr(0, 300), 20, txn},
		{addr(0, ps-100), 200, none}, {addr(1, 100), 2 * ps, none}, {base - 4096, 10, none},
	}
	f := r.want(0, 2)
	r.equal("kept", r.EndFill(f, f.Address, r.at(f.Address, 2*ps), live), true)
	for _, x := range []struct {
		page, off, size int
		txn             message.Txn
		ok              bool
	}{
		{0, 100, 50, none, true}, {0, 99, 2, none, false}, {0, 120, 31, none, false}, {0, 150, 50, none, true},
		{0, 100, 100, none, false}, {0, 200, 1, none, false}, {0, 0, 16, none, false},
		{0, 300, 20, txn, true}, {0, 300, 20, none, false}, {0, 100, 50, txn, false},
		{0, ps - 100, 200, none, true}, {0, ps - 100, 201, none, false}, {1, 0, 100, none, true}, {1, 100, ps - 100, none, true},
		{1, 100, ps - 99, none, false}, {1, 50, 100, none, false},
	} {
		p := make([]byte, x.size)
		ok := r.Read(addr(x.page, x.off), x.txn, p, r.clock)
		if ok != x.ok || ok && string(p) != string(r.at(addr(x.page, x.off), x.size)) {
			t.Errorf("%+v: %v, %.10q", x, ok, p)
		}
		if ok := r.Buffer(addr(x.page, x.off), x.txn, p, r.clock) == Buffered; ok != x.ok {
			t.Errorf("%+v is absorbed: %v", x, ok)
		}
	}
	for _, x := range r.FlushAll() { // each piece must be a valid WRITE
		part := Extent{}
		for _, e := range live {
			if e.Address <= x.Address && uint64(x.Address-e.Address)+uint64(len(x.Data)) <= e.Size {
				part = e
			}
		}
		if part.Size == 0 || part.Txn != x.Txn {
			t.Errorf("the piece of %d bytes at %s is in no block, or has the wrong transaction", len(x.Data), x.Address)
		}
		r.completeFlush(x)
	}
}

// Two allocations that meet at a page boundary remain separate.
func TestBlocksMeetBetweenPages(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 3)
	f := r.want(0, 3)
	r.EndFill(f, f.Address, r.at(base, 3*ps), []Extent{{base, ps, none}, {addr(1, 0), 2 * ps, none}})
	_, ok := r.read(0, ps-8, 16)
	r.equal("read across two blocks", ok, false)
	r.equal("absorbed across two blocks", r.Buffer(addr(0, ps-8), none, make([]byte, 16), r.clock), NotBuffered)
	r.expectHit(1, ps-8, r.at(addr(1, ps-8), 16))
}

// A fill that conflicts with the cache or with itself is discarded without a panic.
func TestContradictingFills(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "w", 0, 2)
	f := r.want(0, 1)
	bytes := r.at(base, ps)
	r.equal("blocks that overlap", r.EndFill(f, base, bytes, []Extent{{base, 100, none}, {base + 50, 100, none}}), false)
	r.equal("kept", r.EndFill(f, base, bytes[:100], []Extent{{base, 200, none}}), true)
	r.equal("another block", r.EndFill(f, base, bytes, []Extent{{base, 300, message.Txn{Seq: 1}}}), false)
	r.equal("outside", r.EndFill(f, base+1, bytes, block()), false)
	r.equal("before", r.EndFill(f, base-1, bytes[:10], block()), false)
	r.equal("nothing", r.EndFill(f, base, nil, block()), false)
	r.equal("the rest", r.EndFill(f, addr(0, 100), bytes[100:], []Extent{{base, 200, none}, {base + 200, 1<<64 - 1, none}}), true)
	r.expectHit(0, 0, bytes[:200])
	if _, ok := r.BeginFill(addr(1, 0), 2*ps); ok {
		t.Error("Want accepted a page without a lease")
	}
}

// Pages are evicted in LRU order, and a read counts as a use.
func TestEviction(t *testing.T) {
	r := newFixture(t)
	r.SetBudget(4*(ps+464) + 4*nodeBytes)
	r.grant(5, "r", 0, 32)
	for i := range 4 {
		r.fill(i, 1)
	}
	r.expectHit(0, 0, r.at(addr(0, 0), 16))
	r.fill(4, 1)
	r.expectMiss(1)
	r.expectHit(0, 0, r.at(addr(0, 0), 16))
	r.expectHit(2, 0, r.at(addr(2, 0), 16))
	r.fill(5, 1)
	r.expectMiss(3)
	for _, i := range []int{0, 2, 4, 5} {
		r.expectHit(i, 0, r.at(addr(i, 0), 16))
	}
	r.equal("evictions", r.Stats().Evictions, uint64(2))
	if s := r.Stats(); s.Bytes > s.Budget || s.Evictions == 0 {
		t.Errorf("%+v", s)
	}
}
