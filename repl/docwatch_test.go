package repl

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// A script hears for a while what becomes of a document, as text or an event a line.
func TestWatchDocuments(t *testing.T) {
	f := stub.New()
	got := transcript(t, f, "table", "doc watch todo/a todo/a --for 10ms")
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
	_, got, _ = runOn(t, f, Options{Output: "json", Commands: []string{"doc watch todo/a --for 10ms"}})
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
	got = transcript(t, f, "table", "doc who todo/groceries\ndoc who todo/none")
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
		if got := transcript(t, f, "json", line) + transcript(t, f, "table", line); !strings.Contains(got, says) {
			t.Errorf("%s: %s\nwant: %s", line, got, says)
		}
	}
}

func TestTooManyWatchesAtThePrompt(t *testing.T) {
	f := stub.New()
	s := newShell(Options{Heap: f, Output: "table", Timeout: time.Minute}, newConsole(io.Discard, io.Discard, nil, nil))
	s.interrupts = &interrupts{}
	defer s.closeFeatures()
	watch := func(n int) error {
		_, err := runCommand(t, s, fmt.Sprintf("doc watch todo/d%d", n))
		return err
	}
	for n := range maxWatched {
		if err := watch(n); err != nil {
			t.Fatalf("watch %d: %v", n+1, err)
		}
	}
	if err := watch(maxWatched); message.CodeOf(err) != message.Busy {
		t.Errorf("one watch too many: %v", err)
	}
	if n := unwatch(t, s, "doc unwatch"); n != maxWatched {
		t.Errorf("there were %d watches", n)
	}
}

func runCommand(t *testing.T, s *Shell, line string) (result, error) {
	c, err := parseCall(line)
	if err != nil {
		return result{}, err
	}
	c.ctx, c.sh = t.Context(), s
	return c.run()
}

// unwatch runs a command that stops watches, and returns their number.
func unwatch(t *testing.T, s *Shell, line string) int {
	t.Helper()
	r, err := runCommand(t, s, line)
	if err != nil {
		t.Fatal(err)
	}
	return len(r.fields[len(r.fields)-1].value.([]string))
}
