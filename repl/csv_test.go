package repl

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/repl/internal/format"
)

func TestCSVOfLargeData(t *testing.T) {
	for data, want := range map[string]string{`"+A1+B1+A"`: `"'+A1+B1+A"`, `"A+B+"`: `"A+B+"`, `""`: `""`} {
		sp := &format.Spool{}
		_, _ = io.WriteString(sp, data)
		var b strings.Builder
		if err := writeCSV(&b, Result{Fields: []Field{{"size", 6}, {"data", sp}}}); err != nil || b.String() != "size,data\n6,"+want+"\n" {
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
		if err := writeCSV(&b, Result{Columns: []string{"a", "b"}, Rows: [][]string{{text, string(format.JSON([]string{text}))}}}); err != nil {
			t.Fatal(err)
		}
		if strings.ContainsFunc(b.String(), csvtext.IsControl) {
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
