package company

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// restoreCompany loads a company from a heap snapshot.
func restoreCompany(t *testing.T, s *image.MemStore, name image.Name, memory bool) *Company {
	t.Helper()
	pieces, err := s.Get([]image.Name{name})
	if err != nil {
		t.Fatal(err)
	}
	im, err := ParseSnapshotRoot(pieces[0])
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := im.WriteTo(&b, s, memory); err != nil {
		t.Fatal(err)
	}
	c, err := Load(&b, Config{ID: im.Company, Capacity: testCapacity})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A heap snapshot has all allocations and bytes, and the restored company writes the same root. The next snapshot adds chunks only
// for what has changed.
func TestHeapSnapshotRoundTrip(t *testing.T) {
	d := &driver{Company: New(Config{ID: 1, Capacity: 1 << 30})}
	s, random, drawn := image.NewMemStore(), rand.New(rand.NewPCG(3, 4)), new(ChunkCache)
	all := map[message.Addr][]byte{}
	seq := uint64(0)
	ask := func(m *message.Message) Result {
		seq++
		m.Client[0], m.Seq, m.Low = 1, seq, seq-min(seq, 16)
		return d.do(m)
	}
	for round := range 6 {
		for range 300 {
			size := 1 + random.Uint64N(300)
			if random.IntN(20) == 0 {
				size = 1 + random.Uint64N(1<<20)
			}
			a := ask(malloc(size)).Address
			p := make([]byte, min(size, 5000))
			p[random.IntN(len(p))] = byte(1 + random.IntN(255))
			if r := ask(write(a, p)); r.Code != message.Done {
				t.Fatal(r)
			}
			all[a] = p
		}
		for a := range all {
			if len(all) > 1000 {
				ask(free(a))
				delete(all, a)
			}
		}
		ask(msg(message.LEASE, func(m *message.Message) {
			m.Final, m.Value, m.Address, m.Size, m.Length = 1, 1, message.CompanyID(1).Base()+4096, 4096, 1000
		}))
		name, im, err := d.Snapshot().WriteChunks(s, drawn)
		if err != nil {
			t.Fatal(err)
		}
		if st := d.Status(); im.Allocations != st.Count || im.Size != st.Used || im.Pages*message.PageSize != st.Resident {
			t.Errorf("the heap snapshot has %+v, the company %+v", im, st)
		}
		c := restoreCompany(t, s, name, true)
		for a, p := range all {
			if got := c.Read(read(a, uint64(len(p)))); got.Status != message.Done || !bytes.Equal(got.Data, p) {
				t.Fatalf("round %d: %s has other bytes: %s", round, a, got.Text)
			}
		}
		if again, _, err := c.Snapshot().WriteChunks(s, new(ChunkCache)); err != nil || again != name {
			t.Errorf("round %d: after a restore the root is %s, want %s: %v", round, again, name, err)
		}
		if empty := restoreCompany(t, s, name, false); len(empty.Extents(0, 1e6)) != len(all) {
			t.Errorf("without memory there are %d allocations, not %d", len(empty.Extents(0, 1e6)), len(all))
		}
		before := s.Len()
		for a, p := range all {
			p[0]++
			ask(write(a, p[:1]))
			break
		}
		if _, _, err := d.Snapshot().WriteChunks(s, drawn); err != nil || s.Len()-before > 16 {
			t.Errorf("changing one byte added %d chunks to %d: %v", s.Len()-before, before, err)
		}
	}
}

// In a heap snapshot, the blocks of a run that a node may have handed out are allocated, and the rest are free.
func TestHeapSnapshotResolvesRuns(t *testing.T) {
	d, s := &driver{Company: newTest(1)}, image.NewMemStore()
	r := d.do(runOf(2, 7, 100, 200))
	d.do(claimOf(2, 7, r.Token, 10, 30))
	d.do(write(r.Address, []byte("hello")))
	open := listed(t, d.Company)
	name, im, err := d.Snapshot().WriteChunks(s, new(ChunkCache))
	if err != nil {
		t.Fatal(err)
	}
	c := restoreCompany(t, s, name, true)
	if got := listed(t, c); len(got) != len(open) || im.Allocations != uint64(len(open)) || len(c.Runs()) != 0 {
		t.Errorf("%d allocations, and the heap snapshot reports %d; want %d", len(got), im.Allocations, len(open))
	}
}
