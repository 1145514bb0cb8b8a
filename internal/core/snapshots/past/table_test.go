package past

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Reading one key fetches a few chunks, and a scan of the stored tree gives the reply that the company gives.
func TestKeysAreReadInPart(t *testing.T) {
	o := newOneTable(t)
	o.put(rand.New(rand.NewPCG(1, 2)).Perm(20_000), 1)
	id, rows := o.snap().ID, o.company.Keys("", "\xff", 20_000)
	open := func() *Heap {
		h, err := Open(o, id)
		if err != nil {
			t.Fatal(err)
		}
		return h
	}
	for _, i := range []int{0, 7777, len(rows) - 1} {
		o.pieces = 0
		h, key := open(), rows[i].Key
		value, _, version, err := h.Get(1, key)
		if err != nil || version != rows[i].Version || !bytes.HasSuffix(value, key[len(tableID)+1:]) || o.pieces > 30 {
			t.Errorf("key %d has version %d, and took %d chunks: %v", i, version, o.pieces, err)
		}
		if _, _, version, err := h.Get(1, message.KeyAfter(key)); err != nil || version != 0 {
			t.Errorf("an absent key has version %d: %v", version, err)
		}
		for mode := message.ScanPlain; mode <= message.ScanCount; mode++ {
			m := message.NewScan(mode, key, rows[len(rows)-2].Key, 3000, 100_000)
			got, err := open().Scan(1, m)
			if want := o.company.Read(m); err != nil || !bytes.Equal(got.Data, want.Data) || got.Value != want.Value || got.Length != want.Length {
				t.Errorf("a scan in mode %d from key %d differs: %v", mode, i, err)
			}
		}
	}
}

// lossy has lost the chunks of bytes that contain a text.
type lossy struct {
	image.Source
	text []byte
}

func (s lossy) Get(names []image.Name) ([]image.Piece, error) {
	got, err := s.Source.Get(names)
	for _, p := range got {
		if p.Kind == image.Bytes && bytes.Contains(p.Body, s.text) {
			return nil, message.Errorf(message.Missing, "the chunk is lost")
		}
	}
	return got, err
}

// A lost chunk must not look like the end of a listing, or like a value of zeros.
func TestLostChunkFailsAScan(t *testing.T) {
	o := newOneTable(t)
	o.put(rand.New(rand.NewPCG(1, 2)).Perm(2000), 1)
	key := o.company.Keys("", "\xff", 1500)[1499].Key
	for _, lost := range [][]byte{key, append([]byte{1, 1, 1}, key[len(tableID)+1:]...)} { // its row, and its value
		h, err := Open(lossy{o, lost}, o.snap().ID)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := h.Scan(1, message.NewScan(message.ScanValues, []byte{0}, []byte{0xff}, 2000, 1<<20)); message.CodeOf(err) != message.Missing {
			t.Errorf("the scan returned %v", err)
		}
	}
}

// Each attempt of a restore reads the capacity of every company over the network.
func TestCapacityReadsNoKeys(t *testing.T) {
	o := newOneTable(t)
	o.put(rand.New(rand.NewPCG(1, 2)).Perm(2000), 1)
	h, err := Open(lossy{o, o.company.Keys("", "\xff", 2)[1].Key}, o.snap().ID)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := h.Capacity(1); err != nil || got < o.company.Status().PageBytes {
		t.Errorf("got a capacity of %d: %v", got, err)
	}
}
