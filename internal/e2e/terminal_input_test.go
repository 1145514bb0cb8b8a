//go:build long

package e2e

import (
	"context"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/creack/pty"
)

// A terminal whose input ends while the cluster starts, as that of script -c with no input does, leaves no cluster behind.
func TestInputEndsDuringTheStart(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	cmd := exec.CommandContext(ctx, binary, "up", "-n", "1", "--http", "127.0.0.1:0") // free ports: another test may have the usual ones
	cmd.Env = append(os.Environ(), "HOME="+dir, "TMPDIR="+dir)
	terminal, err := pty.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	if _, err := terminal.WriteString("\x04"); err != nil {
		t.Fatal(err)
	}
	said, _ := io.ReadAll(terminal) // ends with an error when the other side is closed
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, said)
	}
	if left := processes(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
