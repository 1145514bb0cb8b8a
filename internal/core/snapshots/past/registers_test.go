package past

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

func withTheseRegisters(t testing.TB, memStore *image.MemStore, all ...Register) *Heap {
	w := NewRegisterWriter(memStore)
	for _, r := range all {
		if err := w.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	set, err := w.End()
	if err != nil {
		t.Fatal(err)
	}
	p := Piece(message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{}, Registers: set}, nil)
	if err := memStore.Put(p.Name(), p); err != nil {
		t.Fatal(err)
	}
	h, err := Open(memStore, p.Name())
	if err != nil {
		t.Fatal(err)
	}
	if again := Piece(h.Record, nil); again.Name() != h.ID {
		t.Fatalf("the manifest %q was encoded again as %q", p.Body, again.Body)
	}
	return h
}

func TestRegistersAreReadAsWritten(t *testing.T) {
	want := []Register{{0, []byte{}}, {7, bytes.Repeat([]byte("large"), 200_000)}, {1<<64 - 1, []byte("last")}}
	h := withTheseRegisters(t, image.NewMemStore(), want...)
	var got []Register
	for r, err := range h.Registers() {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, r)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("read %d registers that differ from the %d written", len(got), len(want))
	}
	h.Record.Registers.Count++
	if _, err := h.Verify(); message.CodeOf(err) != message.Corrupt {
		t.Errorf("with a wrong count: %v", err)
	}
	h.Record.Registers.Image = image.Name{1}.String()
	if l, err := h.Lost(); err != nil || !l.Registers {
		t.Errorf("with a missing chunk: %+v, %v", l, err)
	}
}

// A diff lists what restoring the first snapshot would change (PAST2).
func TestDiffOfRegisters(t *testing.T) {
	memStore := image.NewMemStore()
	a, b := []byte("a"), []byte("b")
	none := withTheseRegisters(t, memStore)
	omitted := OpenImages(memStore, message.SnapshotRecord{}, nil)
	first := withTheseRegisters(t, memStore, Register{1, a}, Register{2, a}, Register{3, a})
	second := withTheseRegisters(t, memStore, Register{1, a}, Register{2, b}, Register{4, a})
	for i, c := range []struct {
		from, to *Heap
		want     []string
	}{
		{first, second, []string{"register_changed 2", "register_removed 3", "register_added 4"}},
		{none, first, []string{"register_added 1", "register_added 2", "register_added 3"}},
		{omitted, first, nil},
		{first, none, []string{"register_removed 1", "register_removed 2", "register_removed 3"}},
	} {
		var got []string
		for x, err := range c.from.Diff(c.to) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, x.Kind+" "+x.Key)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("case %d: %q, want %q", i, got, c.want)
		}
	}
}

// The decoder accepts only what the writer produces, however the stream is sliced.
func FuzzRegisterDecoder(f *testing.F) {
	f.Add([]byte("\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00hi\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"), uint8(4))
	f.Add(bytes.Repeat([]byte{0xff}, 12), uint8(0))
	f.Fuzz(func(t *testing.T, stream []byte, step uint8) {
		var all []Register
		d := registerDecoder{emit: func(r Register) bool { all = append(all, r); return true }}
		for p := range slices.Chunk(stream, int(step)+1) {
			if d.write(p) != nil {
				return
			}
		}
		if len(all) == 0 || d.end(message.RegisterSet{Count: d.count, Size: d.size}) != nil {
			return
		}
		memStore := image.NewMemStore()
		var again []byte
		err := image.Read(memStore, registerRoot(withTheseRegisters(t, memStore, all...).Record), func(p []byte) error { again = append(again, p...); return nil })
		if err != nil || !bytes.Equal(again, stream) {
			t.Errorf("%x was written again as %x, %v", stream, again, err)
		}
	})
}
