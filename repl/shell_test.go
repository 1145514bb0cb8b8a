package repl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// backend is a stub, or a type that embeds one.
type backend interface {
	api.Heap
	client.Launcher
}

// runOn runs a shell over options and gives its status, output and errors.
func runOn(t *testing.T, f backend, o Options) (status int, out, err string) {
	t.Helper()
	var a, b bytes.Buffer
	o.Ungrouped = true // the stub has no batches
	o.Heap, o.Control, o.Grapher, o.Out, o.Err = f, f, stub.Draw, &a, &b
	if o.In == nil {
		o.In = strings.NewReader("")
	}
	status = Run(t.Context(), o)
	return status, a.String(), b.String()
}

// checkJSON checks REPL1: a command prints one object on one line.
func checkJSON(t *testing.T, line string, out []byte) {
	t.Helper()
	if !json.Valid(out) || bytes.Count(out, []byte("\n")) != 1 || !bytes.HasPrefix(out, []byte(`{"cmd":`)) || !bytes.Contains(out, []byte(`,"ms":`)) {
		t.Errorf("REPL1: %q printed %q", line, out)
	}
}

// prepareFiles creates the files that tests name.
func prepareFiles(t *testing.T) {
	t.Helper()
	stub.WriteFiles(t, map[string]string{"hello.txt": "hello world\n", "empty": "", "a name": "blanks", "123": "digits", "9x.txt": "nine"})
	if err := os.Mkdir("dir", 0o755); err != nil {
		t.Fatal(err)
	}
}

// REPL2 and REPL3, and the numbers that scripts rely on.
func TestExitStatus(t *testing.T) {
	for _, tt := range []struct {
		name     string
		o        Options
		want     int
		out, err string // parts of what is printed and said
		no       string // no part of either
	}{
		{name: "all well", o: Options{Commands: []string{"m 100; echo done"}}, want: ExitOK, out: "done\n"},
		{name: "nothing to do", o: Options{Commands: []string{""}}, want: ExitOK},
		{name: "one fails, the rest runs", o: Options{Commands: []string{"m 0; echo done"}}, want: ExitFailed, out: "done\n", err: "error: an allocation of 0 bytes"},
		{name: "stop at the first", o: Options{Commands: []string{"m 0; echo done"}, StopOnError: true}, want: ExitFailed, no: "done"},
		{name: "stop inside a script", o: Options{Commands: []string{"set errors stop", "m 0", "echo done"}}, want: ExitFailed, no: "done"},
		{name: "a warning counts", o: Options{Commands: []string{"kill 1; kill 1"}}, want: ExitFailed, err: "warning: node 1 is already dead"},
		{name: "exit leaves", o: Options{Commands: []string{"exit; m 0"}}, want: ExitOK},
		{name: "wrong output", o: Options{Output: "xml"}, want: ExitUsage, err: "one of table, json, csv"},
		{name: "wrong timeout", o: Options{Timeout: -1}, want: ExitUsage, err: "timeout"},
		{name: "wrong colour", o: Options{Color: "red"}, want: ExitUsage, err: "one of auto, on, off"},
		{name: "no terminal", o: Options{Interactive: true}, want: ExitUsage, err: "terminal"},
		{name: "no script", o: Options{Script: "/does/not/exist"}, want: ExitUsage, err: "cannot read"},
		{name: "script is a directory", o: Options{Script: "/"}, want: ExitUsage, err: "directory"},
		{name: "script on the input", o: Options{Script: "-", In: strings.NewReader("echo hi"), Commands: []string{"echo first"}}, want: ExitOK, out: "first\nhi\n"},
		{name: "piped", o: Options{In: strings.NewReader("m 100\r\n\r\n# no\necho last")}, want: ExitOK, out: "0x500000001000\nlast\n"},
		{name: "bad bytes do not end it", o: Options{In: strings.NewReader("m\x00 1\n\xff\nm 1\n")}, want: ExitFailed, out: "0x500000001000\n", err: "NUL"},
		{name: "a timeout", o: Options{Commands: []string{"sleep 0; m 1"}, Timeout: time.Millisecond}, want: ExitOK},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status, out, err := runOn(t, stub.New(), tt.o)
			if status != tt.want || !strings.Contains(out, tt.out) || !strings.Contains(err, tt.err) || tt.no != "" && strings.Contains(out+err, tt.no) {
				t.Errorf("status %d, out %q, err %q", status, out, err)
			}
		})
	}
}

func TestScriptFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	if err := os.WriteFile(path, []byte("echo from; the file\nm 3"), 0o644); err != nil {
		t.Fatal(err)
	}
	status, out, err := runOn(t, stub.New(), Options{Commands: []string{"echo first"}, Script: path})
	if status != ExitOK || out != "first\nfrom; the file\n0x500000001000\n" || err != "" {
		t.Errorf("status %d, out %q, err %q", status, out, err)
	}
}

// leaderless is a heap whose allocations and tables wait until their context ends.
type leaderless struct {
	*stub.Cluster
	doubt atomic.Uint64
}

func (f *leaderless) MallocWith(ctx context.Context, _ uint64, _ client.MallocOptions) (message.Allocation, error) {
	f.Notice("company 1 has no leader; waiting")
	<-ctx.Done()
	f.doubt.Add(1)
	return message.Allocation{}, ctx.Err()
}

func (f *leaderless) Table(ctx context.Context, _ message.Addr, _ int) ([]message.Allocation, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (f *leaderless) InDoubt() uint64 { return f.doubt.Load() }

func TestTimeoutAndNotice(t *testing.T) {
	f := &leaderless{Cluster: stub.New()}
	status, out, err := runOn(t, f, Options{Commands: []string{"m 1"}, Timeout: 20 * time.Millisecond, Output: "json"})
	if status != ExitFailed || !strings.Contains(out, `"code":"timeout"`) || !strings.Contains(err, "note: company 1 has no leader; waiting") {
		t.Errorf("status %d, out %q, err %q", status, out, err)
	}
	checkJSON(t, "m 1", []byte(out))
	if f.Notice != nil {
		t.Error("a callback outlives its command")
	}
}

func TestCancel(t *testing.T) {
	f := &leaderless{Cluster: stub.New()}
	var out, errs bytes.Buffer
	o, err := Options{Heap: f, Out: &out, Err: &errs, Timeout: time.Minute}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s := newShell(o, newConsole(&out, &errs, nil, nil))
	s.interrupts = &interrupts{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.runLine(context.Background(), "m 1")
	}()
	for cancelled := false; !cancelled; {
		s.interrupts.mu.Lock()
		if s.interrupts.cancel != nil {
			s.interrupts.cancel(errCanceled)
			cancelled = true
		}
		s.interrupts.mu.Unlock()
	}
	<-done
	if !strings.Contains(errs.String(), "\ncanceled; run `again` to retry") || s.interrupts.cancel != nil {
		t.Errorf("said %q", errs.String())
	}
}

// A long line is a command like any other; one over the limit is refused, and the next one runs.
func TestLongLines(t *testing.T) {
	slow.Skip(t)
	data := strings.Repeat("x", 1<<20)
	in := "m 1MiB\nw _ 1048576 " + data + "\nr _+1048570 6\n" + strings.Repeat("y", maxLine+1) + "\necho still here\n"
	status, out, err := runOn(t, stub.New(), Options{In: strings.NewReader(in)})
	if status != ExitFailed || !strings.HasSuffix(out, "xxxxxx\nstill here\n") || !strings.Contains(err, "longer than") {
		t.Errorf("status %d, out %q, err %q", status, out, err)
	}
}

// What is too long is not even kept, and the line behind it is whole.
func TestLinesAreBounded(t *testing.T) {
	l := newLines(io.MultiReader(io.LimitReader(endless{}, 10*maxLine), strings.NewReader("\nnext")))
	if line, err := l.next(); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("%d bytes, %v", len(line), err)
	}
	if line, err := l.next(); line != "next" || err != nil {
		t.Errorf("%q, %v", line, err)
	}
	if _, err := l.next(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'z'
	}
	return len(p), nil
}

func TestUnreadableFile(t *testing.T) {
	if os.Getuid() == 0 {
		t.Skip("root reads everything")
	}
	name := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(name, []byte("x"), 0); err != nil {
		t.Fatal(err)
	}
	if status, _, err := runOn(t, stub.New(), Options{Commands: []string{"m 1; w _ " + name}}); status != ExitFailed || !strings.Contains(err, "permission denied") {
		t.Errorf("status %d, %q", status, err)
	}
}

// Each line is answered before the next is written.
func TestPipedLinesRunImmediately(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	back, out := io.Pipe()
	done := make(chan int)
	go func() {
		done <- Run(t.Context(), Options{Heap: stub.New(), In: r, Out: out, Err: io.Discard, Output: "json"})
		out.Close()
	}()
	d := json.NewDecoder(back)
	for range 3 {
		if _, err := io.WriteString(w, "m 16\n"); err != nil {
			t.Fatal(err)
		}
		var v struct{ Cmd string }
		if err := d.Decode(&v); err != nil || v.Cmd != "m" {
			t.Fatalf("%+v, %v", v, err)
		}
	}
	w.Close()
	if status := <-done; status != ExitOK {
		t.Errorf("status %d", status)
	}
}

// The end of the context ends a shell that waits for a line.
func TestStopsWhileItWaits(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan int)
	go func() { done <- Run(ctx, Options{Heap: stub.New(), In: r, Out: io.Discard, Err: io.Discard}) }()
	cancel()
	if status := <-done; status != ExitFailed {
		t.Errorf("status %d: the rest of the script did not run", status)
	}
}

type brokenWriter struct{}

func (brokenWriter) Write([]byte) (int, error) { return 0, errors.New("nobody reads") }

func TestNobodyReadsTheOutput(t *testing.T) {
	status := Run(t.Context(), Options{Heap: stub.New(), In: strings.NewReader("m 1\nm 1\n"), Out: brokenWriter{}, Err: io.Discard})
	if status != ExitFailed {
		t.Errorf("status %d", status)
	}
}

func TestUnsupported(t *testing.T) {
	var out bytes.Buffer
	status := Run(t.Context(), Options{Heap: stub.New(), Out: &out, Err: io.Discard, Output: "json", Commands: []string{"kill 1;revive 1;pause 1;resume 1;graph x"}})
	if status != ExitFailed || strings.Count(out.String(), `"code":"unsupported"`) != 5 {
		t.Errorf("%s", out.String())
	}
}

// A script leaves no history, wherever one would be kept.
func TestScriptsKeepNoHistory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "h")
	t.Setenv("DMALLOC_HISTORY", file)
	runOn(t, stub.New(), Options{In: strings.NewReader("m 1\nhistory\n")})
	runOn(t, stub.New(), Options{Commands: []string{"m 1"}, History: file})
	if _, err := os.Stat(file); err == nil {
		t.Error("a history was written")
	}
}

// Only what can be asked is asked, and only yes, or y, continues.
func TestConfirm(t *testing.T) {
	for _, tt := range []struct {
		line, answer string
		asked        bool
		killed       bool
	}{
		{"kill 0", "yes", true, true},
		{"kill 0", "Y", true, true},
		{"kill 0", "no", true, false},
		{"kill 0 --yes", "", false, true},
		{"kill 2", "", false, false}, // dead already
		{"pause 0", "no", true, false},
		{"partition 0|1", "no", true, false},
		{"partition 0>2", "", false, false},
		{"drop 0 1 100%", "no", true, false},
		{"drop 0 1 50%", "", false, false},
	} {
		f := stub.New()
		f.NodeStates[2] = "dead"
		var out, errs bytes.Buffer
		o, err := Options{Heap: f, Control: f, Out: &out, Err: &errs}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s := newShell(o, newConsole(&out, &errs, nil, nil))
		asked := ""
		s.Ask = func(q string) (string, error) { asked = q; return tt.answer, nil }
		s.runLine(t.Context(), tt.line)
		if (asked != "") != tt.asked || (f.NodeStates[0] == "dead") != tt.killed {
			t.Errorf("%s, %s: asked %q, node 0 is %s; said %s", tt.line, tt.answer, asked, f.NodeStates[0], errs.String())
		}
		if tt.asked && tt.answer == "no" && (f.NodeStates[0] != "alive" || len(f.Injected) > 0) {
			t.Errorf("%s was done, though the answer was no", tt.line)
		}
		if tt.asked && !strings.Contains(errs.String(), "companies 0,1,2 would lose their majority") {
			t.Errorf("asked %q after %s", asked, errs.String())
		}
	}
}

// steppingClock is a clock that goes on by a millisecond and a half each time somebody looks.
func steppingClock() func() time.Time {
	t := time.Unix(1_700_000_000, 0)
	return func() time.Time {
		t = t.Add(1500 * time.Microsecond)
		return t
	}
}

func beginOn(f *stub.Cluster) Begin {
	return func(context.Context) (Transaction, error) { return f.Transaction(), nil }
}

func TestDefaultHistory(t *testing.T) {
	for env, want := range map[string]string{"DMALLOC_HISTORY": "/x/y", "XDG_STATE_HOME": "/x/dmalloc/history"} {
		t.Setenv("DMALLOC_HISTORY", "")
		t.Setenv(env, strings.TrimSuffix(want, "/dmalloc/history"))
		if got := DefaultHistory(); got != want {
			t.Errorf("%s: %s", env, got)
		}
	}
}
