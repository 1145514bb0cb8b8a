package repl

import (
	"context"

	"dmalloc/internal/sys/wait"
)

// Call is a running command.
type Call struct {
	Command
	Ctx      context.Context
	sh       *Shell
	Progress *Progress
	OnNode   bool // the user has chosen the node, with `on`

	// These let the timeout start again after the user has answered a question.
	untimed   context.Context // Ctx without its deadline, which ends with the command or at Ctrl-C; nil if there is no timeout to restart
	restarted context.Context // the context with the new deadline; nil unless restartTimeout has made one
}

// run calls the command's function. A panic in it is returned as its error.
func (c *Call) run() (r Result, err error) {
	err = CatchPanic(func() (err error) {
		if err := c.sh.resolveNodes(c); err != nil {
			return err
		}
		run := c.sh.runner(c) // Verb.Run, except while a company is held
		r, err = run(c.sh, c)
		return err
	})
	return r, err
}

// TransferContext returns the context for one part of a transfer of size bytes. A large transfer has no overall deadline, but a
// part fails if it makes no progress for twice the command timeout.
func (c *Call) TransferContext(size uint64) (context.Context, context.CancelFunc) {
	if size <= ChunkSize {
		return c.RequestContext()
	}
	return wait.WithIdleTimeout(c.Ctx, 2*c.sh.Timeout)
}

// RequestContext returns a context with the command timeout, for one request of a long command. The timeout does not expire while
// the request's bytes are crossing a slow link.
func (c *Call) RequestContext() (context.Context, context.CancelFunc) {
	return wait.WithIdleTimeout(c.Ctx, c.sh.Timeout)
}

// restartTimeout gives the command its full timeout again, because the time that a user takes to answer must not count. Ctx keeps
// its values.
func (c *Call) restartTimeout() {
	if c.untimed == nil {
		return
	}
	if _, limited := c.Ctx.Deadline(); !limited {
		return
	}

	// Drop the old deadline, but still follow the cancellation of the command.
	detached, cancel := context.WithCancelCause(context.WithoutCancel(c.Ctx))
	timed, stop := context.WithTimeout(detached, c.sh.Timeout)
	context.AfterFunc(c.untimed, func() {
		cancel(context.Cause(c.untimed))
		stop()
	})
	c.Ctx = timed
	c.restarted = timed
}
