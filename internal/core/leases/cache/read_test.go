package cache

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
)

// A multi-page read misses if a page changes, for any reason, between its two lookups. It does not miss if the page was only
// hidden for a write that was refused.
func TestMultiPageReadValidation(t *testing.T) {
	for _, x := range []struct {
		name string
		meet func(r *fixture)
		same bool
	}{
		{"nothing", func(r *fixture) {}, true},
		{"another page", func(r *fixture) { r.absorb(3, 0, "mine") }, true},
		{"absorbed in the first", func(r *fixture) { r.absorb(0, 0, "mine") }, false},
		{"absorbed in the last", func(r *fixture) { r.absorb(2, 9, "mine") }, false},
		{"written", func(r *fixture) { r.End(r.begin(1, 0, 4), Written, []byte("mine")) }, false},
		{"being written", func(r *fixture) { r.begin(1, 0, 4) }, false},
		{"not written", func(r *fixture) { r.End(r.begin(1, 0, 4), Refused, nil) }, true},
		{"evicted", func(r *fixture) { r.SetBudget(0) }, false},
		{"revoked", func(r *fixture) { r.Revoke(leaseRef(5, addr(0, 0), ps)) }, false},
		{"inherited", func(r *fixture) { r.grant(6, "wb", 0, 4) }, false},
	} {
		r := newFixture(t)
		r.grant(5, "wb", 0, 4)
		r.fill(0, 4)
		seen := make([]*image, 3)
		if !r.tables[1].copyPages(seen, 1, base, none, make([]byte, 3*ps)) {
			t.Fatal("not there")
		}
		x.meet(r)
		r.equal(x.name, r.tables[1].unchanged(seen, 1), x.same)
	}
}

// Readers see a multi-page write completely or not at all.
func TestTornReads(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 8)
	r.fill(0, 8)
	number := func(v uint64) []byte {
		b := make([]byte, 7*ps)
		for i := 0; i < len(b); i += ps / 2 {
			binary.LittleEndian.PutUint64(b[i:], v)
		}
		return b
	}
	if r.Buffer(addr(0, 0), none, number(0), stoppedClock) != Buffered {
		t.Fatal("not absorbed")
	}
	var done atomic.Bool
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			p := make([]byte, 7*ps)
			for !done.Load() {
				if !r.Read(addr(0, 0), none, p, stoppedClock) {
					continue
				}
				for i := 0; i < len(p); i += ps / 2 {
					if got, want := binary.LittleEndian.Uint64(p[i:]), binary.LittleEndian.Uint64(p); got != want {
						t.Errorf("a read shows %d and %d at once", want, got)
						return
					}
				}
			}
		})
	}
	for v := range uint64(3000) {
		r.Buffer(addr(0, 0), none, number(v), stoppedClock)
	}
	done.Store(true)
	readers.Wait()
}
