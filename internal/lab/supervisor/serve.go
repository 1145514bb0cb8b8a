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

// Serve is the main function of the supervisor process, and runs the program argv. Only the goroutine that calls Serve reaps
// children and signals them, so it never signals a process ID that has been reused.
func Serve(argv []string) error {
	syscall.CloseOnExec(statusFD) // the program must not inherit it
	status := json.NewEncoder(os.NewFile(statusFD, "status"))
	exited := make(chan os.Signal, 1)
	quit := make(chan os.Signal, 1)
	signal.Notify(exited, syscall.SIGCHLD)
	signal.Notify(quit, platform.StopSignals(os.Interrupt)...)

	pid, err := launch(argv)
	if err != nil {
		return status.Encode(report{Error: err.Error()})
	}
	_ = status.Encode(report{}) // reports the start; if the caller is gone, the closed control pipe ends the loop below

	terminate := make(chan struct{})
	go readControl(terminate) // ends with the process

	// Reap orphans until the program ends, the control pipe closes, or a signal tells the supervisor to quit.
	c := &children{program: pid}
	for running := true; running && !c.ended; {
		select {
		case <-exited:
			for more := true; more; {
				more = c.reap(syscall.WNOHANG)
			}
		case _, running = <-terminate: // a value asks for SIGTERM, and a close ends the loop
			if running {
				_ = syscall.Kill(-pid, syscall.SIGTERM) // fails only if the program has left its group; SIGKILL follows
			}
		case <-quit:
			running = false
		}
	}

	// Kill until no child is left, because each death may add more orphans.
	for more := true; more; {
		platform.KillChildren(pid)
		more = c.reap(0)
	}
	return status.Encode(report{Status: c.status})
}

// readControl sends on terminate for each byte from the control pipe, and closes terminate when the pipe closes.
func readControl(terminate chan<- struct{}) {
	defer close(terminate)
	b := make([]byte, 1)
	for {
		if _, err := os.Stdin.Read(b); err != nil {
			return
		}
		terminate <- struct{}{}
	}
}

// launch makes this process a subreaper, and starts the program.
func launch(argv []string) (pid int, err error) {
	if err := platform.AdoptOrphans(); err != nil {
		return 0, fmt.Errorf("become a subreaper: %w", err)
	}
	runtime.LockOSThread() // the parent-death signal is tied to the thread that forks
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = platform.ChildAttr() // its own process group and, on Linux, the parent-death signal
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	return cmd.Process.Pid, nil
}

// children are the program and its orphans.
type children struct {
	program int                // its process id
	ended   bool               // the program has been reaped
	status  syscall.WaitStatus // how the program ended
}

// reap collects one child that has ended, and reports whether there may be more. With options 0 it waits for a child to end, and
// with WNOHANG it does not.
func (c *children) reap(options int) bool {
	var status syscall.WaitStatus
	pid, err := syscall.Wait4(-1, &status, options, nil)
	if pid == c.program && !c.ended {
		c.ended = true
		c.status = status
	}
	return pid > 0 || errors.Is(err, syscall.EINTR)
}
