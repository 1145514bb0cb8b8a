package rig

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// ComparePrefix is the name prefix of a comparison's temporary directory.
const ComparePrefix = "dmalloc-compare-"

// cleaner is a helper process that deletes a directory after this process exits, even if it is killed.
type cleaner struct {
	cmd   *exec.Cmd
	alive io.Closer
}

func startCleaner(program, dir string) (*cleaner, error) {
	cmd := exec.Command(program, "bench", "tidy", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it must not receive the terminal's Ctrl-C, and must outlive this process
	alive, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the cleanup process: %w", err)
	}
	return &cleaner{cmd, alive}, nil
}

func (t *cleaner) end() {
	_ = t.alive.Close()
	_ = t.cmd.Wait()
}

// Tidy is the child side of startCleaner. It waits for end-of-file on alive, and then deletes the directory.
func Tidy(alive io.Reader, dir string) error {
	_, _ = io.Copy(io.Discard, alive) // returns when the parent exits and the pipe closes
	for range 100 {                   // the kernel may still be ending processes that write there
		if err := os.RemoveAll(dir); err == nil {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("cannot delete %s", dir)
}
