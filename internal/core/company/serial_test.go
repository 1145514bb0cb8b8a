package company

import (
	"bytes"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// inFormat applies the messages as one entry of a data format.
func (d *driver) inFormat(format int, messages ...*message.Message) []Result {
	d.next++
	return d.Apply(d.next, &message.Batch{Node: 1, Format: format, Messages: messages}).Results
}

func (d *driver) handleAt(a message.Addr) message.Handle {
	x, _ := d.Extent(a)
	return x.Handle
}

func through(h message.Handle, m *message.Message) *message.Message {
	m.NameChecks = []message.NameCheck{h.Reference().NameCheck}
	return m
}

// restored returns the company as a restore of its heap snapshot would start it, in the next generation.
func (d *driver) restored(t *testing.T) *driver {
	t.Helper()
	store := image.NewMemStore()
	_, root, err := d.Snapshot().WriteChunks(store, new(ChunkCache))
	if err != nil {
		t.Fatal(err)
	}
	var encoded bytes.Buffer
	if err := root.WriteTo(&encoded, store, true); err != nil {
		t.Fatal(err)
	}
	c, err := Load(&encoded, d.cfg)
	if err == nil {
		c, err = Load(bytes.NewReader(save(t, c)), d.cfg) // the new log starts from a Raft snapshot
	}
	if err != nil {
		t.Fatal(err)
	}

	next := &driver{Company: c, next: (message.GenerationOf(d.next) + 1) << message.IndexBits}
	next.inFormat(message.LatestFormat)
	return next
}

func TestHandleOutlivesItsAllocation(t *testing.T) {
	for _, formats := range [][2]int{{9, 10}, {10, 10}, {10, 9}} {
		d := &driver{Company: newTest(1)}
		a := d.inFormat(formats[0], malloc(64))[0].Address
		stale := d.handleAt(a)
		if r := d.inFormat(10, through(stale, write(a, []byte("mine"))))[0]; r.Code != message.Done {
			t.Fatalf("formats %v: a write through a valid handle: %s", formats, r.Text)
		}

		// The second of the new allocations starts in the middle of the old one.
		d.inFormat(formats[1], free(a), malloc(32), malloc(32))
		before := d.Snapshot().replicated()
		for _, m := range []*message.Message{write(a, []byte{1}), write(a+32, []byte{1}), free(a), free(a + 32)} {
			if r := d.inFormat(10, through(stale, m))[0]; r.Code != message.NotAllocated && r.Code != message.AlreadyFree {
				t.Errorf("formats %v: %s through a stale handle: %s", formats, m, r.Code)
			}
		}
		if reply := d.Read(through(stale, read(a+32, 8))); reply.Status != message.NotAllocated {
			t.Errorf("formats %v: a read through a stale handle: %s", formats, reply.Status)
		}
		if d.records.Len() != before.records.Len() || !bytes.Equal(d.Read(read(a, 32)).Data, make([]byte, 32)) {
			t.Errorf("formats %v: the stale handle has changed the company:\n%s", formats, d.Company)
		}
	}
}

func TestSerialsDifferWithinAnEntry(t *testing.T) {
	d := &driver{Company: newTest(1)}
	results := d.inFormat(10, malloc(16), free(d.cfg.firstAddr()), malloc(16))
	first, second := results[0], results[2]
	if first.Address != second.Address || first.Value == second.Value || second.Value != d.handleAt(second.Address).Serial {
		t.Errorf("got serial %d at %s, and then %d at %s", first.Value, first.Address, second.Value, second.Address)
	}
}

func TestRestoreKeepsOnlyTheHandlesOfItsSnapshot(t *testing.T) {
	d := &driver{Company: newTest(1)}
	unstamped := d.handleAt(d.inFormat(9, malloc(16))[0].Address)
	kept := d.handleAt(d.inFormat(10, malloc(16))[0].Address)
	restored := d.restored(t)
	d.inFormat(10, free(kept.Address), malloc(16))
	later := d.handleAt(kept.Address)

	for h, want := range map[message.Handle]message.Code{
		kept:                                 message.Done,
		later:                                message.NotAllocated,
		unstamped:                            message.NotAllocated,
		restored.handleAt(unstamped.Address): message.Done,
	} {
		if got := restored.Read(through(h, read(h.Address, 1))).Status; got != want {
			t.Errorf("a read through %s: got %s, want %s", h, got, want)
		}
	}
	if n := len(restored.EndedNames().Names); n != 0 {
		t.Errorf("%d serials were loaded as ended tags", n)
	}
}
