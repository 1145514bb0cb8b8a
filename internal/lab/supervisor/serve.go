package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"dmalloc/internal/sys/platform"
)

// statusFD is the descriptor of the status pipe. The control pipe is standard input.
const statusFD = 3

// Serve is the supervisor process. Only its own goroutine reaps children and signals them, so it never signals a process id that
// has been reused.
func Serve(argv []string) error {
	syscall.CloseOnExec(statusFD)
	status := json.NewEncoder(os.NewFile(statusFD, "status"))
	exited, quit := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(exited, syscall.SIGCHLD)
	signal.Notify(quit, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	pid, err := launch(argv)
	if err != nil {
		return status.Encode(report{Error: err.Error()})
	}
	_ = status.Encode(report{}) // if the caller is gone, the control pipe is closed too

	orders := make(chan struct{})
	go func() { // ends with the process
		defer close(orders)
		for b := make([]byte, 1); ; orders <- struct{}{} {
			if _, err := os.Stdin.Read(b); err != nil {
				return
			}
		}
	}()
	c := &children{program: pid}
	for running := true; running && !c.ended; {
		select {
		case <-exited:
			for c.reap(syscall.WNOHANG) {
			}
		case _, running = <-orders:
			if running {
				_ = syscall.Kill(-pid, syscall.SIGTERM) // fails only if the program has left its group; SIGKILL follows
			}
		case <-quit:
			running = false
		}
	}
	for platform.KillChildren(pid); c.reap(0); platform.KillChildren(pid) { // each death may hand us more orphans
	}
	return status.Encode(report{Status: c.status})
}

func launch(argv []string) (pid int, err error) {
	if err := platform.AdoptOrphans(); err != nil {
		return 0, fmt.Errorf("become a subreaper: %w", err)
	}
	runtime.LockOSThread() // the parent-death signal is tied to the thread that forks
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = platform.ChildAttr()
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	return cmd.Process.Pid, nil
}

// children are the program and its orphans.
type children struct {
	program int
	ended   bool
	status  syscall.WaitStatus
}

// reap collects one child that has ended, and reports whether there may be more.
func (c *children) reap(options int) bool {
	var status syscall.WaitStatus
	pid, err := syscall.Wait4(-1, &status, options, nil)
	if pid == c.program && !c.ended {
		c.ended, c.status = true, status
	}
	return pid > 0 || errors.Is(err, syscall.EINTR)
}
