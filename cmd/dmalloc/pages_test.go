package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/testing/manual"
)

// Every command line of the program that a page shows has a command and flags that exist.
func TestPagesFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "script.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, b := range manual.OfKind(t, "../..", "sh") {
		if out, err := exec.Command("sh", "-n", "-c", b.Text()).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", b, err, out)
		}
		for _, line := range b.ShellLines() {
			if !strings.HasPrefix(line, "dmalloc ") {
				continue
			}
			cmd := exec.Command("sh", "-c", `PATH=/nonexistent; exec 3>&1; dmalloc() { printf '%s\n' "$@" >&3; }; `+line)
			cmd.Dir = dir
			out, err := cmd.Output() // fails if the line also runs another program, which need not be installed
			if len(out) == 0 {
				t.Errorf("%s: %s: %v", b.Page, line, err)
				continue
			}
			command, rest, err := root().Find(strings.Split(strings.TrimSuffix(string(out), "\n"), "\n"))
			if err == nil {
				err = command.ParseFlags(rest)
			}
			if err == nil && !command.Runnable() {
				err = os.ErrInvalid
			}
			if err == nil && command.Args != nil {
				err = command.Args(command, command.Flags().Args())
			}
			if err != nil {
				t.Errorf("%s: %s: %v", b.Page, line, err)
			}
		}
	}
}
