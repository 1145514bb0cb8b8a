package repl

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// childVariable makes this test program a shell: a terminal's signals reach processes, not goroutines.
const childVariable = "DMALLOC_REPL_CHILD"

// RunTop is admin.Top. The tests in this package cannot import a feature, so features_test.go sets it.
var RunTop func(ctx context.Context, o Options, once bool) int

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) == "" {
		// The tests create thousands of clients, so a small heap would be collected all the time.
		ballast := make([]byte, 64<<20)
		m.Run()
		runtime.KeepAlive(ballast)
		return
	}
	f := stub.New()
	f.Allocs[0x500000001000] = make([]byte, 16)
	f.NextAddress = 0x500000002000
	ctx, cancel := context.WithCancel(context.Background())
	control := &interactiveCluster{Cluster: f, cancel: cancel}
	if os.Getenv(childVariable) == "top" {
		os.Exit(RunTop(ctx, Options{Heap: control, Control: control}, false))
	}
	os.Exit(Run(ctx, Options{Heap: control, Control: control, Grapher: stub.Draw, Interactive: true}))
}

// interactiveCluster is a stub whose Free waits until it is canceled. Resuming a node ends the shell from outside.
type interactiveCluster struct {
	*stub.Cluster
	cancel func()
}

func (m *interactiveCluster) Free(ctx context.Context, a message.Addr) error {
	m.Mu.Lock()
	notice := m.Notice
	m.Mu.Unlock()
	notice("company 1 has no leader; waiting")
	<-ctx.Done()
	return ctx.Err()
}

// WatchPicture fails after the first picture once node 2 is dead.
func (m *interactiveCluster) WatchPicture(ctx context.Context, show func(client.Picture)) error {
	for elapsed := int64(0); wait.Sleep(ctx, time.Duration(min(elapsed, 50))*time.Millisecond); elapsed += 50 {
		p, _ := m.Picture(ctx)
		p.AtMS += elapsed
		if show(p); p.Nodes[2].State == "dead" {
			panic("planted")
		}
	}
	return ctx.Err()
}

func (m *interactiveCluster) Survey(context.Context, message.CompanyID) (client.Recovery, error) {
	return client.Recovery{Company: 2, Generation: 1, Node: 1, Index: 41, Survivors: []client.Survivor{{Node: 1, Index: 41}}, Missing: []message.NodeID{0, 2}}, nil
}

func (m *interactiveCluster) Heal(context.Context, string) (ended []client.Fault, _ error) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	ended, m.Injected = m.Injected, nil
	return ended, nil
}

func (m *interactiveCluster) Resume(context.Context, message.NodeID) error {
	m.cancel()
	return nil
}

// ptySession types at a terminal and waits for what is shown.
type ptySession struct {
	t     *testing.T
	tty   *os.File
	cmd   *exec.Cmd
	shown chan string
	seen  string // all that was shown
	from  int    // how far it was looked at
}

func startShell(t *testing.T, history string, env ...string) *ptySession {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), append([]string{childVariable + "=1", "DMALLOC_HISTORY=" + history, "TERM=xterm", "NO_COLOR=", "XDG_CONFIG_HOME=" + t.TempDir()}, env...)...)
	cmd.Dir = t.TempDir()
	tty, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 24, Cols: 100})
	if err != nil {
		t.Skip("no pseudo-terminal here:", err)
	}
	p := &ptySession{t: t, tty: tty, cmd: cmd, shown: make(chan string, 100)}
	go func() {
		defer close(p.shown)
		buf := make([]byte, 4096)
		for {
			n, err := tty.Read(buf)
			if n > 0 {
				p.shown <- string(buf[:n])
			}
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = tty.Close()
		for range p.shown {
		}
	})
	return p
}

// expect waits until something is shown behind what was seen before.
func (p *ptySession) expect(pattern string) {
	p.t.Helper()
	re := regexp.MustCompile(pattern)
	deadline := time.After(20 * time.Second)
	for {
		if at := re.FindStringIndex(p.seen[p.from:]); at != nil {
			p.from += at[1]
			return
		}
		select {
		case s, ok := <-p.shown:
			p.seen += s
			if !ok {
				p.t.Fatalf("the shell ended before %q; shown: %q", pattern, p.seen[p.from:])
			}
		case <-deadline:
			p.t.Fatalf("waited in vain for %q; shown: %q", pattern, p.seen[p.from:])
		}
	}
}

func (p *ptySession) send(keys string) {
	p.t.Helper()
	if _, err := p.tty.WriteString(keys); err != nil {
		p.t.Fatal(err)
	}
}

// awaitExit waits for the end of the shell and returns its status.
func (p *ptySession) awaitExit() int {
	p.t.Helper()
	quit, end := time.After(30*time.Second), time.After(40*time.Second)
	for open := true; open; {
		var s string
		select {
		case s, open = <-p.shown:
			p.seen += s
		case <-quit:
			_ = p.cmd.Process.Signal(syscall.SIGQUIT) // its goroutines tell why it stays
		case <-end:
			open = false
		}
	}
	select {
	case <-quit:
		p.t.Fatalf("the shell did not leave; shown: %q", p.seen[p.from:])
	default:
	}
	_ = p.cmd.Wait()
	return p.cmd.ProcessState.ExitCode()
}

const promptShown = `dmalloc (\x1b\[32m)?n0(\x1b\[0m)?> `

func TestInteractive(t *testing.T) {
	t.Parallel()
	history := filepath.Join(t.TempDir(), "state", "history")
	p := startShell(t, history)
	p.expect(promptShown)

	p.send("m 100\r")
	p.expect("0x500000002000\r\n")
	p.expect(promptShown)

	// Completion of a command, and of an address; a grey hint between them.
	p.send("comp\t")
	p.expect("companies ")
	p.send("\r")
	p.expect("directory")
	p.expect(promptShown)
	p.send("kill ")
	p.expect(`\x1b\[90mID\.\.\. \[--for DURATION\] \[--power\] \[--machine\] \[--yes\]\x1b\[0m\x1b\[52D`)
	p.send("\x15who 0x500000001\t\r")
	p.expect(`0x500000001000  0x500000001000  16`)
	p.expect(promptShown)

	// Ctrl-C cancels what runs with the rest of its line, is a hint on an empty line, and drops a line that was begun.
	p.send("f 0x500000001000; history\r")
	p.expect("note: company 1 has no leader; waiting")
	p.send("\x03")
	p.expect(`canceled\S*\r\n\x1b\[\?2004h`)
	p.expect(promptShown)
	p.send("\x03")
	p.expect("type exit or press Ctrl-D")
	p.expect(promptShown)
	p.send("m 1\x03")
	p.expect(`\^C`)
	p.expect(promptShown)

	// Keys that the library mistakes leave the shell alive: NUL, Ctrl-Z, Delete on an empty line.
	p.send("\x00")
	p.send("\x1a")
	p.send("\x1b[3~")
	p.send("echo al")
	p.expect("echo al")
	p.send("ive\r")
	p.expect("alive\r\n")
	p.expect(promptShown)

	// Arrow up brings the last line back; it is kept once.
	p.send("\x1b[A")
	p.expect("echo alive")
	p.send("\r")
	p.expect("alive\r\n")
	p.expect(promptShown)

	// Asked first; the answer is no line of history.
	p.send("kill 2\r")
	p.expect("node 2 killed")
	p.send("kill 1\r")
	p.expect("Type yes to continue: ")
	p.send("no\r")
	p.expect("canceled; nothing was changed")
	p.expect(promptShown)
	p.send("recover 2\r")
	p.expect(`every\s+acknowledged\s+operation\s+after\s+index\s+41\s+may\s+be\s+lost`)
	p.expect("Type yes to continue: ")
	p.send("no\r")
	p.expect("canceled; nothing was changed")
	p.expect(promptShown)

	p.send("\x04")
	if status := p.awaitExit(); status != ExitOK {
		t.Errorf("status %d", status)
	}
	data, err := os.ReadFile(history)
	want := "m 100\ncompanies\nwho 0x500000001000\nf 0x500000001000; history\necho alive\nkill 2\nkill 1\nrecover 2\n"
	if err != nil || string(data) != want {
		t.Errorf("history %q, want %q (%v)", data, want, err)
	}
	if info, err := os.Stat(history); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}

	// The next run knows these lines.
	p = startShell(t, history)
	p.expect(promptShown)
	p.send("\x1b[A\x1b[A\x1b[A\x1b[A")
	p.expect("echo alive")
	p.send("\x03")
	p.expect(promptShown)
	p.send("exit\r")
	if status := p.awaitExit(); status != ExitOK {
		t.Errorf("status %d", status)
	}
}

// The prompt is marked while the user sits still, and unmarked again; nothing that was typed is lost.
func TestPromptIsMarked(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	p := startShell(t, os.DevNull, "NO_COLOR=1")
	p.expect("dmalloc n0> ")
	p.send("pause 1\r")
	p.expect("node 1 paused")
	p.send("echo he")
	p.expect(`dmalloc n0!> echo he`)
	p.send("re\r")
	p.expect("here\r\n")
	p.expect(`dmalloc n0!> `)
	if strings.Contains(p.seen, "\x1b[3") || strings.Contains(p.seen, "\x1b[9") {
		t.Errorf("NO_COLOR, but %q", p.seen)
	}
	// The end of the context ends the shell while it waits for a line.
	p.send("resume 1\r")
	if status := p.awaitExit(); status != ExitOK {
		t.Errorf("status %d", status)
	}
}

// A spinner shows that a command is alive, and goes without a trace.
func TestSpinner(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	p := startShell(t, os.DevNull)
	p.expect(promptShown)
	p.send("sleep 1.3\r")
	p.expect(`\r\x1b\[K[|/\\-] sleep: still running, 1s \(Ctrl-C cancels\)`)
	p.expect(`\r\x1b\[K`)
	p.expect(promptShown)
	p.send("exit\r")
	p.awaitExit()
}

// What is pasted is what is written, with and without the marks of a paste; tabs belong to it.
func TestPaste(t *testing.T) {
	t.Parallel()
	p := startShell(t, os.DevNull)
	p.expect(promptShown)
	p.send("m 100k\r")
	p.expect("0x500000002000\r\n")
	for i, marks := range [][2]string{{"\x1b[200~", "\x1b[201~"}, {"", ""}} {
		p.expect(promptShown)
		data := strings.Repeat("ab\tc\t\td é世界-", 4_000)
		p.send(fmt.Sprintf("%sw _ %d %s%s\r", marks[0], len(data), data, marks[1]))
		p.expect(fmt.Sprintf("wrote %d bytes", len(data)))
		p.expect(promptShown)
		file := filepath.Join(t.TempDir(), "read")
		p.send(fmt.Sprintf("r _ %s %d\r", file, len(data)))
		p.expect("bytes in")
		if got, err := os.ReadFile(file); err != nil || string(got) != data {
			t.Errorf("paste %d: %d bytes were written that differ from the %d pasted (%v)", i, len(got), len(data), err)
		}
	}
	p.expect(promptShown)
	p.send("\x1b[200~echo \xff\x1b[201~\r")
	p.expect("not valid UTF-8")
}

// Several lines are shown first. Enter runs them one after another, and Ctrl-C ends them all.
func TestPastedLines(t *testing.T) {
	t.Parallel()
	p := startShell(t, os.DevNull, "NO_COLOR=1")
	p.expect("dmalloc n0> ")
	p.send("\x1b[200~echo one\r\n\r\nf 0x500000001000\recho two\necho three\n\x1b[201~")
	p.expect(`echo three\r+\n`)
	if strings.Contains(p.seen, "\r\none\r\n") {
		t.Error("a line ran before Enter")
	}
	p.send("\r")
	p.expect(`dmalloc n0> echo one\r+\none\r\n`)
	p.expect(`dmalloc n0> f 0x500000001000\r+\n`)
	p.expect("waiting")
	p.send("\x03")
	p.expect("canceled")
	p.expect("2 pasted lines not run")
	p.expect("dmalloc n0> ")
	p.send("\x1b[200~f 0x5\x03 echo four\x1b[201~") // and drops a paste that is under way
	p.expect(`\^C`)
	p.expect("dmalloc n0> ")
	p.send("exit\r")
	p.awaitExit()
	if strings.Contains(p.seen, "\r\ntwo") || strings.Contains(p.seen, "four") {
		t.Errorf("ran on after Ctrl-C: %q", p.seen)
	}
}

// The marks of a paste are asked for while a line is edited, and only then.
func TestBracketedPasteMode(t *testing.T) {
	t.Parallel()
	p := startShell(t, os.DevNull, "NO_COLOR=1")
	p.expect(`\x1b\[\?2004h.*dmalloc n0> `)
	p.send("echo x\r")
	p.expect(`\x1b\[\?2004l\r.*\r\nx\r\n`)
	p.expect(`\x1b\[\?2004h`)
	p.expect("dmalloc n0> ")
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	p.awaitExit()
	if on, off := strings.LastIndex(p.seen, "2004h"), strings.LastIndex(p.seen, "2004l"); on > off {
		t.Errorf("the terminal still marks pastes: %q", p.seen)
	}
}

// Each key does what it says on every terminal.
func TestEditing(t *testing.T) {
	t.Parallel()
	p := startShell(t, os.DevNull, "NO_COLOR=1")
	for _, x := range []struct{ keys, want string }{
		{"cho a\x1b[He", "a"}, {"cho a\x1bOHe", "a"}, {"cho a\x1b[1~e", "a"}, {"cho a\x1b[7~e", "a"}, // Home
		{"echo a\x1b[H\x1b[4~b", "ab"}, {"echo a\x01\x1bOFb", "ab"}, // End
		{"echo aa bb\x1b[1;5D\x1b[1;5Dx", "xaa bb"}, {"echo aa bb\x1bb\x1b[1;3Dx", "xaa bb"},
		{"echo aa bb\x1b[H\x1b[1;5C\x1bfx", "aa xbb"},
		{"echo abc\x1b[D\x1b[D\x1b[3~", "ac"},
		{"\x14e\x14cho ab\x14", "ba"}, {"echo abc\x1b[D\x14", "acb"},
		{"echo e\u0301世x\x1b[D\x1b[D\x1b[Dy", "ye\u0301世x"}, // by what is seen, not by runes
		{"echo xe\u0301\x7fy", "xy"}, {"echo e\u0301x\x1b[D\x1b[D\x1b[3~", "x"},
		{"echo old\recho new\rec\x1b[5~\x1b[5~", "old"}, {"echo old\recho new\recho o\x1b[5~", "old"}, {"echo z\x1b[5~\x1b[6~", "z"}, // PageUp
		{"echo a\x1b[2~\x1b[15~\x1b[[A\x16\x0fb", "ab"}, // keys without a meaning
		{"\x12old\r", "old"},                            // found in the history
	} {
		p.expect("dmalloc n0> ")
		p.send(x.keys + "\r")
		p.expect(`\r\n` + x.want + `\r\n`)
	}
}

// A terminal without escape codes gets none, and can be worked at.
func TestDumbTerminal(t *testing.T) {
	t.Parallel()
	p := startShell(t, os.DevNull, "TERM=dumb")
	p.expect("^dmalloc n0> ")
	p.send("echo ab\x7fc\r")
	p.expect("\r\nac\r\n")
	p.expect("dmalloc n0> ")
	p.send("f 0x500000001000\r")
	p.expect("waiting")
	p.send("\x03")
	p.expect("canceled")
	p.expect("dmalloc n0> ")
	p.send("ech")
	p.expect("ech")
	p.send("\x03")
	p.expect("type exit or press Ctrl-D")
	p.expect("dmalloc n0> ")
	p.send("kill 2\r")
	p.expect("killed")
	p.send("kill 1\r")
	p.expect("Type yes to continue: ")
	p.send("y\r")
	p.expect("node 1 killed")
	p.expect("dmalloc n0.?> ")
	p.send("\x04")
	if status := p.awaitExit(); status != ExitOK || strings.Contains(p.seen, "\x1b") {
		t.Errorf("status %d, %q", status, p.seen)
	}
}

// What is said breaks between words, and what is to be copied stays whole; progress keeps to its line, and a notice
// that comes meanwhile has one of its own.
func TestNarrowTerminal(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	p := startShell(t, os.DevNull, "NO_COLOR=1")
	p.expect("dmalloc n0> ")
	if err := pty.Setsize(p.tty, &pty.Winsize{Rows: 24, Cols: 40}); err != nil {
		t.Fatal(err)
	}
	p.send("r\r")
	p.expect(`usage: r ADDRESS \[SIZE\]\r\n`)
	p.expect(`\n  ADDRESS: a hexadecimal \(0x…\) or\r\n    decimal address, an allocation.s\r\n`)
	p.send("slee 600\r") // short for sleep
	p.expect(`\r\x1b\[K[|/\\-] sleep: still running, 1s \(Ctrl-C canc\r`)
	p.send("\x03")
	p.expect("dmalloc n0> ")
	p.send("exit\r")
	p.awaitExit()
}

// What the launcher says takes the place of a command's progress, which comes again below it.
func TestNotices(t *testing.T) {
	var out, errs bytes.Buffer
	var say func(string)
	s := newShell(Options{Notices: func(f func(string)) { say = f }}, newConsole(&out, &errs, nil, nil))
	s.Console.spin("| drill: seed 7")
	say("dmalloc: fault 1 is over: slow 0 1 20ms")
	if want := "\r\x1b[K| drill: seed 7\r\x1b[Kdmalloc: fault 1 is over: slow 0 1 20ms\n"; errs.String() != want {
		t.Errorf("%q, want %q", errs.String(), want)
	}
}

// watch shows what changed, in one place, and Ctrl-C ends it and nothing else.
func TestWatch(t *testing.T) {
	t.Parallel()
	p := startShell(t, os.DevNull)
	p.expect(promptShown)
	p.send("watch 100ms wh\t")
	p.expect("watch 100ms who ")
	p.send("0x500000001\t\r")
	p.expect(`every 100ms: who 0x500000001000 \x1b\[K\r\n`)
	p.send("\x03")
	p.expect(promptShown)
	p.send("set timing on\r")
	p.expect(promptShown)
	p.send("watch 0.1 m 16\r")
	p.expect(`\x1b\[H.*every 100ms: m 16\x1b\[K\r\n0x500000002000\S*\r\n\S*took`)
	p.expect(`\x1b\[H.*\r\n\x1b\[7m0x500000002010\x1b\[27m`)
	p.send("\x03")
	p.expect(promptShown)
	p.send("exit\r")
	if status := p.awaitExit(); status != ExitOK {
		t.Errorf("status %d", status)
	}
}

// What is longer than the screen goes through the pager, which may be left at once; the shell goes on. What is shorter
// does not, and without a pager all is printed.
func TestPager(t *testing.T) {
	pager := filepath.Join(t.TempDir(), "pager")
	if err := os.WriteFile(pager, []byte("#!/bin/sh\nread first\necho \"$1 $first\"\nread key </dev/tty\necho \"left by $key\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	p := startShell(t, os.DevNull, "NO_COLOR=1", "PAGER="+pager+" sees")
	p.expect("dmalloc n0> ")
	p.send("h all\r")
	p.expect(`sees New here`)
	p.send("\x03") // is the pager's: this one dies of it
	p.expect("dmalloc n0> ")
	p.send("h all\r")
	p.expect(`sees New here`)
	p.send("q\r")
	p.expect("left by q")
	p.expect("dmalloc n0> ")
	p.send("echo short\r")
	p.expect(`\r\nshort\r\n`)
	p.expect("dmalloc n0> ")
	p.send("set pager off\r")
	p.expect("dmalloc n0> ")
	p.send("h all\r")
	p.expect(`\r\nNew here`)
	p.expect("dmalloc n0> ")
	for _, none := range []string{"", "no-such-program"} {
		p = startShell(t, os.DevNull, "NO_COLOR=1", "PAGER="+none)
		p.expect("dmalloc n0> ")
		p.send("h all\r")
		p.expect(`\r\nNew here`)
		p.expect("exit the shell")
	}
}

// The start-up file is a person's: it says where it is wrong, and scripts do not read it unless they are told to.
func TestStartUpFile(t *testing.T) {
	config := t.TempDir()
	file := filepath.Join(config, "dmalloc", "rc")
	if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	text := "\ufeff# mine\r\nset timing on\r\n\r\nset color blue\r\nkill 0\r\nalias say = echo\r\nset output csv"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := startShell(t, os.DevNull, "NO_COLOR=1", "XDG_CONFIG_HOME="+config)
	p.expect(`dmalloc/rc:4: color cannot be "blue":\s+expected\s+one\s+of\s+auto,\s+on,\s+off`)
	p.expect(`dmalloc/rc:5: kill is not allowed\s+in\s+a\s+startup\s+file`)
	p.expect("dmalloc n0> ")
	p.send("set output\r")
	p.expect(`output\r\ncsv|name,value\r\noutput,csv`)
	p.expect(`took [0-9.]+ ms`)
	p.expect("dmalloc n0> ")
	p.send("watch 0.1 --times 1 say hello\r")
	p.expect("hello")

	t.Setenv("XDG_CONFIG_HOME", config)
	if _, out, errs := runOn(t, stub.New(), Options{Commands: []string{"set output"}}); out != "output table\n" || errs != "" {
		t.Errorf("a script read it: %q, %q", out, errs)
	}
	t.Setenv("DMALLOC_RC", file)
	if _, out, _ := runOn(t, stub.New(), Options{Commands: []string{"set output"}}); out != "name,value\noutput,csv\n" {
		t.Errorf("a script did not read it: %q", out)
	}
	if _, out, _ := runOn(t, stub.New(), Options{Commands: []string{"set output"}, Output: "json"}); !strings.HasPrefix(out, "{") {
		t.Errorf("the command line asked for JSON: %q", out)
	}
	t.Setenv("DMALLOC_RC", file+"x")
	if status, _, errs := runOn(t, stub.New(), Options{Commands: []string{"echo on"}}); status != ExitOK || !strings.Contains(errs, "cannot read the startup file") {
		t.Errorf("status %d, %q", status, errs)
	}
}

// A piped shell never touches the history, also where its output is a terminal.
func TestPipedInputWritesNoHistory(t *testing.T) {
	history := filepath.Join(t.TempDir(), "h")
	p := startShell(t, history)
	p.expect(promptShown)
	p.send("exit\r")
	p.awaitExit()
	before, _ := os.ReadFile(history)
	t.Setenv("DMALLOC_HISTORY", history)
	runOn(t, stub.New(), Options{In: strings.NewReader("m 1\nm 2\n")})
	if after, _ := os.ReadFile(history); string(after) != string(before) || string(after) != "exit\n" {
		t.Errorf("history %q became %q", before, after)
	}
}

func Example() {
	h := stub.New()
	Run(context.Background(), Options{Heap: h, Commands: []string{"m 100; w _ 5 hello; r _ 5"}})
	fmt.Println(len(h.Allocs), "allocation")
	// Output:
	// 0x500000001000
	// wrote 5 bytes at 0x500000001000
	// hello
	// 1 allocation
}

// REPL10, for every way in which lines can be waiting.
func TestDecliningStopsAPaste(t *testing.T) {
	t.Parallel()
	const rest = "echo not this\r"
	for _, tt := range []struct {
		name, term, typed, answer, want string
	}{
		{"Ctrl-C", "xterm", "kv drop old; " + rest, "\x03", "the rest of the line was not run"},
		{"Ctrl-D", "xterm", "kv drop old; " + rest, "\x04", "the rest of the line was not run"},
		{"bracketed, Ctrl-C", "xterm", "\x1b[200~kv drop old\r" + rest + rest + "\x1b[201~\r", "\x03", "2 pasted lines not run"},
		{"bracketed, no", "xterm", "\x1b[200~kv drop old\r" + rest + "\x1b[201~\r", "no\r", "1 pasted line not run"},
		{"not bracketed", "xterm", "kv drop old\r" + rest + "echo unfinished", "no\r", "2 pasted lines not run"},
		{"longer than the queue", "xterm", "kv drop old\r" + strings.Repeat(rest, 3000), "no\r", "3000 pasted lines not run"},
		{"dumb, Ctrl-C", "dumb", "kv drop old; " + rest, "\x03", "canceled"},
		{"dumb, paste", "dumb", "kv drop old\r" + rest + "echo unfinished", "no\r", "2 pasted lines not run"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := startShell(t, os.DevNull, "NO_COLOR=1", "TERM="+tt.term)
			p.expect("dmalloc n0> ")
			p.send(tt.typed)
			p.expect("Type yes to continue: ")
			p.send(tt.answer)
			p.expect(tt.want)
			p.expect("dmalloc n0> ")

			p.send("echo alive\r")
			p.expect(`\nalive\r\n`)
			if strings.Contains(p.seen, "\nnot this") {
				t.Errorf("the shell ran a later command, want it to stop: %q", p.seen)
			}
		})
	}
}

// REPL9 and REPL10.
func TestTypeAheadDoesNotAnswer(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, term, typed, answer, outcome string
	}{
		{"declined", "xterm", "kill 1\ry\rm 8\r", "no\r", "nothing was changed"},
		{"confirmed", "xterm", "kill 1\rno\rm 8\r", "yes\r", "node 1 killed"},
		{"after a bracketed paste", "xterm", "\x1b[200~kill 1\rm 4\r\x1b[201~\rno\rm 8\r", "yes\r", "node 1 killed"},
		{"dumb", "dumb", "kill 1\ry\rm 8\r", "no\r", "nothing was changed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			const prompt = "dmalloc n0!?> "
			p := startShell(t, os.DevNull, "NO_COLOR=1", "TERM="+tt.term)
			p.expect(prompt)
			p.send("m 16; kill 2\r")
			p.expect("node 2 killed")
			p.expect(prompt)

			p.send(tt.typed)
			p.expect("Type yes to continue: ")
			p.send(tt.answer)
			p.expect(tt.outcome)
			p.expect("discarded the pending input: 2 pasted lines not run")
			p.expect(prompt)

			p.send("w _ 3 BAD\r")
			p.expect("_ is not set, because `m` was not run")
		})
	}
}
