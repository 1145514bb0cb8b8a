package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"dmalloc/internal/preload/ctlsock"
)

// Verb is the hidden subcommand of dmalloc that calls Serve.
const Verb = "supervise"

// killWait bounds the wait for processes that SIGKILL does not end, such as those of another user.
const killWait = 10 * time.Second

// report is what the supervisor writes to the status pipe: once when the program has started, and once when it has ended.
type report struct {
	Error  string
	Status syscall.WaitStatus
}

// Process is a supervised program.
type Process struct {
	supervisor *os.Process
	control    io.WriteCloser // a byte requests SIGTERM; closing it kills the program
	done       chan struct{}  // closed when all processes are gone and the fields below are set
	status     syscall.WaitStatus
	err        error
}

// Start runs a program with the given environment and no input. Both of its outputs go to out.
func Start(argv, env []string, out *os.File) (*Process, error) {
	statusIn, statusOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	cmd := ctlsock.Self(append([]string{Verb, "--"}, argv...)...) // runs this executable
	cmd.Env = env
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.ExtraFiles = []*os.File{statusOut}                // becomes descriptor 3, where Serve expects it
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C then reaches only the caller, which decides what to do
	control, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	_ = statusOut.Close() // the supervisor has its own copy
	if err != nil {
		_ = statusIn.Close()
		return nil, err
	}

	reports := json.NewDecoder(statusIn)
	nextReport := func() (syscall.WaitStatus, error) {
		var r report
		if err := reports.Decode(&r); err != nil {
			return 0, fmt.Errorf("its supervisor exited unexpectedly: %w", err)
		}
		if r.Error != "" {
			return 0, errors.New(r.Error)
		}
		return r.Status, nil
	}
	release := func() {
		_ = cmd.Wait() // the reports say how it went
		_ = statusIn.Close()
	}

	// The first report says whether the program has started, and the second how it ended.
	if _, err := nextReport(); err != nil {
		release()
		return nil, err
	}

	p := &Process{supervisor: cmd.Process, control: control, done: make(chan struct{})}
	go func() { // Kill waits for it
		defer close(p.done)
		p.status, p.err = nextReport()
		release()
	}()
	return p, nil
}

// Done is closed when the program and all its descendants have ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Terminate sends SIGTERM to the program's process group.
func (p *Process) Terminate() {
	_, _ = p.control.Write([]byte{0}) // it fails only if the program has ended
}

// Kill ends the program and its descendants if they still run, and returns how the program ended.
func (p *Process) Kill() (syscall.WaitStatus, error) {
	_ = p.control.Close() // it may be closed already
	giveUp := time.AfterFunc(killWait, func() { _ = p.supervisor.Kill() })
	defer giveUp.Stop()
	<-p.done
	return p.status, p.err
}
