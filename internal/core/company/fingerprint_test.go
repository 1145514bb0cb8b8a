package company

import (
	"bytes"
	"io"
	"testing"

	"dmalloc/message"
)

func unmetered(int) error { return nil }

func fingerprintOf(t testing.TB, c *Company) uint64 {
	s := c.Snapshot()
	defer s.End()
	sum, err := s.Fingerprint(unmetered)
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// A fingerprint depends on what a state contains, and not on how the state came to be.
func TestFingerprint(t *testing.T) {
	const page = message.PageSize
	build := func(size uint64, writes ...func(message.Addr) *message.Message) *Company {
		d := &driver{Company: newTest(1)}
		at := d.do(malloc(size)).Address
		var all []*message.Message
		for _, w := range writes {
			all = append(all, w(at))
		}
		d.apply(1, all...)
		return d.Company
	}
	put := func(off message.Addr, value byte) func(message.Addr) *message.Message {
		return func(at message.Addr) *message.Message { return write(at+off, []byte{value}) }
	}

	want := fingerprintOf(t, build(4*page, put(0, 7)))
	for name, c := range map[string]struct {
		state *Company
		equal bool
	}{
		"overwritten":           {build(4*page, put(0, 9), put(0, 7)), true},
		"a page zeroed again":   {build(4*page, put(0, 7), put(page, 1), put(page, 0)), true},
		"another byte":          {build(4*page, put(0, 9)), false},
		"another page":          {build(4*page, put(page, 7)), false},
		"a size that is larger": {build(4*page+1, put(0, 7)), false},
	} {
		got := fingerprintOf(t, c.state)
		if (got == want) != c.equal {
			t.Errorf("%s: the fingerprints are %x and %x", name, got, want)
		}
		loaded, err := Load(bytes.NewReader(save(t, c.state)), c.state.cfg)
		if err != nil || fingerprintOf(t, loaded) != got {
			t.Errorf("%s: a loaded state has another fingerprint: %v", name, err)
		}
	}
}

// Owners must be able to compare while a snapshot or a restore has frozen the company.
func TestCompareOnlyMarksItsEntry(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.freeze = writeFreeze{token: 1, until: 1000}
	d.sealFields()
	if a := d.apply(1, message.New(message.COMPARE)); !a.Compare || a.Results[0].Code != message.Done || len(a.Log) > 0 {
		t.Errorf("COMPARE has the effects %+v", a)
	}
}

// BenchmarkFingerprint compares a fingerprint with the encoding of a Raft snapshot, and with the checksums of `verify`.
func BenchmarkFingerprint(b *testing.B) {
	for _, state := range []struct {
		name  string
		count int
		next  func(d *driver, i int) *message.Message
	}{
		{"256MiB", 256, func(d *driver, _ int) *message.Message {
			return write(d.do(malloc(1<<20)).Address, bytes.Repeat([]byte{1}, 1<<20))
		}},
		{"1e6 allocations", 1e6, func(*driver, int) *message.Message { return malloc(100) }},
		{"1e6 keys", 1e6, func(_ *driver, i int) *message.Message { return putOf(i, []byte("sixteen bytes...")) }},
	} {
		d := newLarge()
		var out Applied
		for i := range state.count {
			d.applyAll(b, &out, []*message.Message{state.next(d, i)})
		}

		s := d.Snapshot()
		b.Run(state.name+"/fingerprint", func(b *testing.B) {
			for b.Loop() {
				_, _ = s.Fingerprint(unmetered)
			}
		})
		b.Run(state.name+"/snapshot", func(b *testing.B) {
			for b.Loop() {
				_, _ = s.WriteTo(io.Discard)
			}
		})
		b.Run(state.name+"/verify", func(b *testing.B) {
			for b.Loop() {
				_, _ = s.Tree(unmetered)
			}
		})
	}
}
