//go:build long

package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dmalloc/certs"
)

// SIGHUP applies a new token file, and an invalid one changes nothing. A crash does not look like an invalid configuration.
func TestReloadAndCrash(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := newFleet(t, 1, "--token-file", writeTokens(t, dir, "old\n"))
	status := func(token string) int {
		status, _, _ := request(t, "GET", f.url(0)+"/v1", "", token, nil)
		return status
	}
	reload := func(tokens, logs string) {
		t.Helper()
		writeTokens(t, dir, tokens)
		_ = f.running[0].Process.Signal(syscall.SIGHUP)
		f.awaitLog(0, logs)
	}
	f.start(0)
	f.awaitLog(0, "node is ready")
	reload("new role:wrong\n", "invalid role")
	reload("new role:read-only\n", "no token with full access")
	if status("old") != http.StatusOK || status("new") != http.StatusUnauthorized {
		t.Error("an invalid file has changed the tokens")
	}
	reload("new\n", "tokens reloaded")
	if status("old") != http.StatusUnauthorized || status("new") != http.StatusOK {
		t.Error("the new file is not in use")
	}
	node := f.running[0]
	_ = node.Process.Signal(syscall.SIGABRT) // the runtime handles it like a fatal error
	f.wait(0)
	if s := node.ProcessState.Sys().(syscall.WaitStatus); s.Signal() != syscall.SIGABRT || !strings.Contains(f.log(0), "goroutine ") {
		t.Errorf("a crash ends with %v, or without a stack", node.ProcessState)
	}

	if err := certs.Make(filepath.Join(dir, "certs"), []string{f.ip(0)}, 1); err != nil {
		t.Fatal(err)
	}
	f.run(0, f.command(0, "--certs", filepath.Join(dir, "certs")))
	f.awaitLog(0, "node is ready")
	reload("new\n", "certificates reloaded")
	if err := os.Chmod(filepath.Join(dir, "certs", "node-0.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	reload("new\n", "cannot reload the certificates")
	f.stop(0)
}

// A node whose files are deleted says so and exits, instead of acknowledging writes or crashing during its shutdown.
func TestDeletedFiles(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	f.start(0)
	f.awaitLog(0, "node is ready")
	node := f.running[0]
	if err := os.Rename(f.data(0), f.data(0)+".moved"); err != nil {
		t.Fatal(err)
	}
	f.wait(0)
	if node.ProcessState.ExitCode() != exitFailed || !strings.Contains(f.log(0), "deleted or moved") {
		t.Errorf("the node ends with %v:\n%s", node.ProcessState, f.log(0))
	}
}

// A supervisor must try again when a disk is full or read-only.
func TestStartOnABadDisk(t *testing.T) {
	t.Parallel()
	if err := exec.Command("unshare", "-rm", "mount", "-t", "tmpfs", "none", t.TempDir()).Run(); err != nil {
		t.Skipf("this needs a mount namespace: %v", err)
	}
	for says, spoil := range map[string]string{"no space left": "! head -c 1M /dev/zero >filler", "read-only": `mount -o remount,ro "$0"`} {
		f := newFleet(t, 1)
		script := `mount -t tmpfs -o size=64k none "$0"; cd "$0"; ` + spoil + `; exec "$@"`
		expect(t, commandOf([]string{"unshare", "-rm", "sh", "-ec", script, f.dir}, f.command(0).Args), exitFailed, says)
	}
}
