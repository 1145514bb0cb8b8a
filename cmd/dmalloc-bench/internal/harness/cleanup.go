package harness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// ComparePrefix is the name prefix of a comparison's temporary directory.
const ComparePrefix = "dmalloc-compare-"

// tempDir creates a directory, which remove deletes. If this process exits or is killed before that, a helper process deletes it.
func (p Programs) tempDir() (dir string, remove func(), err error) {
	dir, err = os.MkdirTemp("", ComparePrefix)
	if err != nil {
		return "", nil, err
	}

	cmd := exec.Command(p.Self, "tidy", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it must not receive the terminal's Ctrl-C, and must outlive this process
	alive, err := cmd.StdinPipe()                         // nothing is written; the helper only waits for the pipe to close
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return "", nil, errors.Join(fmt.Errorf("start the cleanup process: %w", err), os.Remove(dir))
	}

	remove = func() {
		_ = os.RemoveAll(dir) // the helper tries again
		_ = alive.Close()
		_ = cmd.Wait()
	}
	return dir, remove, nil
}

// Tidy is the child side of tempDir. It waits for end-of-file on alive, and then deletes the directory.
func Tidy(alive io.Reader, dir string) error {
	_, _ = io.Copy(io.Discard, alive) // returns when the parent exits and the pipe closes

	// Retry, because the kernel may still be killing processes that write to the directory.
	for range 100 {
		if err := os.RemoveAll(dir); err == nil {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("cannot delete %s", dir)
}
