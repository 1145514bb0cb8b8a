package job

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"

	"dmalloc/message"
)

// Calls each function of module dmalloc from a module, and checks its return value.
func TestHostFunctions(t *testing.T) {
	s := newStore(map[message.JobAddress]string{reg(7): "seven", heap(4096): "0123456789"})
	at := func(f int, args ...[]byte) []byte { return cat(cat(args...), callf(f)) }
	for _, c := range []struct {
		name  string
		code  []byte // leaves a number on the stack
		long  bool   // the number is an i64
		want  int64
		check func() bool
	}{
		{"addresses", at(fAddresses), false, 5, nil},
		{"kind of a register", at(fKind, con32(0)), false, 0, nil},
		{"kind of a block", at(fKind, con32(1)), false, 1, nil},
		{"kind of an out-of-range index", at(fKind, con32(5)), false, -5, nil},
		{"kind of a negative index", at(fKind, con32(-1)), false, -5, nil},
		{"address of a register", at(fAddress, con32(0)), true, 7, nil},
		{"address of a block", at(fAddress, con32(1)), true, message.HeapBase + 4096, nil},
		{"address of an out-of-range index", at(fAddress, con32(9)), true, -5, nil},
		{"size", at(fSize, con32(1)), true, 10, nil},
		{"size of what was never written", at(fSize, con32(2)), true, -1, nil},
		{"size of what is not allocated", at(fSize, con32(3)), true, -1, nil},
		{"size of an out-of-range index", at(fSize, con32(5)), true, -5, nil},
		{"read", at(fRead, con32(1), con64(8), con32(100), con32(50)), false, 2, nil},
		{"read of nothing", at(fRead, con32(1), con64(8), con32(100), con32(0)), false, 0, nil},
		{"read after the end", at(fRead, con32(1), con64(80), con32(100), con32(8)), false, 0, nil},
		{"read before the start", at(fRead, con32(1), con64(-1), con32(100), con32(8)), false, -5, nil},
		{"read of what was never written", at(fRead, con32(2), con64(0), con32(100), con32(8)), false, -int64(message.NotWritten), nil},
		{"read of an out-of-range index", at(fRead, con32(77), con64(0), con32(100), con32(8)), false, -5, nil},
		{"write of a register", at(fWrite, con32(0), con64(0), con32(0), con32(3)), false, 3, func() bool { return string(s.cells[reg(7)]) == "abc" }},
		{"write within a register", at(fWrite, con32(0), con64(1), con32(0), con32(3)), false, -5, nil},
		{"write within a block", at(fWrite, con32(1), con64(7), con32(0), con32(3)), false, 3, func() bool { return string(s.cells[heap(4096)]) == "0123456abc" }},
		{"write over a block's end", at(fWrite, con32(1), con64(8), con32(0), con32(3)), false, -5, nil},
		{"write of an out-of-range index", at(fWrite, con32(5), con64(0), con32(0), con32(3)), false, -5, nil},
		{"args_size", at(fArgsSize), false, 7, nil},
		{"args_read", at(fArgsRead, con32(100)), false, 7, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			put := store32
			if c.long {
				put = store64
			}
			code := cat(put(16, c.code), con32(4), con64(0), con32(16), con32(8), callf(fWrite), drop)
			r := newRunner(t, Config{})
			result, _, err := r.Run(t.Context(), request("f", `{"a":1}`, reg(7), heap(4096), reg(8), heap(0), reg(9)), moduleOf(asm{bodies: [][]byte{code}, data: "abc"}.bytes()), s)
			if err != nil {
				t.Fatal(err)
			}
			if string(result) != "null" {
				t.Errorf("a module without a result returned %s", result)
			}
			got := int64(binary.LittleEndian.Uint64(s.cells[reg(9)]))
			if !c.long {
				got = int64(int32(got))
			}
			if got != c.want {
				t.Errorf("%d instead of %d", got, c.want)
			}
			if c.check != nil && !c.check() {
				t.Errorf("the data is %q", s.cells)
			}
		})
	}
}

// changing is a Data whose bytes are different in each read: they are the digit that counts the reads.
type changing struct {
	Data
	reads byte
}

func (c *changing) ReadAt(_ context.Context, p []byte, _ message.JobAddress, _ uint64) (int, error) {
	c.reads++
	return copy(p, bytes.Repeat([]byte{'0' + c.reads}, len(p))), nil
}

func TestAModuleReadsOneState(t *testing.T) {
	for _, size := range []int32{message.MaxData + 1, message.MaxAtomic + 1} {
		read := cat(con32(0), con64(0), con32(0), con32(size), callf(fRead), drop)
		copyLastByte := cat(con32(1), con32(size-1), []byte{0x2d, 0, 0, 0x3a, 0, 0}) // to address 1, next to the first
		module := moduleOf(asm{pages: 80, bodies: [][]byte{cat(read, copyLastByte, callResult(0, 2))}}.bytes())
		result, _, err := newRunner(t, Config{}).Run(t.Context(), request("f", "", heap(0)), module, new(changing))
		if err != nil || string(result) != "11" {
			t.Errorf("the first and last of %d bytes are from the reads %s, %v", size, result, err)
		}
	}
}
