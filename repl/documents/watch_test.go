package documents_test

import (
	"encoding/json"
	"strings"
	"testing"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/shelltest"
	"dmalloc/repl/internal/stub"
)

// A script hears for a while what becomes of a document, as text or an event a line.
func TestWatchDocuments(t *testing.T) {
	f := stub.New()
	got := shelltest.Transcript(t, f, "table", "doc watch todo/a todo/a --for 10ms")
	want := `todo/a does not exist yet
todo/a has 3 entries
todo/a: removed from @0: an empty entry
todo/a: @0 is now {"text":"milk\u001b"}
todo/a: moved from @1 to @0: {"text":"tea"}
todo/a: added at @2: {"text":"milk\u001b"}
todo/a: the next link is now b
todo/a: the head link was removed
no owner of a watched document has responded for 2.1 s; the state shown may be stale
the owners of the watched documents are reachable again
todo/a was removed
`
	if !strings.Contains(got, want) {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	_, got, _ = shelltest.Run(t, f, repl.Options{Output: "json", Commands: []string{"doc watch todo/a --for 10ms"}})
	events := 0
	for _, line := range strings.Split(strings.TrimSpace(got), "\n") {
		var e struct {
			Cmd, Event, Name string
			OK               bool
		}
		if !strings.HasPrefix(line, "{") {
			continue
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil || e.Cmd != "doc" || !e.OK || e.Event == "" {
			t.Errorf("%s: %v", line, err)
		}
		events++
	}
	if events != 6 {
		t.Errorf("%d events in\n%s", events, got)
	}
	got = shelltest.Transcript(t, f, "table", "doc who todo/groceries\ndoc who todo/none")
	want = `      node  watchers  rev  newest
         1         3  812  yes
this shell         1       unknown
`
	if !strings.Contains(got, want) || !strings.Contains(got, "no one is watching todo/none") {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	for line, says := range map[string]string{
		"doc watch todo/a":           "requires --for in a script",
		"doc watch --for 5s":         "doc watch requires DOCUMENT",
		"doc watch todo/a --for":     "--for requires a value",
		"doc watch none/a --for 5s":  "there is no namespace none",
		"doc unwatch todo/a":         "is not watching",
		"doc unwatch":                "no documents were being watched",
		"doc watch todo/a --for 0s":  "expected a positive number",
		"doc watch todo/a --forever": message.InvalidArgument.String(),
	} {
		if got := shelltest.Transcript(t, f, "json", line) + shelltest.Transcript(t, f, "table", line); !strings.Contains(got, says) {
			t.Errorf("%s: %s\nwant: %s", line, got, says)
		}
	}
}
