package rig

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// ComparePrefix begins the name of the directory that a comparison has for its files.
const ComparePrefix = "dmalloc-compare-"

// tidying is a process that deletes a directory when this one is gone, however it went.
type tidying struct {
	cmd   *exec.Cmd
	alive io.Closer
}

func tidyAfter(program, dir string) (*tidying, error) {
	cmd := exec.Command(program, "bench", "tidy", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it is not to get the terminal's Ctrl-C, and outlives us
	alive, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the cleanup process: %w", err)
	}
	return &tidying{cmd, alive}, nil
}

func (t *tidying) end() {
	_ = t.alive.Close()
	_ = t.cmd.Wait()
}

// Tidy is the other side of tidyAfter: it waits for the end of alive, then deletes the directory.
func Tidy(alive io.Reader, dir string) error {
	_, _ = io.Copy(io.Discard, alive) // ends with the process that has the other end
	for range 100 {                   // the kernel may still be ending processes that write there
		if err := os.RemoveAll(dir); err == nil {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("cannot delete %s", dir)
}
