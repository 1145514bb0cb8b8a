package repl

import (
	"os"
	"strings"
	"testing"
)

func TestTransferCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct {
		commands string
		status   int
		out, err string
	}{
		{"kv export t rows.csv", ExitOK, "exported 0 keys from t to rows.csv (10 bytes)\n", ""},
		{"kv export ints rows.csv", ExitFailed, "", "broke off"},
		{"kv export ints other.csv", ExitFailed, "", "broke off"},
		{"kv export t rows.xlsx", ExitFailed, "", "end the name with .csv or .jsonl"},
		{"kv export t rows.tsv", ExitFailed, "", "add `--format csv`"},
		{"doc export absent rows.gz", ExitFailed, "", "add `--format jsonl`"},
		{"kv export t rows.tsv --format csv", ExitOK, "exported 0 keys from t to rows.tsv (10 bytes)\n", ""},
		{"echo before; kv export t -; echo after", ExitOK, "key,value\n", "before\nexported 0 keys from t\nafter\n"},
		{"doc export t rows.jsonl", ExitFailed, "", "use `kv export`"},
		{"kv import t rows.csv", ExitFailed, "", `"1,234" is ambiguous; set the option --decimal to point for 1234, or comma for 1.234`},
		{"kv import t - --decimal comma", ExitOK, "imported 1 key into t\n", "note: decimal comma"},
	} {
		f := newFake()
		withTables(f)
		status, out, err := runOn(t, f, Options{Commands: []string{c.commands}})
		if status != c.status || out != c.out || !strings.Contains(err, c.err) {
			t.Errorf("%s: status %d, output %q, errors %q", c.commands, status, out, err)
		}
	}
	left, _ := os.ReadDir(".")
	if content, _ := os.ReadFile("rows.csv"); len(left) != 2 || string(content) != "key,value\n" {
		t.Errorf("failed exports left %v, and %q in rows.csv", left, content)
	}
}

func TestImportAsksAtATerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("rows.csv", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for answers, want := range map[string]string{"7,2": "decimal comma", "Point": "decimal point", "": "canceled"} {
		var said strings.Builder
		o, err := Options{Heap: newFake()}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s, rest := newShell(o, newConsole(&said, &said, nil, nil)), answers
		s.ask = func(string) (answer string, _ error) {
			answer, rest, _ = strings.Cut(rest, ",")
			return answer, nil
		}
		s.runLine(t.Context(), "kv import t rows.csv")
		if got := said.String(); !strings.Contains(got, "2) 1.234 (--decimal comma)") || !strings.Contains(got, want) {
			t.Errorf("answers %q: %s", answers, got)
		}
	}
}
