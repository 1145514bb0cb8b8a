package hexdump

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// slowDump is a dump as `hexdump -C` shows it, line by line.
func slowDump(w io.Writer, at uint64, offsets bool, data []byte) {
	where := func() string {
		if offsets {
			return fmt.Sprintf("%08x", at)
		}
		return message.Addr(at).String()
	}
	var before []byte
	starred := false
	for len(data) > 0 {
		line := data[:min(PerLine, len(data))]
		data = data[len(line):]
		if bytes.Equal(line, before) {
			if !starred {
				fmt.Fprint(w, "*\n")
			}
			starred = true
		} else {
			starred = false
			hex, text := "", ""
			for i := range PerLine {
				if i%8 == 0 {
					hex += " "
				}
				if i >= len(line) {
					hex += "   "
					continue
				}
				hex += fmt.Sprintf("%02x ", line[i])
				if line[i] < ' ' || line[i] > '~' {
					text += "."
				} else {
					text += string(rune(line[i]))
				}
			}
			fmt.Fprintf(w, "%s %s |%s|\n", where(), hex, text)
		}
		before = line
		at += uint64(len(line))
	}
	fmt.Fprintln(w, where())
}

// A dump has the same bytes as a plain one, wherever it begins and in whatever pieces it comes.
func TestHexdumpLooksLikeHexdump(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		data := bytes.Join(rapid.SliceOfN(rapid.SliceOfN(rapid.Byte(), PerLine, PerLine), 0, 6).Draw(t, "lines"), nil)
		data = append(append(data, make([]byte, rapid.IntRange(0, 70).Draw(t, "zeros"))...), rapid.SliceOfN(rapid.Byte(), 0, PerLine).Draw(t, "rest")...)
		at, offsets := rapid.Uint64Range(0, 1<<50).Draw(t, "at"), rapid.Bool().Draw(t, "offsets")
		var got, want bytes.Buffer
		h := New(&got, message.Addr(at))
		h.offsets = offsets
		for rest := data; len(rest) > 0; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "piece")
			_, _ = h.Write(rest[:n])
			rest = rest[n:]
		}
		if err := h.End(); err != nil {
			t.Fatal(err)
		}
		slowDump(&want, at, offsets, data)
		if got.String() != want.String() {
			t.Fatalf("got\n%swant\n%s", got.String(), want.String())
		}
	})
}

// calls counts what it is asked to write.
type calls struct{ n, bytes, most int }

func (c *calls) Write(p []byte) (int, error) {
	c.n, c.bytes, c.most = c.n+1, c.bytes+len(p), max(c.most, len(p))
	return len(p), nil
}

// Each Write to a file is a system call, so a dump makes few of them, while buffering little (REPL6).
func TestDumpsWriteLargePieces(t *testing.T) {
	data := make([]byte, 1<<20)
	for i := range data {
		data[i] = byte(i >> 4)
	}
	var c calls
	h := New(&c, message.HeapBase)
	if _, err := h.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := h.End(); err != nil {
		t.Fatal(err)
	}
	if c.n > 2+c.bytes/dumpBuffer || c.most > dumpBuffer+100 {
		t.Errorf("%d bytes in %d writes, the largest of %d", c.bytes, c.n, c.most)
	}
}

func TestDumpFitsTheTerminal(t *testing.T) {
	const wide = "0x500000000000  30 31 32 33 34 35 36 37  38 39 61 62 63 64 65 66  |0123456789abcdef|\n" +
		"0x500000000010  67                                                |g|\n0x500000000011\n"
	const narrow = "0x500000000000  30 31 32 33 34 35 36 37  |01234567|\n0x500000000008  38 39 61 62 63 64 65 66  |89abcdef|\n" +
		"0x500000000010  67                       |g|\n0x500000000011\n"
	for width, want := range map[int]string{0: wide, 84: wide, 83: narrow, 80: narrow, 51: narrow} {
		var b bytes.Buffer
		h := New(&b, 0x500000000000).Fit(width)
		_, _ = h.Write([]byte("01234"))
		_, _ = h.Write([]byte("56789abcdefg"))
		if err := h.End(); err != nil || b.String() != want {
			t.Errorf("%d columns: %v\n%s", width, err, &b)
		}
	}
}
