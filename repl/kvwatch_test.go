package repl

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// WatchTable delivers one event of each kind, and then waits. The watch on the table dropped ends with an error instead.
func (*stub) WatchTable(ctx context.Context, table string, _ client.WatchOptions) iter.Seq2[client.TableEvent, error] {
	return func(yield func(client.TableEvent, error) bool) {
		if table == "none" {
			yield(client.TableEvent{}, message.Errorf(message.Missing, "table none does not exist"))
			return
		}
		for _, e := range []client.TableEvent{
			{Kind: client.WatchReset},
			{Kind: client.WatchPut, Row: client.TableRow{Key: "=a\x1b", Value: json.RawMessage(`"x"`), Version: 7, Type: 1, Size: 2, LeftMS: 30_000}},
			{Kind: client.WatchReady},
			{Kind: client.WatchExpire, Row: client.TableRow{Key: "b", Version: 7}},
			{Kind: client.WatchRemove, Row: client.TableRow{Key: "c", Version: 8}},
			{Kind: client.WatchState, Silence: 3 * time.Second},
			{Kind: client.WatchState},
			{Kind: client.WatchReset},
			{Kind: client.WatchReady},
		} {
			if !yield(e, nil) {
				return
			}
		}
		if table == "dropped" {
			yield(client.TableEvent{}, message.Errorf(message.Missing, "the table was dropped"))
			return
		}
		<-ctx.Done()
		yield(client.TableEvent{}, ctx.Err())
	}
}

func TestWatchKeys(t *testing.T) {
	f := newStub()
	withTables(f)
	for output, want := range map[string]string{
		"table": `t/=a\x1b @7 = "x", expires in 30s
t has 1 key; changes follow
t/b expired
t/c was removed
a company of t has not responded for 3.0 s; the state shown may be stale
the owners of t are reachable again
some changes to t were missed; its whole state follows
t has 0 keys; changes follow
`,
		"json": `{"cmd":"kv","ok":true,"event":"reset","table":"t"}
{"cmd":"kv","ok":true,"event":"put","table":"t","key":"=a\u001b","value":"x","version":7,"type":1,"size":2,"ms_left":30000}
{"cmd":"kv","ok":true,"event":"ready","table":"t"}
{"cmd":"kv","ok":true,"event":"expire","table":"t","key":"b","version":7}
`,
		"csv": "event,key,value,version,ms_left\nreset,,,,\nput,'=a\\u001b,\"\"\"x\"\"\",7,30000\nready,,,,\nexpire,b,,7,\n",
	} {
		if _, got, _ := runOn(t, f, Options{Output: output, Commands: []string{"kv watch t --for 10ms"}}); !strings.HasPrefix(got, want) {
			t.Errorf("%s:\n%s\nwant\n%s", output, got, want)
		}
	}
	for line, want := range map[string]string{
		"kv watch t":                 "requires --for in a script",
		"kv watch t a* --for 5s":     "use --prefix",
		"kv watch none --for 5s":     "table none does not exist",
		"kv watch dropped --for 5s":  "the table was dropped",
		"begin\nkv watch t --for 5s": "watch keys",
		"kv unwatch t":               "is not watching",
		"kv unwatch":                 "no keys were being watched",
	} {
		if got := transcript(t, f, "table", line); !strings.Contains(got, want) {
			t.Errorf("%s: %s\nwant: %s", line, got, want)
		}
	}
}

func TestWatchKeysInTheBackground(t *testing.T) {
	f := newStub()
	withTables(f)
	s := newShell(Options{Heap: f, Output: "table", Timeout: time.Minute}, newConsole(io.Discard, io.Discard, nil, nil))
	s.interrupts = &interrupts{}
	defer s.unfollow()
	run := func(line string) error {
		cmd, err := parse(line)
		if err == nil {
			_, err = (&call{command: cmd, ctx: t.Context(), sh: s}).run()
		}
		return err
	}
	if err := run("kv watch none"); message.CodeOf(err) != message.Missing {
		t.Errorf("a missing table: %v", err)
	}
	if err := run("kv watch dropped"); err != nil {
		t.Fatal(err)
	}
	<-s.keyWatches["dropped"].done // it must not count against the limit
	for n := range maxWatched {
		if err := run(fmt.Sprintf("kv watch %s k%d", []string{"t", "ints"}[n%2], n)); err != nil {
			t.Fatalf("watch %d: %v", n+1, err)
		}
	}
	if err := run("kv watch t"); message.CodeOf(err) != message.Busy {
		t.Errorf("one watch too many: %v", err)
	}
	if err := run("kv unwatch ints"); err != nil || len(s.keyWatches) != maxWatched/2 {
		t.Errorf("%d watches are left: %v", len(s.keyWatches), err)
	}
}
