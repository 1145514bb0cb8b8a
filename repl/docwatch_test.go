package repl

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// WatchDocuments delivers one event of each kind, and then waits.
func (f *stub) WatchDocuments(ctx context.Context, seen []client.Seen, tell func(client.DocumentEvent) error) error {
	for _, s := range seen {
		if strings.HasPrefix(s.Name, "none/") {
			return message.Errorf(message.Missing, "there is no namespace none")
		}
	}
	for _, s := range seen {
		entry := client.DocumentEntry{ID: "x1", Sig: "s", Body: json.RawMessage(`{"text":"milk\u001b"}`)}
		for _, e := range []client.DocumentEvent{
			{Kind: client.DocumentGone, Rev: 3},
			{Kind: client.DocumentWhole, Rev: 4, Hash: "5", Fresh: true, Document: &client.Document{ID: "a", Entries: []client.DocumentEntry{{ID: "x2"}, {ID: "x1"}, {ID: "x3", Body: json.RawMessage(`{"text":"tea"}`)}}}},
			{Kind: client.DocumentChanged, Rev: 5, From: 4, Hash: "6", Changes: []client.DocumentChange{
				{Kind: client.DocumentRemove, Entry: client.DocumentEntry{ID: "x2"}}, {Kind: client.DocumentModify, Entry: entry}, {Kind: client.DocumentMove, Entry: client.DocumentEntry{ID: "x3"}},
				{Kind: client.DocumentInsert, Index: 2, Entry: client.DocumentEntry{ID: "x4", Body: entry.Body}}, {Kind: client.DocumentSetNext, Link: "b"}, {Kind: client.DocumentSetHead}}},
			{Kind: client.DocumentState, SinceMS: 2100}, {Kind: client.DocumentState, Fresh: true}, {Kind: client.DocumentGone, Rev: 9}} {
			if e.Name = s.Name; e.Kind == client.DocumentState {
				e.Name = ""
			}
			if err := tell(e); err != nil {
				return err
			}
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

func (f *stub) WhoWatches(_ context.Context, name string) ([]client.DocumentWatchers, error) {
	if !strings.HasSuffix(name, "groceries") {
		return nil, nil
	}
	one := message.NodeID(1)
	return []client.DocumentWatchers{{Node: &one, Watchers: 3, Rev: 812, Fresh: true}, {Watchers: 1}}, nil
}

// A script hears for a while what becomes of a document, as text or an event a line.
func TestWatchDocuments(t *testing.T) {
	f := newStub()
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
	f := newStub()
	s := newShell(Options{Heap: f, Output: "table", Timeout: time.Minute}, newConsole(io.Discard, io.Discard, nil, nil))
	s.interrupts = &interrupts{}
	defer s.unfollow()
	watch := func(n int) error {
		cmd, err := parse(fmt.Sprintf("doc watch todo/d%d", n))
		if err == nil {
			_, err = (&call{command: cmd, ctx: t.Context(), sh: s}).run()
		}
		return err
	}
	for n := range maxWatched {
		if err := watch(n); err != nil {
			t.Fatalf("watch %d: %v", n+1, err)
		}
	}
	if err := watch(maxWatched); message.CodeOf(err) != message.Busy || len(s.watches) != maxWatched {
		t.Errorf("one watch too many: %v, with %d watches", err, len(s.watches))
	}
}
