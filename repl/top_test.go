package repl

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"charm.land/cvt"
	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/testing/slow"
)

// screenSession looks at a whole screen, not at the bytes that draw it.
type screenSession struct {
	t      *testing.T
	tty    *os.File
	cmd    *exec.Cmd
	screen *cvt.SafeEmulator
	drawn  chan struct{} // something was; closed at the end
	fresh  unix.Termios  // how the terminal was set before the program started
}

// startOnScreen starts this test program as a shell, or as `dmalloc top`, on a terminal with a screen.
func startOnScreen(t *testing.T, what string, env ...string) *screenSession {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), append([]string{childVariable + "=" + what, "DMALLOC_HISTORY=" + os.DevNull, "TERM=xterm-256color", "LC_ALL=C.UTF-8", "XDG_CONFIG_HOME=" + t.TempDir()}, env...)...)
	terminal, slave, err := pty.Open()
	if err != nil {
		t.Skip("no pseudo-terminal here:", err)
	}
	defer slave.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	v := &screenSession{t: t, tty: terminal, cmd: cmd, screen: cvt.NewSafeEmulator(80, 24), drawn: make(chan struct{}, 1)}
	v.resize(80, 24)
	v.fresh = v.state()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(terminal, v.screen) }() // answers to what the program asks the terminal
	go func() {
		defer close(v.drawn)
		buf := make([]byte, 1<<16)
		for {
			n, err := terminal.Read(buf)
			_, _ = v.screen.Write(buf[:n])
			if err != nil {
				return
			}
			select {
			case v.drawn <- struct{}{}:
			default:
			}
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = terminal.Close()
		_ = v.screen.Close()
	})
	return v
}

func (v *screenSession) resize(width, height uint16) {
	v.t.Helper()
	v.screen.Resize(int(width), int(height))
	if err := pty.Setsize(v.tty, &pty.Winsize{Rows: height, Cols: width}); err != nil {
		v.t.Fatal(err)
	}
}

var looks = regexp.MustCompile(`\x1b\[[0-9;:]*m`)

func (v *screenSession) text() string { return looks.ReplaceAllString(v.screen.Render(), "") }

// expect waits until the screen fits a pattern.
func (v *screenSession) expect(pattern string) {
	v.t.Helper()
	re, end := regexp.MustCompile(pattern), time.After(30*time.Second)
	for !re.MatchString(v.text()) {
		select {
		case _, ok := <-v.drawn:
			if !ok && !re.MatchString(v.text()) {
				v.t.Fatalf("the program ended before %q; the screen:\n%s", pattern, v.text())
			}
		case <-end:
			v.t.Fatalf("waited in vain for %q; the screen:\n%s", pattern, v.text())
		}
	}
}

func (v *screenSession) send(keys string) {
	v.t.Helper()
	if _, err := v.tty.WriteString(keys); err != nil {
		v.t.Fatal(err)
	}
}

// state is how the terminal is set.
func (v *screenSession) state() unix.Termios {
	v.t.Helper()
	s, err := platform.TerminalMode(int(v.tty.Fd()))
	if err != nil {
		v.t.Fatal(err)
	}
	return *s
}

// The shell lends its terminal to the view and gets it back. Each key does what the foot says.
func TestTop(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	v := startOnScreen(t, "1")
	v.expect(`dmalloc n0> `)
	v.send("echo before\r")
	v.expect(`before\s+dmalloc n0> `)
	before := v.state()
	v.send("top\r")
	v.expect(`HEALTHY +3 nodes`)
	v.expect(`>0 +alive`)
	v.expect(`tab view  b break .*\? help  q quit`)
	for _, x := range []struct{ keys, want string }{
		{"k", `the fault keys are disabled; press b to enable them`},
		{"\x1b[B", `>1 +alive`},
		{"b", `Without node 1, company 1 would lose its majority`},
		{"k", `Without node 1, company 1 would lose its majority and be unavailable until\s+an\s+owner returns. Kill it\?`},
		{"n", `nothing was changed`},
		{"ky", `node 1 killed for 30s[^$]*>1 +dead|>1 +dead[^$]*node 1 killed for 30s`},
		{"r", `node 1 restarted`},
		{"py", `node 1 paused for 30s`},
		{"ff", `f for 10 min`},
		{"\x1b[A", `>0 +alive`},
		{"c", `fault \d: partition 0\|1,2, for another 10m`},
		{"h", `ended fault \d`},
		{"b", `b break`},
		{"\t", `address space`},
		{"\x1b[B\x1b[B", `company 1: healthy, led by node 1`},
		{"\t", `node 2 is \^\[\[31mback`},
		{"\t", `no injected faults`},
		{"\x1a", `cannot suspend`},
		{"?", `owners of a company:`},
		{"\x1b[Z", `no injected faults|node 2 is`},
		{"\t\t", `>0 +alive`},
		{"\x1b[D", `REWOUND`},
		{"k", `the view is rewound`},
		{" ", `tab view  b break`},
	} {
		v.send(x.keys)
		v.expect(x.want)
	}
	v.resize(40, 12)
	v.expect(`^ HEALTHY  12 ops/s  p99 300 µs\s*\n 3 nodes`)
	v.resize(100, 30)
	v.expect(`HEALTHY  3 nodes, 1 company, all replicas available {10}`)
	v.send("\x03")
	v.expect(`top\s+dmalloc n0!> \s*$`)
	if v.screen.IsAltScreen() || v.screen.CursorHidden() {
		t.Error("the screen was not given back")
	}
	v.send("echo after\r")
	v.expect(`after\s+dmalloc n0!> `)
	if after := v.state(); after != before {
		t.Errorf("the terminal is %+v, and was %+v", after, before)
	}
}

// The terminal is given back, whatever ends the program.
func TestTopEnds(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	for name, end := range map[string]func(v *screenSession){
		"q":       func(v *screenSession) { v.send("q") },
		"Ctrl-C":  func(v *screenSession) { v.send("\x03") },
		"SIGTERM": func(v *screenSession) { _ = v.cmd.Process.Signal(syscall.SIGTERM) },
		"a panic": func(v *screenSession) { v.send("b\x1b[B\x1b[Bk") }, // a watch that fails once node 2 is dead
	} {
		t.Run(name, func(t *testing.T) {
			v := startOnScreen(t, "top")
			before := v.fresh
			v.expect(`HEALTHY +3 nodes`)
			if v.state() == before {
				t.Error("single keys do not count")
			}
			end(v)
			for range v.drawn { // until it is over
			}
			if after := v.state(); after != before {
				t.Errorf("the terminal is %+v, and was %+v", after, before)
			}
			if v.screen.IsAltScreen() || v.screen.CursorHidden() {
				t.Error("the screen was not given back")
			}
			if strings.Contains(name, "panic") != strings.Contains(v.text(), "error: internal error in `top`: planted") {
				t.Errorf("the screen:\n%s", v.text())
			}
		})
	}
}

// A terminal without escape codes gets advice.
func TestTopOnADumbTerminal(t *testing.T) {
	t.Parallel()
	v := startOnScreen(t, "top", "TERM=dumb")
	v.expect("run `top --once` to print a single frame")
}
