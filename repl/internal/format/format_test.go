package format

import (
	"bytes"
	"io"
	"runtime"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
	"pgregory.net/rapid"
)

func TestCSVCells(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "plain": "plain", "a=b": "a=b", "it's": "it's", "'quoted'": "'quoted'", "-": "-", "0x500000001000": "0x500000001000",
		"-7": "-7", "-0.25": "-0.25", "-1e-7": "-1e-7", "👩\u200d💻 a\u00a0b": "👩\u200d💻 a\u00a0b",
		"=1+1": "'=1+1", "+49 30 1234": "'+49 30 1234", "-2+3": "'-2+3", "-7\n": "\"'-7\n\"", "@SUM(1)": "'@SUM(1)", "＝1": "'＝1",
		"  =1": "'  =1", "\n=1": "\"'\n=1\"", "\tx": "'\tx", "'=1": "''=1", "'-7": "''-7",
		"a; b": "a; b", "a;=1": `"a;=1"`, `a,"b"`: `"a,""b"""`, " a": `" a"`,
		"\x1b]0;t\a": `\u001b]0;t\u0007`, "\r=1": `\u000d=1`, "\u009b2J\u202e\x7f\xff": `\u009b2J\u202e\u007f\xff`,
	} {
		if got := CSVCell(text); got != want {
			t.Errorf("%q: %q, not %q", text, got, want)
		}
	}
}

// One huge cell must not make every row as wide.
func TestTableWithAHugeCell(t *testing.T) {
	cost := func(n, width int) uint64 {
		rows := [][]string{{strings.Repeat("x", 100*n), "y"}}
		for range n {
			rows = append(rows, []string{"x", "y"})
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := WriteTable(io.Discard, []string{"a", "b"}, rows, nil, width, func(_, cell string) string { return cell }); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	for _, width := range []int{0, 80} {
		if small, large := cost(100, width), cost(1000, width); large > 25*small {
			t.Errorf("width %d: %d bytes allocated, and %d at ten times the size", width, small, large)
		}
	}
}

// REPL4: what passed escape holds nothing that a terminal acts on.
func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		"plain é 日本": "plain é 日本", "a\x1b[31mb": `a\x1b[31mb`, "a\nb\tc\r": `a\nb\tc\r`, "\xff\xfe": `\xff\xfe`,
		"\u202e": `\xe2\x80\xae`, "\u009b": `\xc2\x9b`, "\x00\x7f": `\x00\x7f`, "\ufffd": "\ufffd"} {
		if got := Escape(in, false); got != want {
			t.Errorf("escape(%q) = %q", in, got)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		s := string(rapid.SliceOf(rapid.Byte()).Draw(t, "s"))
		lines := rapid.Bool().Draw(t, "lines")
		got := Escape(s, lines)
		if !utf8.ValidString(got) || !Printable(got, lines) || strings.ContainsAny(got, "\x1b\x07\x00\r") {
			t.Fatalf("escape(%q) = %q", s, got)
		}
		if Escape(got, lines) != got {
			t.Fatalf("escape(%q) changes again", got)
		}
	})
}

// No line of a table is wider than the terminal, unless there are more columns than fit.
func TestTableFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width := rapid.IntRange(60, 120).Draw(t, "width")
		cell := rapid.StringMatching(`[a-z, ]{0,150}|日{0,60}`)
		rows := rapid.SliceOfN(rapid.SliceOfN(cell, 3, 3), 1, 4).Draw(t, "rows")
		var b bytes.Buffer
		if err := WriteTable(&b, []string{"a", "b", "c"}, rows, nil, width, func(_, s string) string { return s }); err != nil {
			t.Fatal(err)
		}
		letters := func(s string) int { return len(strings.Join(strings.Fields(s), "")) }
		in := letters("a b c")
		for _, r := range rows {
			in += letters(strings.Join(r, " "))
		}
		if out := letters(b.String()); out != in {
			t.Fatalf("%d letters became %d:\n%s", in, out, b.String())
		}
		for line := range strings.Lines(b.String()) {
			if w := runewidth.StringWidth(strings.TrimSuffix(line, "\n")); w > width {
				t.Fatalf("%d columns, %d are there: %q", w, width, line)
			}
		}
	})
}

// Columns that do not fit go on below their row; addresses are never broken.
func TestTableGoesOnBelow(t *testing.T) {
	var b bytes.Buffer
	rows := [][]string{{"0", "127.0.0.1:7000", "127.0.0.1:8000", "7", "0,1,2"}, {"1", "127.0.0.1:7001", "[2001:db8::1]:8001", "", ""}}
	if err := WriteTable(&b, []string{"node", "address", "http", "leads", "owns"}, rows, []bool{true, false, false, true}, 45, func(_, s string) string { return s }); err != nil {
		t.Fatal(err)
	}
	want := `node  address         http
    leads  owns
   0  127.0.0.1:7000  127.0.0.1:8000
        7  0,1,2
   1  127.0.0.1:7001  [2001:db8::1]:8001
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}

func TestDistance(t *testing.T) {
	word := rapid.StringMatching(`[a-d]{0,6}`)
	rapid.Check(t, func(t *rapid.T) {
		a, b := word.Draw(t, "a"), word.Draw(t, "b")
		d := Distance(a, b)
		if d != Distance(b, a) || (d == 0) != (a == b) || d > max(len(a), len(b)) {
			t.Fatalf("Distance(%q, %q) = %d", a, b, d)
		}
	})
}
