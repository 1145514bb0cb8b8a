package integration_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// shellEdits wraps a heap, and lets a test act around each edit of a document.
type shellEdits struct {
	*client.Heap
	before func() // what another client does between the shell's read and its edit
	lost   error  // replaces the reply to the next edit
}

func (h *shellEdits) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error) {
	if h.before != nil {
		h.before()
	}
	edited, err := h.Heap.EditDocument(ctx, name, e, when)
	err, h.lost = cmp.Or(err, h.lost), nil
	return edited, err
}

func (l *shellLauncher) document(name string) *client.Document {
	l.T.Helper()
	d, _, err := l.conn.Document(l.T.Context(), name)
	if err != nil {
		l.T.Fatal(err)
	}
	return d
}

// A user is told when a change meets that of another client.
func TestShellDocumentsMet(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		const green = `doc set todo/a tea {"text":"green tea"}`
		for _, c := range []struct{ meanwhile, line, says string }{
			{green, `doc set todo/a tea {"text":"black tea"}`, `another client had changed entry "tea" to {"text":"green tea"}; your change replaced it`},
			{green, `doc rm todo/a tea`, `to {"text":"green tea"}; your change removed it`},
			{"doc rm todo/a tea", `doc set todo/a tea {"text":"black tea"}`, `error: entry "tea" was removed from todo/a by another client; nothing was changed`},
			{"doc link todo/a next b", `doc link todo/a next c`, `another client had changed the link to "b"; your change replaced it`},
		} {
			l.do(`ns add todo; doc w todo/a {"entries":[{"_id":"tea","text":"tea"},{"_id":"milk"}]}`)
			h := &shellEdits{Heap: l.conn.Heap, before: func() { l.do(c.meanwhile) }}
			if _, out, said := l.run(repl.Options{Heap: h}, c.line); !strings.Contains(out+said, c.says) {
				t.Errorf("%s%s\nwant: %s", out, said, c.says)
			}
			l.do("doc rm todo/a")
		}
	})
}

// A document goes into a file and comes back, in each encoding that an editor may save, and under another name.
func TestShellDocumentFiles(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		file := filepath.Join(t.TempDir(), "a.json")
		l.do("ns add todo", `doc w todo/a {"_next":"b","entries":[{"_id":"tea","text":"\"entries\":[ ü 😀","n":12345678901234567890},{"_id":"milk"}]}`, "doc r todo/a "+file)
		saved := string(testcluster.Must[[]byte](t)(os.ReadFile(file)))
		if strings.Count(saved, "\n") != 4 {
			t.Fatal(saved)
		}
		wide := []byte("\xff\xfe")
		for _, u := range utf16.Encode([]rune(saved)) {
			wide = append(wide, byte(u), byte(u>>8))
		}
		was := l.document("todo/a")
		for name, text := range map[string]string{"as it was": saved, "from Windows": "\ufeff" + strings.ReplaceAll(saved, "\n", " \r\n"), "in UTF-16": string(wide)} {
			shellWriteFile(t, file, text)
			for _, to := range []string{"todo/a", "todo/copy"} {
				l.do("doc load " + to + " " + file)
				if d := l.document(to); d.Next != "b" || !slices.EqualFunc(d.Entries, was.Entries, func(a, b client.DocumentEntry) bool {
					return a.ID == b.ID && a.Sig == b.Sig && string(a.Body) == string(b.Body)
				}) {
					t.Errorf("%s, to %s: %+v", name, to, d)
				}
			}
		}
	})
}

func TestShellJSONErrorsNameTheFile(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		l.do("ns add todo; kv table t text any")
		shellWriteFile(t, "good.json", `{"entries":[]}`)
		for text, place := range map[string]string{"{\r\n  \"entries\": [x]\r\n}": "(line 2, column 15)", `{"entries":[{"text":"a"},{"text":"b",}]}`: "line 1"} {
			shellWriteFile(t, "bad one.json", text)
			for _, line := range []string{`doc load todo/a "bad one.json"`, `doc tool hash "bad one.json"`, `doc tool diff good.json "bad one.json"`,
				`doc tool replay good.json "bad one.json"`, `kv put t k "bad one.json"`} {
				if _, _, said := l.run(repl.Options{}, line); !strings.Contains(said, "bad one.json: invalid JSON") || !strings.Contains(said, place) {
					t.Errorf("%s: %s", line, said)
				}
			}
		}
	})
}

// `again` applies an edit with an unknown outcome once.
func TestShellDocumentAgain(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		h := &shellEdits{Heap: l.conn.Heap, lost: message.Errorf(message.Unavailable, "company 1 has no majority; whether it happened cannot be known yet")}
		_, out, said := l.run(repl.Options{Heap: h}, "ns add todo", `doc add todo/a {"text":"milk"}`, "again", "again", "doc r todo/a")
		if !strings.Contains(said, "cannot be known yet; run `again` to retry the change") || strings.Count(out+said, "todo/a: 1 entry") != 2 || strings.Count(said, "error: ") != 2 {
			t.Error(out, said)
		}
	})
}

// `doc edit` merges the editor's changes with those that others have made meanwhile.
func TestShellDocumentEditor(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("VISUAL", "")
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		t.Setenv("TMPDIR", dir)
		texts := func() (all string) {
			for _, e := range l.document("todo/a").Entries {
				all += string(e.Body)
			}
			return all
		}
		h := &shellEdits{Heap: l.conn.Heap, before: func() { l.do(`doc add todo/a {"text":"salt"}`) }}
		for _, x := range []struct{ does, says, want string }{
			{`sed -i s/"milk"}/"oat"}/`, "4 entries", `{"text":"tea"}{"text":"oat"}{"text":"eggs"}{"text":"salt"}`},
			{"sed -i /eggs/d;s/milk\"},/milk\"}/", "3 entries", `{"text":"tea"}{"text":"milk"}{"text":"salt"}`},
			{"sed -i s/^.*tea.*$/{\"text\":\"rice\"},/", "4 entries", `{"text":"rice"}{"text":"milk"}{"text":"eggs"}{"text":"salt"}`},
			{"true", "3 entries", `{"text":"tea"}{"text":"milk"}{"text":"eggs"}`},
			{"false", "nothing was changed", `{"text":"tea"}{"text":"milk"}{"text":"eggs"}`},
			{"sed -i s/{/(/", "your edits are saved in " + dir, `{"text":"tea"}{"text":"milk"}{"text":"eggs"}`},
			{"sed -i s/\"a\"/\"b\"/", "cannot change the document's _id or _type", `{"text":"tea"}{"text":"milk"}{"text":"eggs"}`},
			{"nosuch-editor", "set EDITOR to another program", `{"text":"tea"}{"text":"milk"}{"text":"eggs"}`},
			{"", "requires a terminal", `{"text":"tea"}{"text":"milk"}{"text":"eggs"}`},
		} {
			l.do(`ns add todo; doc w todo/a {"entries":[{"_id":"tea","text":"tea"},{"_id":"milk","text":"milk"},{"_id":"eggs","text":"eggs"}]}`)
			t.Setenv("EDITOR", x.does)
			if _, out, said := l.run(repl.Options{Heap: h}, "doc edit todo/a"); texts() != x.want || !strings.Contains(out+said, x.says) {
				t.Errorf("%s: %s\n%s%s", x.does, texts(), out, said)
			}
			l.do("doc rm todo/a")
		}
		t.Setenv("EDITOR", "sed -i s/\\[$/[{\"text\":\"new\"}/") // of a document that does not exist
		if l.do("doc edit todo/a"); texts() != `{"text":"new"}` {
			t.Error(texts())
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) != 2 { // the two that could not be read
			t.Errorf("%v %v", left, err)
		}
	})
}

func TestShellEntryArguments(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("ns add todo")
		const reset = `doc w todo/a [{"_id":"2fkq7mwzb3xa"},{"_id":"7345abcdefgh"},{"_id":"milkshake"},{"_id":"0"},{"_id":"@1"},{"_id":"95"}]`
		for _, c := range []struct{ entry, id, says string }{
			{"2", "", "write @2"},
			{`"2"`, "", "write @2"},
			{"7", "", "write @7"},
			{"9", "", "write @9"},
			{`""`, "", "id is empty"},
			{"@1", "", "in todo/a: it is the id of one entry and the position of another"},
			{"@6", "", "entry @6 does not exist"},
			{"@2", "milkshake", ""},
			{"2fkq", "2fkq7mwzb3xa", ""},
			{"7345", "7345abcdefgh", ""},
			{"95", "95", ""},
			{`"@1"`, "@1", ""},
			{"0", "0", "0 was interpreted as the id"},
			{"milk", "milkshake", `a prefix of the id "milkshake"`},
		} {
			for _, command := range []string{"doc rm todo/a %s", `doc set todo/a %s {"done":true}`, "doc mv todo/a %s 4"} {
				entries := func(entry string) (after, said string) {
					_, _, said = l.run(repl.Options{}, reset, fmt.Sprintf(command, entry))
					for _, e := range l.document("todo/a").Entries {
						after += e.ID + string(e.Body) + " "
					}
					return after, said
				}
				got, said := entries(c.entry)
				want, _ := entries(`"` + c.id + `"`) // the empty id changes nothing
				if got != want || !strings.Contains(said, c.says) || c.says == "" && said != "" {
					t.Errorf("%s with %s: said %q, want %q; the document is %s, want %s", command, c.entry, said, c.says, got, want)
				}
			}
		}
	})
}

// shellBrokenExport fails after the export of the table "broken" has written its rows.
type shellBrokenExport struct{ *client.Heap }

func (h shellBrokenExport) ExportTable(ctx context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error) {
	exported, err := h.Heap.ExportTable(ctx, name, w, o)
	if name == "broken" {
		err = message.Errorf(message.Unavailable, "the export broke off")
	}
	return exported, err
}

func TestShellTransferCommands(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int", "kv table broken text int", "kv put broken a 1", `kv table prices text {"price":"float"}`)
		const prices = "key;price\na;1,234\n"
		shellWriteFile(t, "prices.csv", prices)
		for _, c := range []struct {
			commands  string
			status    int
			out, says string
		}{
			{"kv export t rows.csv", repl.ExitOK, "exported 0 keys from t to rows.csv (10 bytes)\n", ""},
			{"kv export broken rows.csv", repl.ExitFailed, "", "broke off"},
			{"kv export broken other.csv", repl.ExitFailed, "", "broke off"},
			{"kv export t rows.xlsx", repl.ExitFailed, "", "end the name with .csv or .jsonl"},
			{"kv export t rows.tsv", repl.ExitFailed, "", "add `--format csv`"},
			{"doc export absent rows.gz", repl.ExitFailed, "", "add `--format jsonl`"},
			{"kv export t rows.tsv --format csv", repl.ExitOK, "exported 0 keys from t to rows.tsv (10 bytes)\n", ""},
			{"echo before; kv export t - --format csv; echo after", repl.ExitOK, "key,value\n", "before\nexported 0 keys from t\nafter\n"},
			{"doc export t rows.jsonl", repl.ExitFailed, "", "use `kv export`"},
			{"kv import prices prices.csv", repl.ExitFailed, "", `set the option --decimal to point for 1234, or comma for 1.234`},
			{"kv import prices - --decimal comma; kv get prices a", repl.ExitOK, "imported 1 key into prices\n{\"price\":1.234}\n", ""},
			{`kv import prices prices.csv --delimiter semicolon --quote none --header 1 --comment "#" --null NA,- --expires none --decimal point`, repl.ExitOK,
				"imported 1 key into prices\n", "replaced 1 existing key\nread as CSV, delimiter semicolon, quote none, header 1, decimal point, key key; 0 lines skipped, 1 cell converted\nnote: "},
		} {
			status, out, said := l.run(repl.Options{Heap: shellBrokenExport{l.conn.Heap}, In: strings.NewReader(prices)}, c.commands)
			if status != c.status || out != c.out || !strings.Contains(said, c.says) {
				t.Errorf("%s: status %d, printed %q, said %q", c.commands, status, out, said)
			}
		}
		left, _ := os.ReadDir(".")
		if content, _ := os.ReadFile("rows.csv"); len(left) != 3 || string(content) != "key,value\n" {
			t.Errorf("failed exports left %v, and %q in rows.csv", left, content)
		}
	})
}
