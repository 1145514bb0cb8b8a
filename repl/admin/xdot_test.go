package admin_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/repl"
	"dmalloc/repl/internal/stub"
)

// xdotShell runs a script with an xdot that is the given shell script, or without xdot. It returns the shell's output.
func xdotShell(t *testing.T, xdot string, script *os.File, commands ...string) (status int, output string) {
	t.Helper()
	bin, tmp := t.TempDir(), t.TempDir()
	if xdot != "" {
		if err := os.WriteFile(filepath.Join(bin, "xdot"), []byte("#!/bin/sh\nPATH=/bin:/usr/bin\n"+xdot), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin)
	t.Setenv("TMPDIR", tmp)
	var out, errs strings.Builder
	d := newDrawn()
	o := repl.Options{Heap: stub.New(), Grapher: d.draw, Watcher: d.watch, Out: &out, Err: &errs, Commands: commands}
	if script != nil {
		o.In, o.Script = script, "-"
	}
	status = repl.Run(t.Context(), o)
	if left, _ := os.ReadDir(tmp); len(left) > 0 {
		t.Errorf("the shell left %v behind", left)
	}
	return status, out.String() + errs.String()
}

// A kind of graph is not a file name. It opens one window, which closes with the shell.
func TestGraphOpensXdot(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("DISPLAY", ":0")
	// The shell's input ends when xdot has read its file and says so on this pipe.
	if out, err := exec.Command("mkfifo", "input").CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	input, err := os.OpenFile("input", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	status, out := xdotShell(t, `cat "$1" >>shown; echo exit >input; exec sleep 600`, input, "graph cluster; graph cluster; graph ./elections")
	if status != repl.ExitOK || content(t, "shown") != "cluster " || !strings.Contains(out, "xdot already shows the cluster graph") || content(t, "elections") != "allocations " {
		t.Errorf("status %d, xdot showed %q:\n%s", status, content(t, "shown"), out)
	}
	if _, err := os.Stat("cluster"); err == nil {
		t.Error("`graph cluster` wrote a file named cluster")
	}
}

func TestGraphWithoutXdot(t *testing.T) {
	t.Setenv("DISPLAY", "")
	t.Setenv("WAYLAND_DISPLAY", "")
	for xdot, want := range map[string]string{"": "xdot is not installed; install it with `", "exit 1": "xdot failed: "} {
		if _, out := xdotShell(t, xdot, nil, "graph"); !strings.Contains(out, want) || !strings.Contains(out, "`graph allocations.dot allocations`") {
			t.Errorf("with the xdot %q: %s", xdot, out)
		}
	}
}
