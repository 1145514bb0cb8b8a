package repl

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"io"
	"runtime"
	"strings"
	"testing"

	"dmalloc/internal/core/tablefile"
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
		if got := csvCell(text); got != want {
			t.Errorf("%q: %q, not %q", text, got, want)
		}
	}
}

func TestCSVOfLargeData(t *testing.T) {
	for data, want := range map[string]string{`"+A1+B1+A"`: `"'+A1+B1+A"`, `"A+B+"`: `"A+B+"`, `""`: `""`} {
		sp := &spool{}
		_, _ = io.WriteString(sp, data)
		var b strings.Builder
		if err := writeCSV(&b, result{fields: []field{{"size", 6}, {"data", sp}}}); err != nil || b.String() != "size,data\n6,"+want+"\n" {
			t.Errorf("%s: %q, %v", data, &b, err)
		}
	}
}

// Any text is one cell for a CSV reader, and harmless. A cell that holds JSON keeps its value.
func FuzzCSV(f *testing.F) {
	for _, s := range []string{"=1", "-1", "a,\"\r\n", "\x1b[2J", "{\"a\":\"\u009b\"}", "\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var b bytes.Buffer
		if err := writeCSV(&b, result{columns: []string{"a", "b"}, rows: [][]string{{text, string(encode([]string{text}))}}}); err != nil {
			t.Fatal(err)
		}
		if strings.ContainsFunc(b.String(), tablefile.IsControl) {
			t.Fatalf("%q: %q", text, &b)
		}
		rows, err := csv.NewReader(&b).ReadAll()
		if err != nil || len(rows) != 2 || strings.IndexAny(rows[1][0], "=+@\t") == 0 {
			t.Fatalf("%q: %q, %v", text, rows, err)
		}
		var back []string
		if err := json.Unmarshal([]byte(rows[1][1]), &back); err != nil || back[0] != string([]rune(text)) {
			t.Fatalf("%q: %q, %v", text, back, err)
		}
	})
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
		if err := writeTable(io.Discard, []string{"a", "b"}, rows, nil, width, func(_, cell string) string { return cell }); err != nil {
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
