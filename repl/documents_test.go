package repl

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"dmalloc/client"
	"dmalloc/message"
)

// A user is told whose work a change came upon.
func TestDocumentsMet(t *testing.T) {
	f := newFake()
	edit := func(changes ...client.DocumentChange) {
		if _, err := f.EditDocument(t.Context(), "todo/a", &client.DocumentEdit{Rev: f.rev, Changes: changes}, client.AnyVersion); err != nil {
			t.Error(err)
		}
	}
	other := client.DocumentEntry{ID: "tea", Body: json.RawMessage(`{"text":"green tea"}`)}
	begin := "ns add todo\ndoc w todo/a {\"entries\":[{\"_id\":\"tea\",\"text\":\"tea\"},{\"_id\":\"milk\"}]}\n"
	for _, x := range []struct {
		meanwhile client.DocumentChange
		line      string
		says      string
	}{
		{client.DocumentChange{Kind: client.DocumentModify, Entry: other}, `doc set todo/a tea {"text":"black tea"}`, `another client had changed entry "tea" to {"text":"green tea"}; your change replaced it`},
		{client.DocumentChange{Kind: client.DocumentModify, Entry: other}, `doc rm todo/a tea`, `to {"text":"green tea"}; your change removed it`},
		{client.DocumentChange{Kind: client.DocumentRemove, Entry: other}, `doc set todo/a tea {"text":"black tea"}`, `error: entry "tea" was removed from todo/a by another client; nothing was changed`},
		{client.DocumentChange{Kind: client.DocumentSetNext, Link: "b"}, `doc link todo/a next c`, `another client had changed the link to "b"; your change replaced it`},
	} {
		transcript(t, f, "table", begin)
		f.meanwhile = func() { edit(x.meanwhile) }
		if got := transcript(t, f, "table", x.line); !strings.Contains(got, x.says) {
			t.Errorf("%s\nwant: %s", got, x.says)
		}
		transcript(t, f, "table", "doc rm todo/a")
	}
}

// A document goes into a file and comes back, also after an editor has saved the file in its own way, and from under another name.
func TestDocumentFiles(t *testing.T) {
	f := newFake()
	file := filepath.Join(t.TempDir(), "a.json")
	transcript(t, f, "table", `ns add todo
doc w todo/a {"_next":"b","entries":[{"_id":"tea","text":"\"entries\":[ ü 😀","n":12345678901234567890},{"_id":"milk"}]}
doc r todo/a `+file)
	b, err := os.ReadFile(file)
	if err != nil || strings.Count(string(b), "\n") != 4 {
		t.Fatalf("%s %v", b, err)
	}
	wide := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(string(b))) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	was, _, err := f.Document(t.Context(), "todo/a")
	if err != nil {
		t.Fatal(err)
	}
	for name, saved := range map[string][]byte{"as it was": b, "from Windows": []byte("\ufeff" + strings.ReplaceAll(string(b), "\n", " \r\n")), "in UTF-16": wide} {
		if err := os.WriteFile(file, saved, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, to := range []string{"a", "copy"} {
			said := transcript(t, f, "table", "doc load todo/"+to+" "+file)
			d, _, err := f.Document(t.Context(), "todo/"+to)
			if err != nil || d.Next != "b" || !slices.EqualFunc(d.Entries, was.Entries, func(a, b client.DocumentEntry) bool {
				return a.ID == b.ID && a.Sig == b.Sig && string(a.Body) == string(b.Body)
			}) {
				t.Errorf("%s, to %s: %+v %v\n%s", name, to, d, err, said)
			}
		}
	}
	if err := os.WriteFile(file, []byte(`{"entries":[{"text":"a"},{"text":"b",}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if said := transcript(t, f, "table", "doc load todo/a "+file); !strings.Contains(said, "a.json: ") || !strings.Contains(said, "line 1") {
		t.Error(said)
	}
}

func TestDocumentCompletion(t *testing.T) {
	f := newFake()
	transcript(t, f, "table", `ns add todo
ns add news
doc w todo/groceries {"entries":[{"_id":"tea"},{"_id":"milk"}]}
doc w todo/hardware {}
doc w news/today {}`)
	c := &completer{live: newLive(t.Context(), f)}
	for line, want := range map[string]string{
		"doc r ": "todo/|news/", "doc r t": "odo/", "doc r todo/": "groceries |hardware ", "doc r todo/h": "ardware ", "doc r news/x": "",
		"doc set todo/groceries ": "tea |milk ", "doc rm todo/groceries t": "ea ", "doc link todo/groceries ": "next |head ", "doc link todo/groceries next todo/h": "ardware ",
		"ns rm ": "todo |news ", "doc ls n": "ews ", "doc set todo/nosuch ": "",
	} {
		got, _ := c.Do([]rune(line), len([]rune(line)))
		words := make([]string, len(got))
		for i, w := range got {
			words[i] = string(w)
		}
		if strings.Join(words, "|") != want {
			t.Errorf("%q: %q, want %q", line, strings.Join(words, "|"), want)
		}
	}
}

// A change of which nobody knows whether it happened is done once by `again`.
func TestDocumentAgain(t *testing.T) {
	f := newFake()
	f.lost = message.Errorf(message.Unavailable, "company 1 has no majority; whether it happened cannot be known yet")
	said := transcript(t, f, "table", `ns add todo
doc add todo/a {"text":"milk"}
again
again
doc r todo/a`)
	if !strings.Contains(said, "cannot be known yet; run `again` to retry the change") || strings.Count(said, "todo/a: 1 entry") != 2 || !strings.Contains(said, "error: ") {
		t.Error(said)
	}
}

// `doc edit` merges what an editor has changed into what others have made of the document meanwhile.
func TestDocumentEditor(t *testing.T) {
	f, dir := newFake(), t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Setenv("VISUAL", "")
	begin := "ns add todo\ndoc w todo/a {\"entries\":[{\"_id\":\"tea\",\"text\":\"tea\"},{\"_id\":\"milk\",\"text\":\"milk\"},{\"_id\":\"eggs\",\"text\":\"eggs\"}]}\n"
	texts := func() string {
		d, _, err := f.Document(t.Context(), "todo/a")
		if err != nil {
			return err.Error()
		}
		all := ""
		for _, e := range d.Entries {
			all += string(e.Body)
		}
		return all
	}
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
		transcript(t, f, "table", begin)
		t.Setenv("EDITOR", x.does)
		f.meanwhile = func() { transcript(t, f, "table", `doc add todo/a {"text":"salt"}`) }
		said := transcript(t, f, "table", "doc edit todo/a")
		f.meanwhile = nil
		if got := texts(); got != x.want || !strings.Contains(said, x.says) {
			t.Errorf("%s: %s\n%s", x.does, got, said)
		}
		transcript(t, f, "table", "doc rm todo/a")
	}
	t.Setenv("EDITOR", "sed -i s/\\[$/[{\"text\":\"new\"}/") // of a document that is not there
	if said := transcript(t, f, "table", "doc edit todo/a"); texts() != `{"text":"new"}` {
		t.Error(texts(), said)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 2 { // those that could not be read
		t.Errorf("%v %v", left, err)
	}
}
