package past

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// heap is two companies, and a map that models their content.
type heap struct {
	t        *rapid.T
	at       [3]*company.Company
	index    uint64
	memStore *image.MemStore
	spans    uint64
	all      map[message.Addr]*allocated
}

type allocated struct {
	data   []byte
	blocks []message.Block
	txn    message.Txn
}

func newHeap(t *rapid.T) *heap {
	h := &heap{t: t, memStore: image.NewMemStore(), all: map[message.Addr]*allocated{}}
	for id := message.CompanyID(1); id < 3; id++ {
		h.at[id] = company.New(company.Config{ID: id, Capacity: 1 << 24})
	}
	return h
}

func (h *heap) do(id message.CompanyID, op message.Op, set func(*message.Message)) company.Result {
	m := message.New(op)
	set(m)
	h.index++
	r := h.at[id].Apply(h.index, &message.Batch{Node: 1, Elapsed: 1, Messages: []*message.Message{m}}).Results[0]
	if r.Code != message.Done {
		h.t.Fatalf("%s: %v", m, r)
	}
	return r
}

func (h *heap) malloc(id message.CompanyID, size uint64) {
	r := h.do(id, message.MALLOC, func(m *message.Message) { m.Size = size })
	h.all[r.Address] = &allocated{data: make([]byte, size), blocks: []message.Block{{Address: r.Address, Size: size, Company: id, Behind: r.Address}}}
}

// span allocates in both companies.
func (h *heap) span(home message.CompanyID, here, there uint64) {
	h.spans++
	txn := message.Txn{Client: message.ClientID{1}, Seq: h.spans}
	part := h.do(3-home, message.RESERVE, func(m *message.Message) { m.Txn, m.Size, m.Value = txn, there, uint64(home) })
	r := h.do(home, message.COMMIT, func(m *message.Message) {
		m.Txn, m.Size, m.Value = txn, here+there, here
		m.Blocks = []message.Block{{Size: there, Company: 3 - home, Behind: part.Address}}
	})
	h.do(3-home, message.CONFIRM, func(m *message.Message) { m.Txn, m.Address = txn, r.Address })
	h.all[r.Address] = &allocated{data: make([]byte, here+there), blocks: r.Blocks, txn: txn}
}

func (h *heap) free(a message.Addr) {
	x := h.all[a]
	delete(h.all, a)
	home := x.blocks[0].Company
	h.do(home, message.FREE, func(m *message.Message) { m.Address = a })
	if len(x.blocks) > 1 {
		h.do(3-home, message.DROP, func(m *message.Message) { m.Txn, m.Address = x.txn, a })
		h.do(home, message.FINISH, func(m *message.Message) { m.Txn, m.Address = x.txn, a })
	}
}

func (h *heap) write(a message.Addr, off int, p []byte) {
	x := h.all[a]
	copy(x.data[off:], p)
	for _, b := range x.blocks {
		begin, end := max(int(b.Address-a), off), min(int(b.Address-a)+int(b.Size), off+len(p))
		if begin < end {
			h.do(b.Company, message.WRITE, func(m *message.Message) {
				if b.Company != x.blocks[0].Company {
					m.Txn, m.Flags = x.txn, message.PartOf
				}
				m.Address, m.Size, m.Data = b.Behind+message.Addr(begin-int(b.Address-a)), uint64(end-begin), p[begin-off:end-off]
			})
		}
	}
}

// moment is a snapshot with its expected content.
type moment struct {
	*Heap
	all map[message.Addr][]byte
}

func (h *heap) snap() moment {
	r := message.SnapshotRecord{Version: message.SnapshotVersion, TakenMS: int64(h.index), Companies: []message.CompanyID{1, 2}}
	var names []image.Name
	for id := 1; id < 3; id++ {
		name, _, err := h.at[id].Snapshot().WriteChunks(h.memStore, new(company.ChunkCache))
		if err != nil {
			h.t.Fatal(err)
		}
		names = append(names, name)
	}
	p := Piece(r, names)
	if err := h.memStore.Put(p.Name(), p); err != nil {
		h.t.Fatal(err)
	}
	old, err := Open(h.memStore, p.Name())
	if err != nil {
		h.t.Fatal(err)
	}
	m := moment{old, map[message.Addr][]byte{}}
	for a, x := range h.all {
		m.all[a] = bytes.Clone(x.data)
	}
	return m
}

// check reads the whole snapshot, and addresses outside its allocations (PAST1).
func (m moment) check(t *rapid.T) {
	var listed []message.Addr
	for x, err := range m.Table(0) {
		if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, x.Address)
		data := m.all[x.Address]
		if uint64(len(data)) != x.Size {
			t.Fatalf("%s is listed with %d bytes, not %d", x.Address, x.Size, len(data))
		}
		got := bytes.Repeat([]byte{7}, len(data))
		if err := m.ReadAt(got, x.Address); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%s has other bytes: %v", x.Address, err)
		}
		off := rapid.IntRange(0, len(data)-1).Draw(t, "offset")
		if err := m.ReadAt(got[off:], x.Address+message.Addr(off)); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%s has other bytes from %d on: %v", x.Address, off, err)
		}
		if err := m.ReadAt(make([]byte, len(data)-off+1), x.Address+message.Addr(off)); message.CodeOf(err) != message.OutOfBounds {
			t.Fatalf("a read beyond the end of %s: %v", x.Address, err)
		}
	}
	if want := slices.Sorted(maps.Keys(m.all)); !slices.Equal(listed, want) {
		t.Fatalf("%v are listed, not %v", listed, want)
	}
	if _, err := m.Verify(); err != nil {
		t.Fatal(err)
	}
	for _, a := range []message.Addr{0, message.HeapBase, message.CompanyID(2).Limit() - 1, message.CompanyID(3).Base() + 4096} {
		if err := m.ReadAt(make([]byte, 1), a); message.CodeOf(err) != message.NotAllocated {
			t.Fatalf("a read at %s, where nothing is: %v", a, err)
		}
	}
}

// differs returns the expected Kind of an allocation's Change, or "" if it is unchanged.
func (m moment) differs(to moment, a message.Addr) string {
	before, was := m.all[a]
	after, is := to.all[a]
	switch {
	case !is:
		return "freed"
	case !was:
		return "allocated"
	case !bytes.Equal(before, after):
		return "changed"
	}
	return ""
}

func (m moment) checkDiff(t *rapid.T, to moment) {
	seen := map[message.Addr]bool{}
	last := message.Addr(0)
	for c, err := range m.Diff(to.Heap) {
		if err != nil {
			t.Fatal(err)
		}
		want := m.differs(to, c.Address)
		if c.Kind != want || c.Address <= last && last != 0 || c.Differ > c.Pages {
			t.Fatalf("%+v behind %s, and it is %q", c, last, want)
		}
		seen[c.Address], last = true, c.Address
	}
	for _, all := range []map[message.Addr][]byte{m.all, to.all} {
		for a := range all {
			if want := m.differs(to, a); want != "" && !seen[a] {
				t.Fatalf("%s is %s, and not listed", a, want)
			}
		}
	}
}

// Every snapshot keeps its content despite later changes, and Diff finds the differences between any two.
func TestSnapshotsMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHeap(t)
		all := []moment{h.snap()}
		size := rapid.OneOf(rapid.Uint64Range(1, 200), rapid.Uint64Range(1, 200), rapid.Uint64Range(4000, 4200), rapid.Uint64Range(1, 200_000))
		pick := func() message.Addr { return rapid.SampledFrom(slices.Sorted(maps.Keys(h.all))).Draw(t, "address") }
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			company := message.CompanyID(rapid.IntRange(1, 2).Draw(t, "company"))
			switch step := rapid.IntRange(0, 9).Draw(t, "step"); {
			case step == 0 && len(all) < 5:
				all = append(all, h.snap())
			case step == 1 && len(h.all) > 0:
				h.free(pick())
			case step == 2:
				h.span(company, 4096*rapid.Uint64Range(1, 9).Draw(t, "pages"), size.Draw(t, "size"))
			case step < 7 && len(h.all) > 0:
				a := pick()
				off := rapid.IntRange(0, len(h.all[a].data)-1).Draw(t, "offset")
				n := rapid.IntRange(1, min(len(h.all[a].data)-off, 10_000)).Draw(t, "length")
				h.write(a, off, bytes.Repeat([]byte{byte(rapid.IntRange(0, 3).Draw(t, "byte"))}, n))
			default:
				h.malloc(company, size.Draw(t, "size"))
			}
		}
		all = append(all, h.snap())
		for i, m := range all {
			m.check(t)
			m.checkDiff(t, all[rapid.IntRange(0, len(all)-1).Draw(t, "other")])
			if i > 0 {
				all[i-1].checkDiff(t, m)
			}
		}
	})
}

// lacking is a source that has lost a chunk.
type lacking struct {
	image.Source
	lost image.Name
}

func (l lacking) Get(names []image.Name) ([]image.Piece, error) {
	if slices.Contains(names, l.lost) {
		return nil, message.Errorf(message.Missing, "piece %s is on no node", l.lost)
	}
	return l.Source.Get(names)
}

// recording records the chunks that are requested.
type recording struct {
	image.Source
	names map[image.Name]bool
}

func (r recording) Get(names []image.Name) ([]image.Piece, error) {
	for _, n := range names {
		r.names[n] = true
	}
	return r.Source.Get(names)
}

// Verify detects any missing chunk.
func TestVerifyReadsAll(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHeap(t)
		for i := range 5 {
			h.malloc(1, 200_000)
			h.span(2, 8192, 5000)
			for a := range h.all {
				h.write(a, 100*i, []byte{1, byte(i), 3})
			}
		}
		m := h.snap()
		kept := recording{h.memStore, map[image.Name]bool{}}
		if err := image.Copy(image.NewMemStore(), kept, m.ID); err != nil {
			t.Fatal(err)
		}
		for n := range kept.names {
			old, err := Open(lacking{h.memStore, n}, m.ID)
			if err == nil {
				_, err = old.Verify()
			}
			if message.CodeOf(err) != message.Missing {
				t.Fatalf("%s of %d chunks is missing, and Verify says: %v", n, len(kept.names), err)
			}
		}
	})
}

func TestParseRefuses(t *testing.T) {
	good := message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{1}}
	newer, short := good, good
	newer.Version = withRegisters + 1
	short.Companies = nil
	one := []image.Name{{1}}
	for name, c := range map[string]struct {
		p    image.Piece
		want message.Code
	}{
		"newer version":        {Piece(newer, one), message.Unsupported},
		"an image too many":    {Piece(short, one), message.Corrupt},
		"no JSON":              {image.ListPiece{Text: []byte("{"), Names: one}.Piece(), message.Corrupt},
		"a page, not a record": {image.Piece{Kind: image.Bytes, Body: []byte("hello")}, message.Corrupt},
	} {
		if _, _, err := Parse(c.p); message.CodeOf(err) != c.want {
			t.Errorf("%s: %v, not %s", name, err, c.want)
		}
	}
	if r, names, err := Parse(Piece(good, one)); err != nil || !slices.Equal(names, one) || !slices.Equal(r.Companies, good.Companies) {
		t.Error("what was written is read otherwise:", r, names, err)
	}
}

// counting counts requests.
type counting struct {
	image.Source
	asked int
}

func (c *counting) Get(names []image.Name) ([]image.Piece, error) {
	c.asked++
	return c.Source.Get(names)
}

// A long read fetches many pages at once, and the next read does not fetch the trees again.
func TestReadsAhead(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHeap(t)
		h.malloc(1, 1<<20)
		for a := range h.all {
			for off := 0; off < 1<<20; off += message.PageSize {
				h.write(a, off, []byte{1, byte(off >> 12), byte(off >> 20)})
			}
			far := &counting{Source: h.memStore}
			old, err := Open(far, h.snap().ID)
			if err == nil {
				_, err = old.Find(a)
			}
			if err != nil {
				t.Fatal(err)
			}
			far.asked = 0
			if err := old.ReadAt(make([]byte, 1<<20), a); err != nil || far.asked > 30 {
				t.Fatalf("256 pages took %d questions: %v", far.asked, err)
			}
			far.asked = 0
			if err := old.ReadAt(make([]byte, 5), a+500_000); err != nil || far.asked > 1 {
				t.Fatalf("one page more took %d questions: %v", far.asked, err)
			}
		}
	})
}
