package repl

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

func TestTooManyWatchesAtThePrompt(t *testing.T) {
	f := stub.New()
	s := newShell(Options{Heap: f, Output: "table", Timeout: time.Minute}, newConsole(io.Discard, io.Discard, nil, nil))
	s.interrupts = &interrupts{}
	defer s.closeFeatures()
	watch := func(n int) error {
		_, err := runCommand(t, s, fmt.Sprintf("doc watch todo/d%d", n))
		return err
	}
	for n := range MaxWatched {
		if err := watch(n); err != nil {
			t.Fatalf("watch %d: %v", n+1, err)
		}
	}
	if err := watch(MaxWatched); message.CodeOf(err) != message.Busy {
		t.Errorf("one watch too many: %v", err)
	}
	if n := unwatch(t, s, "doc unwatch"); n != MaxWatched {
		t.Errorf("there were %d watches", n)
	}
}

func runCommand(t *testing.T, s *Shell, line string) (Result, error) {
	c, err := ParseCall(line)
	if err != nil {
		return Result{}, err
	}
	c.Ctx, c.sh = t.Context(), s
	return c.run()
}

// unwatch runs a command that stops watches, and returns their number.
func unwatch(t *testing.T, s *Shell, line string) int {
	t.Helper()
	r, err := runCommand(t, s, line)
	if err != nil {
		t.Fatal(err)
	}
	return len(r.Fields[len(r.Fields)-1].Value.([]string))
}

func TestWatchKeysInTheBackground(t *testing.T) { synctest.Test(t, watchKeysInTheBackground) }

func watchKeysInTheBackground(t *testing.T) {
	f := stub.New()
	stub.WithTables(f)
	s := newShell(Options{Heap: f, Output: "table", Timeout: time.Minute}, newConsole(io.Discard, io.Discard, nil, nil))
	s.interrupts = &interrupts{}
	defer s.closeFeatures()
	run := func(line string) error {
		_, err := runCommand(t, s, line)
		return err
	}
	if err := run("kv watch none"); message.CodeOf(err) != message.Missing {
		t.Errorf("a missing table: %v", err)
	}
	if err := run("kv watch dropped"); err != nil {
		t.Fatal(err)
	}
	synctest.Wait() // the watch has ended, and must not count against the limit
	for n := range MaxWatched {
		if err := run(fmt.Sprintf("kv watch %s k%d", []string{"t", "ints"}[n%2], n)); err != nil {
			t.Fatalf("watch %d: %v", n+1, err)
		}
	}
	if err := run("kv watch t"); message.CodeOf(err) != message.Busy {
		t.Errorf("one watch too many: %v", err)
	}
	if stopped, left := unwatch(t, s, "kv unwatch ints"), unwatch(t, s, "kv unwatch"); stopped != MaxWatched/2 || left != MaxWatched/2 {
		t.Errorf("%d watches were stopped, and %d were left", stopped, left)
	}
}
