package company

import (
	"bytes"
	"io"
	"testing"

	"dmalloc/message"
)

func TestEveryInjectedFlipIsFound(t *testing.T) {
	for _, target := range []FlipTarget{FlipBytes, FlipValue, FlipKey, FlipRecord, FlipName} {
		for seed := uint64(0); seed < 1000; seed += 199 {
			d := newRich(t)
			earlier := d.Snapshot()
			want := saved(t, earlier)
			if _, ok := d.FlipIn(target, seed); !ok {
				t.Fatalf("%s, seed %d: nothing to flip", target, seed)
			}

			if damageIn(d.scrub) == nil {
				t.Errorf("%s, seed %d: the scrub finds nothing", target, seed)
			}
			if damageIn(func() { _, _ = d.Snapshot().WriteTo(io.Discard) }) == nil {
				t.Errorf("%s, seed %d: a snapshot is written", target, seed)
			}
			if !bytes.Equal(saved(t, earlier), want) {
				t.Errorf("%s, seed %d: an earlier snapshot has changed", target, seed)
			}
		}
	}
}

func TestFlipPrefersBytes(t *testing.T) {
	d := &driver{Company: newTest(1)}
	if what, _, ok := d.Flip(1); ok {
		t.Errorf("an empty company has %s", what)
	}

	a := d.do(malloc(20_000)).Address
	d.do(write(a+19_999, []byte("x")))
	what, at, _ := d.Flip(12345)
	if what != string(FlipBytes) || at < a+16_384 || at >= a+20_000 {
		t.Errorf("flipped %s at %s, want a byte in the last page of the allocation at %s", what, at, a)
	}

	d = &driver{Company: newTest(1)}
	a = d.do(malloc(100)).Address
	if what, at, _ := d.Flip(12345); what != string(FlipRecord) || at != a {
		t.Errorf("flipped %s at %s, want the record of the unwritten allocation at %s", what, at, a)
	}
}

func TestFlipReachesEveryPage(t *testing.T) {
	const pages = 4
	hit := map[message.Addr]bool{}
	for seed := range uint64(40) {
		d := &driver{Company: newTest(1)}
		a := d.do(malloc(pages * message.PageSize)).Address
		d.do(write(a, bytes.Repeat([]byte{1}, pages*message.PageSize)))
		at, _ := d.FlipIn(FlipBytes, 8*seed)
		hit[(at-a)/message.PageSize] = true
	}
	if len(hit) != pages {
		t.Errorf("the flips have reached the pages %v, want all %d", hit, pages)
	}
}
