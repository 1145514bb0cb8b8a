//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/sys/platform"
)

func TestScriptFindsTheOnlyLocalCluster(t *testing.T) {
	if !platform.Native || os.Getenv(tagsVariable) == "portable" {
		t.Skip("this system has no control sockets")
	}
	t.Parallel()
	dir, err := os.MkdirTemp("/tmp", "dmalloc-run-") // short enough for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	// With both variables equal, no other directory is searched, so the other clusters of this machine are invisible.
	isolated := func(args ...string) *exec.Cmd {
		return exec.Command("env", slices.Concat([]string{"-u", "DMALLOC_CONNECT", "XDG_RUNTIME_DIR=" + dir, "RUNTIME_DIRECTORY=" + dir}, args)...)
	}
	expect := func(status int, says string, args ...string) {
		t.Helper()
		var said strings.Builder
		cmd := isolated(args...)
		cmd.Stdin, cmd.Stderr = strings.NewReader("echo ran\n"), &said
		out, _ := cmd.Output()
		if cmd.ProcessState.ExitCode() != status || !strings.Contains(said.String(), says) || (string(out) == "ran\n") != (status == exitOK) {
			t.Errorf("%s: %v, printed %q and said %q; want status %d and %q", args, cmd.ProcessState, out, &said, status, says)
		}
	}
	up := func() string {
		return drive(t, t.TempDir(), isolated(binary, "up", "-q", "-o", "json", "-n", "1")).do("nodes").Nodes[0].Address
	}

	first := up()
	expect(exitOK, " at "+first, binary, "shell", "--timeout=1m")
	expect(exitUsage, "no cluster address", binary, "shell", "--connect=")
	expect(exitUsage, "no cluster address", binary, "shell", "--data=")
	expect(exitUsage, "no cluster address", "DMALLOC_CONNECT=", binary, "shell")

	published, _ := filepath.Glob(dir + "/dmalloc/*.address")
	for _, file := range published { // as if another cluster had taken the port of a dead node
		writeExample(t, file, start(t, "-n", "1").do("nodes").Nodes[0].Address)
	}
	expect(exitNoCluster, "now belongs to cluster", binary, "shell", "--timeout=1m")

	expect(exitUsage, " at "+up(), binary, "shell")
}
