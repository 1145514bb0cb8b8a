package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/client/api"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

var shellRewrite = flag.Bool("rewrite", false, "regenerate the shell's transcripts")

var shellOutputs = []string{"table", "json", "csv"}

// options returns the options of a shell on the cluster.
func (l *shellLauncher) options() repl.Options {
	return repl.Options{Heap: l.conn.Heap, Control: l, Grapher: l.conn.Graph,
		Begin: func(ctx context.Context) (repl.Transaction, error) { return l.conn.Begin(ctx) }}
}

// shellBuffer collects what a shell prints, from any goroutine.
type shellBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *shellBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *shellBuffer) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.b.Reset()
	return b.b.String()
}

type shellReader func([]byte) (int, error)

func (r shellReader) Read(p []byte) (int, error) { return r(p) }

// shellTranscript runs a script. It returns each line after "> ", its standard output, and its standard error after "! ".
func shellTranscript(t *testing.T, o repl.Options, script string) string {
	t.Helper()
	var out, errs shellBuffer
	var all strings.Builder
	lines, sent := strings.SplitAfter(strings.TrimSuffix(script, "\n")+"\n", "\n"), 0
	masker := shellMasker{}
	record := func() {
		line, printed, said := strings.TrimSuffix(lines[sent-1], "\n"), out.take(), errs.take()
		if o.Output == "json" {
			shellCheckJSON(t, line, printed)
		}
		// Only the right line number is removed, so a wrong one shows up in the transcript.
		printed = strings.ReplaceAll(printed, fmt.Sprintf(`,"line":%d}`, sent), "}")
		said = strings.ReplaceAll(said, fmt.Sprintf(" (line %d)\n", sent), "\n")
		all.WriteString("> " + line + "\n" + masker.mask(line, printed))
		for l := range strings.Lines(masker.mask(line, shellProgress.ReplaceAllString(said, ""))) {
			all.WriteString("! " + l)
		}
	}
	// The shell reads the next line only when it has finished the previous one.
	o.Out, o.Err, o.In = &out, &errs, shellReader(func(p []byte) (int, error) {
		if lines[sent] == "" {
			return 0, io.EOF
		}
		if sent > 0 {
			record()
		}
		sent++
		return copy(p, lines[sent-1]), nil
	})
	repl.Run(t.Context(), o)
	record()
	return all.String()
}

// shellCheckJSON checks REPL1: one object on one line, with cmd first, and nothing for a line that is not a command.
func shellCheckJSON(t *testing.T, line, out string) {
	t.Helper()
	if trimmed := strings.TrimSpace(line); trimmed == "" || trimmed[0] == '#' {
		if out != "" {
			t.Errorf("%q is not a command, but printed %s", line, out)
		}
		return
	}
	var v struct {
		Cmd   *string
		OK    *bool
		MS    *float64
		Error *struct{ Code, Message string }
	}
	if err := json.Unmarshal([]byte(out), &v); err != nil || v.Cmd == nil || v.OK == nil || v.MS == nil || *v.OK == (v.Error != nil) ||
		strings.Count(out, "\n") != 1 || !strings.HasPrefix(out, `{"cmd":`) || !strings.HasSuffix(out, "}\n") {
		t.Errorf("REPL1: %q printed %q: %v", line, out, err)
	}
}

// shellScripts describes the cluster of a script. The default is one node with one company. A script with several nodes chooses the
// leaders with `lead all` before any command whose output depends on them.
var shellScripts = map[string]struct {
	nodes, companies int
	stub             func(shellSteady) api.Heap
}{
	"cluster":   {nodes: 3, companies: 2},
	"documents": {stub: func(h shellSteady) api.Heap { return &shellRemote{shellSteady: h} }},
	"drill":     {stub: func(h shellSteady) api.Heap { return shellDamaged{h} }},
	"explain":   {nodes: 3},
	"faults":    {nodes: 3},
	"heap":      {stub: func(h shellSteady) api.Heap { return shellManyRows{h} }},
	"maps":      {stub: func(h shellSteady) api.Heap { return &shellPrograms{shellSteady: h} }},
	"members":   {nodes: 3, stub: func(h shellSteady) api.Heap { return shellLostCompany{h} }},
	"registers": {nodes: 3, stub: func(h shellSteady) api.Heap { return shellOddRegisters{h} }},
	"snap":      {companies: 3, stub: func(h shellSteady) api.Heap { return shellDamaged{h} }},
	"top":       {nodes: 3},
}

// TestShellTranscripts runs each script of testdata/shell in each output format, on a new cluster.
func TestShellTranscripts(t *testing.T) {
	t.Setenv("NO_COLOR", "1")
	t.Setenv("LC_ALL", "C.UTF-8")
	dir := testcluster.Must[string](t)(filepath.Abs("testdata/shell"))
	paths, err := filepath.Glob(dir + "/*.script")
	if err != nil || len(paths) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, path := range paths {
		name, script := strings.TrimSuffix(filepath.Base(path), ".script"), testcluster.Must[[]byte](t)(os.ReadFile(path))
		for _, output := range shellOutputs {
			t.Run(name+"."+output, func(t *testing.T) {
				s := shellScripts[name]
				if s.nodes > 1 {
					slow.Skip(t)
				}
				shellRunAlone(t, func(t *testing.T) {
					shellPrepareFiles(t)
					l := newShellLauncher(t, max(s.nodes, 1), testcluster.Companies(max(s.companies, 1)), func(s *message.Settings) {
						s.Cluster, s.WriteBack = "00000000000000aa", name == "leases"
					})
					o := l.options()
					o.Heap, o.Output, o.Timeout = shellSteady{l.conn.Heap}, output, time.Minute
					o.Grapher = func(ctx context.Context, what string) (string, error) {
						dot, err := l.conn.Graph(ctx, what)
						first, _, _ := strings.Cut(dot, "\n") // the rest has terms, so its size varies
						return first, err
					}
					if s.stub != nil {
						o.Heap = s.stub(shellSteady{l.conn.Heap})
					}
					shellCompare(t, filepath.Join(dir, name+"."+output), shellTranscript(t, o, string(script)))
				})
			})
		}
	}
}

func shellCompare(t *testing.T, golden, got string) {
	t.Helper()
	if *shellRewrite {
		shellWriteFile(t, golden, got)
	}
	w, g := strings.Split(string(testcluster.Must[[]byte](t)(os.ReadFile(golden))), "\n"), strings.Split(got, "\n")
	for i := range min(len(w), len(g)) {
		if w[i] != g[i] {
			t.Fatalf("%s:%d differs; run with -rewrite, and read the diff\nwant: %s\ngot:  %s", filepath.Base(golden), i+1, w[i], g[i])
		}
	}
	if len(w) != len(g) {
		t.Errorf("%s has %d lines, but the shell printed %d", golden, len(w), len(g))
	}
}

func shellWriteFile(t *testing.T, name, data string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(data), 0o644); err != nil {
		t.Fatal(err)
	}
}

// shellPrepareFiles creates the files that scripts name.
func shellPrepareFiles(t *testing.T) {
	t.Helper()
	for name, data := range map[string]string{"hello.txt": "hello world\n", "empty": "", "a name": "blanks", "123": "digits", "9x.txt": "nine", "huge": "",
		"module": shellModule(""), "trap": shellModule("\x00"), "large": strings.Repeat("x", 5000), "binary": "\x00\xff binary", "escapes": "red \x1b[31m\u009b\u202e \U000e0001 ü"} {
		shellWriteFile(t, name, data)
	}
	if err := os.Truncate("huge", message.MaxData+1); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir("dir", 0o755); err != nil {
		t.Fatal(err)
	}
}
