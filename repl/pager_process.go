package repl

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"dmalloc/repl/internal/format"
)

// defaultPager is used if PAGER is not set. The options in LESS make it exit if the text fits on one screen, show colors, and leave
// the text on the screen. -Ps replaces its prompt, a bare colon, with one of the form ?eAT THE END:ELSEWHERE.
const (
	defaultPager       = "less"
	defaultLessOptions = "LESS=FRXPs?eEnd of the output:Press Space for more.; press q to return to the shell"
)

// maxReplay is how much output is kept for the case that the pager fails to start. It is more than the pipes of a broken
// pipeline can swallow.
const maxReplay = 1 << 20

// The exit statuses with which sh reports a command that it could not run.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

var errNoPager = errors.New("no pager")

// pagerScript returns the argument of `sh -c` that runs the user's pager. An empty PAGER means no pager.
func pagerScript() (string, error) {
	command, chosen := os.LookupEnv("PAGER")
	if !chosen {
		if _, err := exec.LookPath(defaultPager); err != nil {
			return "", err
		}
		command = defaultPager
	}

	switch {
	case strings.TrimSpace(command) == "":
		return "", errNoPager
	case strings.ContainsAny(command, "|&;(){}=\n"):
		// sh must outlive Ctrl-C, or the prompt would return while a program of the pipeline still has the terminal.
		return "trap : INT QUIT; " + command, nil
	}
	return "exec " + command, nil // so that signals reach the program itself
}

// startPager runs the pager on the shell's terminal. Ctrl-C goes to the pager, and ends neither the shell nor the cluster.
func (s *Shell) startPager(ctx context.Context) (_ io.WriteCloser, wait func(), _ error) {
	script, err := pagerScript()
	if err != nil {
		return nil, nil, err
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", script)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it restores the terminal
	cmd.Stdout = s.Options.Out
	cmd.Stderr = s.Options.Err
	cmd.Env = os.Environ()
	if _, ok := os.LookupEnv("LESS"); !ok {
		cmd.Env = append(cmd.Env, defaultLessOptions)
	}

	back := s.lend()
	p, err := startPagerProcess(cmd)
	if err != nil {
		back()
		return nil, nil, err
	}
	wait = func() {
		failed := p.wait()
		back()
		if failed {
			s.Console.Say(format.Yellow, "the pager did not start, so the output was printed directly; correct PAGER, or run `set pager off`")
		}
	}
	return p, wait, nil
}

// pagerProcess is the input of a running pager. If the pager turns out not to have started, it prints the output itself.
//
// sh starts whatever its command is, so that shows only when it exits: it has not found a program, or nobody has read a byte.
type pagerProcess struct {
	cmd    *exec.Cmd
	in     *os.File      // the writing end of the pager's standard input
	unread *os.File      // the reading end, which stays open to see what the pager has left in the pipe
	exited chan struct{} // closed when cmd has been waited for

	written int    // bytes that the pipe has taken
	replay  []byte // those bytes, while they are at most maxReplay

	ended  bool // wait has returned
	failed bool // the pager did not start, so output goes to the terminal
}

// startPagerProcess starts cmd. The caller must call Close and then wait.
func startPagerProcess(cmd *exec.Cmd) (*pagerProcess, error) {
	unread, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.Stdin = unread
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, in.Close(), unread.Close())
	}

	p := &pagerProcess{cmd: cmd, in: in, unread: unread, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // wait looks at the status
		// The pipe cannot break while its reading end is open here, so a deadline stops the writer.
		_ = in.SetWriteDeadline(time.Now())
	}()
	return p, nil
}

// Write fails if the user has left the pager.
func (p *pagerProcess) Write(b []byte) (int, error) {
	if p.failed {
		return p.cmd.Stdout.Write(b)
	}

	n, err := p.in.Write(b)
	p.written += n
	if p.written <= maxReplay {
		p.replay = append(p.replay, b[:n]...)
	}
	if err == nil {
		return n, nil
	}

	_ = p.Close() // it may be closed already
	if failed := p.wait(); !failed {
		return n, err
	}
	rest, err := p.cmd.Stdout.Write(b[n:])
	return n + rest, err
}

// Close ends the pager's input.
func (p *pagerProcess) Close() error { return p.in.Close() }

// wait waits for the pager to exit. If it has failed to start, wait prints what was sent to it.
func (p *pagerProcess) wait() (failed bool) {
	if p.ended {
		return p.failed
	}
	p.ended = true
	<-p.exited

	left, _ := io.Copy(io.Discard, p.unread) // after an error, the pager counts as having read the rest
	_ = p.unread.Close()

	status := p.cmd.ProcessState.ExitCode()
	interrupted := status < 0 // by a signal
	notRun := status == exitNotFound || status == exitNotExecutable
	readNothing := int(left) == p.written
	p.failed = !interrupted && (notRun || readNothing) && p.written <= maxReplay
	if p.failed {
		_, _ = p.cmd.Stdout.Write(p.replay) // there is nowhere to report a failure of the terminal
	}
	return p.failed
}
