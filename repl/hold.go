package repl

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Held returns the company that `raft hold` has suspended, as far as the shell knows. The shell learns of another client's hold from
// the command `raft` and, at a terminal, from the polls of leaderWatch.
func (s *Shell) Held() (_ message.CompanyID, held bool) {
	if id := s.held.Load(); id != nil {
		return *id, true
	}
	return 0, false
}

// SetHeld records that a company is held, or with nil that none is.
func (s *Shell) SetHeld(id *message.CompanyID) { s.held.Store(id) }

// blameHold names a hold as the likely cause of an error that looks like an outage. A script may not know of the hold yet.
func (s *Shell) blameHold(ctx context.Context, err error) error {
	code := message.CodeOf(err)
	looksLikeOutage := code == message.Timeout || code == message.Unavailable
	if !looksLikeOutage || s.Options.Control == nil {
		return err
	}
	if alreadyBlamed := strings.Contains(err.Error(), " is held"); alreadyBlamed {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, holdLookup)
	defer cancel()
	faults, _ := s.Options.Control.Faults(ctx)
	if id, held := health.HeldBy(faults); held {
		return message.Errorf(code, "%s is held, so requests to it may need `raft step` or `raft release`: %v", id.Name(), err)
	}
	return err
}

// holdLookup is the most that blameHold delays an error.
const holdLookup = 250 * time.Millisecond

// runner returns the function that runs a command. During a hold, a feature runs the changes that one node can serve.
func (s *Shell) runner(c *Call) func(*Shell, *Call) (Result, error) {
	_, held := s.Held()
	heldChange := held && s.Tx == nil && c.effect() != NoChange
	if heldChange && slices.Contains(onCommands, c.Verb.Name) {
		for _, f := range features {
			if f.HeldChange != nil {
				return f.HeldChange
			}
		}
	}
	return c.Verb.Run
}

// Detached is a command that runs in the background, without a timeout.
type Detached struct {
	Line   string          // as it was typed
	Done   <-chan struct{} // closed when it has ended
	cancel context.CancelFunc
	shell  *Shell
	claim  referenceClaim
	result Result
	err    error
}

// detachedTimeout stands for no timeout.
const detachedTimeout = 365 * 24 * time.Hour

// Detach starts a command in a copy of the shell that prints nothing. The command gets the values of ctx. The caller must call End.
// The reference that the command should set is unset until then.
func (s *Shell) Detach(ctx context.Context, c *Call) *Detached {
	inner := *s
	call := *c
	done := make(chan struct{})
	inner.Console = newConsole(io.Discard, io.Discard, nil, nil)
	inner.Timeout = detachedTimeout
	inner.interrupts = nil
	inner.Ask = nil

	d := &Detached{
		Line:  c.Verb.Name + " " + strings.TrimSpace(c.rawArgs),
		Done:  done,
		shell: &inner,
		claim: s.claim,
	}
	if r := d.claim.reference; r != NoReference {
		s.invalidate(d.claim, "is still pending")
		s.unset[r].pending = d
		s.claim.set = true
	}

	call.sh = &inner
	call.untimed = nil
	call.Progress = &Progress{con: inner.Console}
	unlimited := wait.WithStepTimeout(context.WithoutCancel(ctx), 0)
	call.Ctx, d.cancel = context.WithCancel(unlimited)
	go func() {
		defer close(done)
		d.err = CatchPanic(func() (err error) {
			d.result, err = call.Verb.Run(&inner, &call)
			return err
		})
	}()
	return d
}

// End cancels the command if it still runs, and returns its result. It settles the command's reference in s, unless a later
// command has claimed that.
func (d *Detached) End(s *Shell) (Result, error) {
	d.cancel()
	<-d.Done

	r := d.claim.reference
	switch {
	case s.unset[r].pending != d: // a later command has claimed the reference
	case d.err != nil:
		s.invalidate(d.claim, "ended without a result")
	case r == LastAddress:
		s.SetLastAddress(d.shell.last)
	default:
		s.SetReference(r)
	}
	return d.result, d.err
}
