package repl

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// A cluster without a data directory is deleted when the shell of its launcher exits. That is expected of the user's own
// experiments, but not of what other programs have stored, so the shell then asks first.

// temporaryLauncher is a launcher that may delete its cluster's data when it stops.
type temporaryLauncher interface {
	Temporary() bool
}

// otherWriters finds out whether other programs have changed data in a temporary cluster. A node that dies forgets that, so the
// shell polls, and remembers the answer. A nil *otherWriters never finds any.
type otherWriters struct {
	cluster api.Heap
	seen    atomic.Bool
}

// newOtherWriters returns nil if the data of the cluster outlives the shell.
func newOtherWriters(o Options) *otherWriters {
	launcher, isLauncher := o.Control.(temporaryLauncher)
	if !isLauncher || !launcher.Temporary() {
		return nil
	}
	return &otherWriters{cluster: o.Heap}
}

// poll asks the nodes, and reports whether any has ever seen a change by another program.
func (w *otherWriters) poll(ctx context.Context) bool {
	if w == nil {
		return false
	}
	if w.seen.Load() {
		return true
	}

	nodes, _ := w.cluster.Nodes(ctx) // it fails only if ctx ends, and still returns the replies so far
	for _, n := range nodes {
		if n.ChangedByOthers {
			w.seen.Store(true)
		}
	}
	return w.seen.Load()
}

const exitWarning = "Other programs have stored data in this cluster. Exiting deletes it, because the cluster was started without --data.\n" +
	"To keep it, answer no and run `snap save FILE`."

// exit is the command `exit`, which Ctrl-D runs too.
func (s *Shell) exit(c *Call) (Result, error) {
	if s.Ask != nil && s.Asks(c) && s.otherWriters.poll(c.Ctx) {
		answer, err := s.askToContinue(c, exitWarning)
		// A second Ctrl-D confirms, as in bash. A terminal that has been closed gives no other answer.
		if !errors.Is(err, io.EOF) && s.judgeAnswer(answer, err) != nil {
			return Result{}, message.Errorf(message.Canceled, "canceled; the cluster is still running")
		}
	}
	s.exiting = true
	return Result{}, nil
}

// exitAtEOF runs `exit` for a user who has pressed Ctrl-D. Unlike a typed command, it prints no result.
func (s *Shell) exitAtEOF(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	call := &Call{Ctx: ctx, sh: s, Progress: &Progress{con: s.Console}}
	if _, err := s.exit(call); err != nil {
		s.Console.Say(format.Yellow, err.Error())
	}
}
