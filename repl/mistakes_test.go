package repl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/repl/internal/stub"
)

func TestWrittenQuotesAreNoted(t *testing.T) {
	for line, noted := range map[string]bool{`w _ 5 "hello"`: true, `w _ 7 'hello' `: true, `w _ 5 “hello”`: true, `w _ 5 "hello"; r _ 5`: true, `reg w 1 "hello"`: true,
		`w _ 5 hello`: false, `w _ 5 "a" or "b"`: false, `w _ 4 'tis`: false, `w _ 1  "a"`: false, `w _ 7 {"a":1}`: false, `reg w 1 say "a"`: false} {
		status, _, said := runOn(t, stub.New(), Options{In: strings.NewReader("m 100\n" + line)})
		if status != ExitOK || strings.Contains(said, quotesNote) != noted {
			t.Errorf("%s: status %d, said %q", line, status, said)
		}
	}
	if _, out, _ := runOn(t, stub.New(), Options{Commands: []string{`m 9; w _ 5 "hello"; r _ 5`}}); !strings.HasSuffix(out, "\n\"hell\n") {
		t.Errorf("printed %q", out)
	}
}

func TestInvisibleCharacterSplitsNoWord(t *testing.T) {
	t.Chdir(t.TempDir())
	for char, name := range map[string]string{"\u200b": "U+200B", "\u2060": "U+2060", "\ufeff": "U+FEFF", "\u200b\u2060": "U+200B"} {
		run := func(line string) (status int, out, said string) {
			f := stub.New()
			stub.WithTables(f)
			return runOn(t, f, Options{Commands: []string{"m 100; alias blk = m", strings.ReplaceAll(line, "^", char)}})
		}
		for _, line := range []string{"kv get t foo^bar", "kv put t foo^1", "k^v tables", "blk^1", "w _ 1^0 abcdefghij", "r _ a^#b", `kv get t "k"^bar`, "kill 1 --for^5s", "kill 1 --for=5s^x"} {
			status, _, said := run(line)
			if files, _ := filepath.Glob("*"); status != ExitFailed || !strings.Contains(said, name) || len(files) > 0 {
				t.Errorf("%s with %s: status %d, made %q, said %q", line, name, status, files, said)
			}
		}
		for _, line := range []string{"^m^ ^100^; t^", "reg w 7^ hello; reg r 7", "w _ 2^ ab; r _ 2", "m 1^ # note"} {
			_, want, _ := run(strings.ReplaceAll(line, "^", ""))
			if status, out, said := run(line); status != ExitOK || out != want {
				t.Errorf("%s with %s: printed %q, want %q; said %q", line, name, out, want, said)
			}
		}
		for _, line := range []string{`kv get t "foo^bar"`, `kv put t k {"a":"b^c"}`, "reg w 7 a^b"} {
			if status, _, said := run(line); status != ExitOK {
				t.Errorf("%s with %s: %s", line, name, said)
			}
		}
	}
}

func TestAsksBeforeReplacingSnapshotFile(t *testing.T) {
	slow.Skip(t)
	t.Chdir(memdir.New(t))
	// run reports whether the line asked a question, and whether the backup is intact. A script has no answer.
	run := func(line, answer string) (asked, intact bool) {
		f := stub.New()
		stub.WithTables(f)
		s, said := openShell(t, f)
		f.EntryIDs = map[string][]string{"todo/a": {"x"}}
		s.runLine(t.Context(), "m 1m; snap save last backup; r _ other.snap")
		before, err := os.ReadFile("backup")
		if err != nil || s.failed {
			t.Fatal(err, said)
		}
		if answer != "" {
			s.Ask = func(string) (string, error) { asked = true; return answer, nil }
		}
		s.runLine(t.Context(), line)
		after, _ := os.ReadFile("backup")
		return asked, string(after) == string(before)
	}
	for _, line := range []string{"kv get t k backup", "r _ backup", "d _ backup", "reg r 1 backup", `doc r todo/a "backup"`, "snap r last _ backup", "keys backup"} {
		for _, answer := range []string{"no", "yes", ""} {
			if asked, intact := run(line, answer); asked != (answer != "") || intact != (answer == "no") {
				t.Errorf("%s, answer %q: asked %v, backup intact %v", line, answer, asked, intact)
			}
		}
	}
	for _, line := range []string{"r _ other.snap", "r _ new", "w _ backup", "snap load backup", "snap save last backup", "reg load 1 backup", "kv put t k backup", "set yes on; r _ backup"} {
		if asked, _ := run(line, "no"); asked {
			t.Errorf("%s asked", line)
		}
	}
}
