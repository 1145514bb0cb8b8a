package repl

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// panicking is a heap with bugs in some of its methods.
type panicking struct{ *stub.Cluster }

func (panicking) Nodes(context.Context) ([]client.Node, error) { panic("planted") }

func (panicking) ReadAt(context.Context, []byte, message.Addr) error { panic("planted") }

func (panicking) Jobs(context.Context) ([]message.Job, error) { panic("planted") }

func (panicking) WatchDocuments(context.Context, []client.Seen, func(client.DocumentEvent) error) error {
	panic("planted")
}

func panickingShell(f *stub.Cluster, output string) (s *Shell, printed *bytes.Buffer) {
	printed = new(bytes.Buffer)
	return newShell(Options{Heap: panicking{f}, Begin: beginOn(f), Output: output, Timeout: time.Minute, now: steppingClock()}, newConsole(printed, printed, nil, nil)), printed
}

// REPL7, also where the panic happens in a goroutine of the command.
func TestPanicIsAnErrorOfItsCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, line := range []string{"nodes", "mine", "watch --times 1 nodes", "r _ copy", "d _ dump", "doc watch todo/a"} {
		s, printed := panickingShell(stub.New(), "json")
		s.interrupts, s.paging = &interrupts{}, false
		s.runLine(t.Context(), "m 9MiB; alias mine = nodes")
		printed.Reset()
		s.runLine(t.Context(), line)
		checkJSON(t, line, printed.Bytes())
		if got := printed.String(); !s.failed || !strings.Contains(got, `"code":"internal"`) || !strings.Contains(got, "planted (at repl/panic_test.go:") {
			t.Errorf("%s: %s", line, got)
		}
	}
	s, printed := panickingShell(stub.New(), "table")
	if s.runLine(t.Context(), "nodes; echo alive"); !strings.HasSuffix(printed.String(), "\nalive\n") {
		t.Errorf("the next command did not run: %s", printed)
	}
	if said, ok := s.RunCaptured(t.Context(), "nodes"); ok || !strings.Contains(said, "internal error: planted") {
		t.Errorf("a command of top said %q", said)
	}
}

// The commands after a panic stay in the transaction, and not even a confirmation commits it.
func TestPanicInTransaction(t *testing.T) {
	f := stub.New()
	s, printed := panickingShell(f, "table")
	s.Ask = func(string) (string, error) { return "yes", nil }
	for _, line := range []string{"m 8", "begin", "w _ 1 a", "nodes", "w _+1 1 b", "commit"} {
		s.runLine(t.Context(), line)
	}
	if got := strings.Join(f.Calls, " "); got != "write|a write|b" || !bytes.Equal(f.Allocs[0x500000001000], make([]byte, 8)) || s.Tx != nil || !strings.Contains(printed.String(), "failed; nothing was changed") {
		t.Errorf("the transaction got %q after\n%s", got, printed)
	}
}

func TestPanicInCompletion(t *testing.T) {
	var screen bytes.Buffer
	o := &tabHandler{completer: completer{cache: newNameCache(t.Context(), panicking{stub.New()})}, view: newView(&screen)}
	if got, _ := o.Do([]rune("job "), 4); len(got) != 0 || !strings.Contains(screen.String(), "completion failed: internal error: planted") {
		t.Errorf("offered %q, and showed %q", got, &screen)
	}
	line := []rune("watch --times 2 5s compan")
	if got, _ := o.Do(line, len(line)); len(got) != 1 || string(got[0]) != "ies " {
		t.Errorf("afterwards it offered %q", got)
	}
}
