package cache

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/message"
)

// flip changes a bit of a cached byte.
func flip(c *Cache, a message.Addr, bit int) {
	company, n, _ := locate(a)
	c.tables[company].get(n).data[a%message.PageSize] ^= 1 << bit
}

// CACHE10
func TestDamagedCleanPageIsFetchedAgain(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	c := filled(t, 2)
	var discarded []message.Addr
	c.OnDiscard = func(page message.Addr) { discarded = append(discarded, page) }
	for range 500 {
		discarded = nil
		offset := random.IntN(ps)
		flip(c, addr(1, offset), random.IntN(8))

		// A write to the same page must not cover the damage.
		w, _, _ := c.Begin(addr(1, offset^1), 1, 0)
		c.End(w, Written, []byte{0})
		both := make([]byte, 2*ps)
		if c.Read(addr(1, offset), none, make([]byte, 1), stoppedClock) || c.Read(base, none, both, stoppedClock) {
			t.Fatalf("the damaged byte at offset %d was read", offset)
		}
		if c.Buffer(addr(1, offset^1), none, []byte{1}, stoppedClock) != NotBuffered {
			t.Fatalf("a write was absorbed next to the damaged byte at offset %d, where it would be lost", offset)
		}

		f, _ := c.BeginFill(addr(1, 0), ps)
		c.EndFill(f, f.Address, make([]byte, ps), []Extent{{Address: base, Size: 2 * ps}})
		if !c.Read(base, none, both, stoppedClock) || !bytes.Equal(both, make([]byte, 2*ps)) {
			t.Fatalf("a fill has not repaired offset %d", offset)
		}
		if err := c.Check(); err != nil || !slices.Equal(discarded, []message.Addr{addr(1, 0)}) {
			t.Fatalf("discarded %v, and Check returns %v", discarded, err)
		}
	}
}

// CACHE10
func TestDamagedDirtyBytesAreLost(t *testing.T) {
	c := filled(t, 2)
	c.Buffer(addr(0, ps-4), none, []byte("goodbad!"), stoppedClock)
	flip(c, addr(1, 2), 0)

	// The log has older bytes, so a fill must not replace the page.
	f, _ := c.BeginFill(addr(1, 0), ps)
	c.EndFill(f, f.Address, make([]byte, ps), []Extent{{Address: base, Size: 2 * ps}})
	if p := make([]byte, 4); c.Read(addr(1, 0), none, p, stoppedClock) {
		t.Fatalf("read %q", p)
	}

	pieces := c.FlushAll()
	if len(pieces) != 2 || pieces[0].Damaged || string(pieces[0].Data) != "good" || !pieces[1].Damaged {
		t.Fatalf("the pieces are %+v, want an intact and a damaged one", pieces)
	}
	lost := append(c.Flushed(pieces[1], Fenced), c.Flushed(pieces[0], Written)...)
	if want := []Range{{addr(1, 0), 4}}; !slices.Equal(lost, want) || c.Any() {
		t.Errorf("lost %v, want %v and the end of the lease", lost, want)
	}
}
