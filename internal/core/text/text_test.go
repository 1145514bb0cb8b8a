package text

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

// saved encodes s as UTF-16.
func saved(s string, order binary.AppendByteOrder, mark bool) []byte {
	var b []byte
	if mark {
		b = order.AppendUint16(b, 0xfeff)
	}
	for _, u := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

// TEXT1, TEXT2: every encoding decodes to the same text, whole or byte by byte.
func TestSavedInEveryWay(t *testing.T) {
	for _, want := range []string{"m 100\r\nset 1 Zoë 🐘\n", "t", "\n", ""} {
		for name, b := range map[string][]byte{
			"utf-8":             []byte(want),
			"utf-8 with a mark": []byte("\ufeff" + want),
			"utf-16le, marked":  saved(want, binary.LittleEndian, true),
			"utf-16be, marked":  saved(want, binary.BigEndian, true),
		} {
			got, err := Decode(b)
			if err != nil || string(got) != want {
				t.Errorf("%s: %q became %q, %v", name, want, got, err)
			}
			got, err = io.ReadAll(NewReader(iotest.OneByteReader(bytes.NewReader(b))))
			if err != nil || string(got) != want {
				t.Errorf("%s, byte by byte: %q became %q, %v", name, want, got, err)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for name, b := range map[string][]byte{
		"byte-order mark":           saved("m 100", binary.LittleEndian, false),
		"without a byte-order mark": saved("m 100", binary.BigEndian, false),
		"UTF-32":                    {0xff, 0xfe, 0, 0, 't', 0, 0, 0},
		"UTF-16":                    {0xff, 0xfe, 't', 0, 'm'},                   // half a unit
		"incomplete character":      {0xff, 0xfe, 0x3d, 0xd8},                    // half a pair
		"incomplete":                {0xfe, 0xff, 0xdc, 0x18, 0, 't', 0, '\n'},   // the second half alone
		"UTF-8":                     {0xff, 0xfe, 0x3d, 0xd8, 't', 0, '\n', 0x0}, // the first half alone
	} {
		if got, err := Decode(b); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%x became %q, %v", b, got, err)
		}
	}
}

// TEXT3: a line can be read as soon as it is written, however short it is.
func TestReaderWaitsForNothing(t *testing.T) {
	from, to := io.Pipe()
	defer to.Close()
	r := NewReader(from)
	for _, line := range []string{"t\n", "\n", "m 100\n"} {
		go to.Write([]byte(line))
		b := make([]byte, 100)
		if n, err := r.Read(b); err != nil || string(b[:n]) != line {
			t.Fatalf("%q came as %q, %v", line, b[:n], err)
		}
	}
}

// TEXT3: the shell groups the lines that one read has returned.
func TestReaderKeepsLargePieces(t *testing.T) {
	script := strings.Repeat("m 100\n", 10_000)
	r := NewReader(strings.NewReader(script))
	b := make([]byte, len(script))
	first, _ := r.Read(b)
	if second, err := r.Read(b); first+second != len(script) {
		t.Errorf("two reads return %d and %d of %d bytes: %v", first, second, len(script), err)
	}
}

// Any input decodes the same whole and in pieces, and text with a BOM becomes valid UTF-8.
func FuzzDecode(f *testing.F) {
	f.Add([]byte("m 100\n"), byte(3))
	f.Add([]byte("\ufeffm 100\n"), byte(1))
	f.Add(saved("set 1 🐘\n", binary.LittleEndian, true), byte(1))
	f.Add(saved("set 1 🐘\n", binary.BigEndian, true), byte(2))
	f.Fuzz(func(t *testing.T, b []byte, piece byte) {
		whole, err := Decode(b)
		isUTF16 := bytes.HasPrefix(b, []byte{0xff, 0xfe}) || bytes.HasPrefix(b, []byte{0xfe, 0xff})
		if beginsWithZeros(b) {
			if err != ErrZeroBytes {
				t.Fatalf("TEXT1: %x became %x, %v", b, whole, err)
			}
			return // a reader refuses it only if its first piece shows the zeros
		}
		if !isUTF16 && (err != nil || !bytes.Equal(whole, bytes.TrimPrefix(b, []byte("\ufeff")))) {
			t.Fatalf("TEXT1: %x became %x, %v", b, whole, err)
		} else if isUTF16 && err == nil && !utf8.Valid(whole) {
			t.Fatalf("TEXT2: %x became %x", b, whole)
		}
		parts, perr := io.ReadAll(NewReader(&inPieces{b, int(piece)%7 + 2}))
		if (err == nil) != (perr == nil) || err == nil && !bytes.Equal(whole, parts) {
			t.Fatalf("%x became %x, %v at once, and %x, %v in pieces", b, whole, err, parts, perr)
		}
	})
}

// inPieces limits the size of each read.
type inPieces struct {
	rest []byte
	most int
}

func (r *inPieces) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), r.most)], r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
