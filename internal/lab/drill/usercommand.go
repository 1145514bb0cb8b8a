package drill

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/lab/history"
)

// UserProcess is the user's program while it runs. supervisor.Process implements it.
type UserProcess interface {
	Done() <-chan struct{}
	Terminate()
	// Kill ends whatever still runs, and returns how the program ended.
	Kill() (syscall.WaitStatus, error)
}

// terminateGrace is how long the user's program may take to exit after SIGTERM.
const terminateGrace = 5 * time.Second

// CommandResult is how the user's program ended.
type CommandResult struct {
	Status     int    `json:"status"`           // its exit status; 128 plus the signal's number if a signal ended it
	Signal     string `json:"signal,omitempty"` // the signal that ended it
	RanMS      int64  `json:"ran_ms"`
	Early      bool   `json:"early"`      // it ended before the faults did
	Terminated bool   `json:"terminated"` // the drill sent it SIGTERM
}

func (c *CommandResult) String() string {
	text := fmt.Sprintf("the command exited with status %d", c.Status)
	if c.Signal != "" {
		text = "the command was terminated by " + c.Signal
	}
	text += fmt.Sprintf(" after %v", (time.Duration(c.RanMS) * time.Millisecond).Round(100*time.Millisecond))
	switch {
	case c.Early:
		text += ", before the faults ended"
	case c.Terminated:
		text += "; it was still running at the end of the drill and was sent SIGTERM"
	}
	return text
}

// userCommand watches the user's program (DRILL93).
type userCommand struct {
	process UserProcess
	began   time.Time
	ended   chan time.Time // receives one value
}

func watchCommand(p UserProcess) *userCommand {
	c := &userCommand{process: p, began: time.Now(), ended: make(chan time.Time, 1)}
	go func() { // finish waits for it
		<-p.Done()
		c.ended <- time.Now()
	}()
	return c
}

// finish gives the program the time patience to exit, then sends it SIGTERM, and finally kills it. early says that it ended
// before the faults did.
func (c *userCommand) finish(
	ctx context.Context, patience time.Duration, early bool,
) (*CommandResult, []history.Finding) {
	out := &CommandResult{Early: early}
	// The process's Done channel serves as the stop signal, so each sleep ends as soon as the program exits.
	sleepUnlessStopped(ctx, c.process.Done(), patience)
	if !closed(c.process.Done()) {
		out.Terminated = true
		c.process.Terminate()
		sleepUnlessStopped(context.WithoutCancel(ctx), c.process.Done(), terminateGrace)
	}

	status, err := c.process.Kill()
	ended := <-c.ended
	out.RanMS = ended.Sub(c.began).Milliseconds()
	out.Status = status.ExitStatus()
	if status.Signaled() {
		out.Status = 128 + int(status.Signal())
		out.Signal = unix.SignalName(status.Signal())
	}

	failure := func(text string) []history.Finding {
		return []history.Finding{{Check: history.CommandFailed, Text: text}}
	}
	switch {
	case err != nil:
		return nil, failure(fmt.Sprintf("the command's exit status is unknown: %v", err))
	case out.Status == 0:
		return out, nil
	case out.Terminated:
		const advice = "; only exit status 0 passes, so make it exit with 0 on SIGTERM, or give it more time with --for"
		return out, failure(out.String() + advice)
	}
	return out, failure(out.String())
}
