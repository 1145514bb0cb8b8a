//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Dragonboat would panic on these files. The second is in the node's own working directory.
func TestDragonboatSettingsAreIgnored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"dragonboat-hard-settings.json", "data/node-0/dragonboat-soft-settings.json"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("not JSON"), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(binary, upArgs("m 8", "-n", "1", "--data", "data")...)
		cmd.Dir = dir
		expect(t, cmd, exitOK, "0x")
	}
}

func TestUnsearchableWorkingDirectory(t *testing.T) {
	t.Parallel()
	user := newOtherUser(t)
	dir := filepath.Join(user.home, "closed")
	// A process cannot enter such a directory, so the shell closes it from inside.
	inside := func(args ...string) *exec.Cmd {
		cmd := user.command("", args...)
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `d=$(mktemp -d "$0.XXXX") && cd "$d" && chmod 0 . && exec "$@"`, dir}, cmd.Args...)
		return cmd
	}
	expect(t, inside(upArgs("m 8", "-n", "1", "--data", filepath.Join(user.home, "data"))...), exitOK, "0x")
	// Relative paths must not lead anywhere else.
	for _, path := range []string{"version", "../etc/passwd", "etc/passwd"} {
		expect(t, inside("up", "--hostfile", path), exitUsage, "permission denied")
	}
	if left, _ := filepath.Glob(filepath.Join(user.home, "dmalloc-cwd-*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
