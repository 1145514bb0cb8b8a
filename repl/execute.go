package repl

import (
	"context"
	"errors"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// errCanceled is the cause of a context that Ctrl-C ended.
var errCanceled = errors.New("canceled")

// errUnfinished is the failure of a command that a panic has cut short.
var errUnfinished = errors.New("the command did not finish")

// runCommand runs one command, and leaves the reference that it should set either set or unset (REPL9).
func (s *Shell) runCommand(ctx context.Context, cmd Command, start time.Time) {
	settle := s.claimReference(cmd)
	failure := errUnfinished
	defer func() {
		settle(failure)
		if failure != nil {
			s.reportFailed(&cmd)
		}
	}()

	failure = s.execute(ctx, cmd, start)
}

// execute runs one command and prints its result or error (REPL1, REPL2). It returns the error that it has reported.
func (s *Shell) execute(parent context.Context, cmd Command, start time.Time) error {
	if err := cmd.check(); err != nil {
		s.fail(cmd.Verb.Name, explainCarriageReturns(cmd.rawArgs, err), s.since(start))
		return err
	}

	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	releaseTerminal := s.occupyTerminal(parent, cancel)
	defer releaseTerminal()

	unguard, err := s.admit(ctx, cmd, cancel)
	if err != nil {
		s.fail(cmd.Verb.Name, err, s.since(start))
		return err
	}
	defer unguard()

	x := s.perform(parent, ctx, cmd, start)
	defer x.cancelTimeout()
	err = s.present(x)
	s.notifyFeatures(x.call)
	return err
}

func (s *Shell) since(start time.Time) time.Duration { return s.Options.now().Sub(start) }

// occupyTerminal gives the terminal to a command. Both Ctrl-C and quitting the pager then cancel the command. The pager gets the
// parent context, so that Ctrl-C does not end it.
func (s *Shell) occupyTerminal(parent context.Context, cancel context.CancelCauseFunc) (release func()) {
	restoreInterrupts := s.interrupts.during(cancel)
	resumeLeaderWatch := s.pauseLeaderWatch()
	endPaging := s.paged(parent, cancel)
	return func() {
		endPaging()
		resumeLeaderWatch()
		restoreInterrupts()
	}
}

// admit decides whether a command may run. That precedes the timeout, because the user may take a while to answer a question.
func (s *Shell) admit(ctx context.Context, cmd Command, cancel context.CancelCauseFunc) (unguard func(), _ error) {
	if err := s.confirmArguments(cmd); err != nil {
		return nil, err
	}
	return s.guardCommand(ctx, cmd, cancel)
}

// confirmArguments stops a command that a script may not run, and asks about arguments that are probably mistakes.
func (s *Shell) confirmArguments(cmd Command) error {
	for _, check := range []func(Command) error{s.refuseBarredChange, s.refuseUnsavedChange, s.confirmOverwrite, s.confirmLastAddress} {
		if err := check(cmd); err != nil {
			return err
		}
	}
	return nil
}

// execution is a command that has run, and is yet to be presented.
type execution struct {
	call        *Call
	result      Result
	err         error // as the user should see it
	took        time.Duration
	traceFields []Field

	cancelTimeout context.CancelFunc // ends the call's context
}

// perform runs a command under its timeout and its trace.
func (s *Shell) perform(parent, ctx context.Context, cmd Command, start time.Time) (x execution) {
	beforeTrace := s.Options.now()
	finishTrace := s.startTrace(ctx, &cmd)
	start = start.Add(s.since(beforeTrace)) // the start of a trace does not count as the command's time

	x.call = &Call{Command: cmd, untimed: ctx, sh: s}
	ctx, x.cancelTimeout = s.withTimeout(ctx, cmd.Verb)
	inDoubtBefore := s.Heap.InDoubt()
	x.result, x.err = s.supervise(ctx, x.call)
	x.took = s.since(start)

	if x.err != nil {
		if x.call.restarted != nil { // a question has restarted the timeout
			ctx = x.call.restarted
		}
		x.err = s.Explain(ctx, x.err)
		x.err = blameGuard(ctx, x.err)
		x.err = s.blameHold(parent, x.err)
		x.err = s.suggestAgain(cmd.Verb, inDoubtBefore, x.err)
	}
	x.traceFields = finishTrace(x.result, x.err != nil)
	return x
}

// withTimeout applies the timeout to a whole command or, if it is long, to each of its steps (REPL8).
func (s *Shell) withTimeout(ctx context.Context, v *Verb) (context.Context, context.CancelFunc) {
	if s.Options.AdaptTimeout != nil {
		s.Timeout = s.Options.AdaptTimeout()
	}
	if v.Long {
		return wait.WithStepTimeout(ctx, s.Timeout), func() {}
	}
	return context.WithTimeout(ctx, s.Timeout)
}

// supervise runs a command, and meanwhile shows its progress and the client's notices of why it waits. It then records the command's
// receipts for `receipt`.
func (s *Shell) supervise(ctx context.Context, c *Call) (Result, error) {
	// The fence makes a request fail if a name that the command has looked up is freed, or the heap restored, before it is used.
	ctx, endHoldPatience := s.withHoldPatience(client.WithRestoreFence(ctx))
	defer endHoldPatience()

	c.Progress = newProgress(s.Console, c.Verb, s.interrupts != nil)
	defer c.Progress.stop()
	s.Heap.SetNotice(func(text string) { s.Console.Say(format.Gray, "note: "+text) })
	defer s.Heap.SetNotice(nil)

	ctx, leaves := s.withReceipts(ctx)
	c.Ctx = ctx
	r, err := c.run()
	s.recordChange(c, leaves(), r, err)
	return r, err
}

// present prints the outcome of a command, and returns the error that it has reported.
func (s *Shell) present(x execution) error {
	name, r, err := x.call.Verb.Name, x.result, x.err
	r.Fields = append(r.Fields, x.traceFields...)
	if err != nil {
		s.fail(name, err, x.took, x.traceFields...)
	} else {
		err = s.report(name, r, x.took)
	}
	s.printHoldNotes(err)

	for _, f := range r.Fields {
		if temporaryFile, ok := f.Value.(*format.Spool); ok {
			temporaryFile.Close()
		}
	}
	s.printTiming(x.took)
	s.Console.Flush()
	return err
}

func (s *Shell) notifyFeatures(c *Call) {
	for _, f := range features {
		if f.After != nil {
			f.After(s, c)
		}
	}
}

// Explain converts err to the error that the user sees, with its code. Cancellation by Ctrl-C takes precedence.
func (s *Shell) Explain(ctx context.Context, err error) error {
	var e *message.Error
	switch {
	case errors.Is(context.Cause(ctx), errCanceled) && message.CodeOf(err) != message.Canceled:
		return message.Errorf(message.Canceled, "canceled")
	case errors.As(err, &e) && e.Code != message.Done: // it has an error code; its text may say what became of a canceled request
		return &message.Error{Code: e.Code, Text: err.Error()}
	case errors.Is(err, context.DeadlineExceeded):
		return message.Errorf(message.Timeout, "no response within %v; the outcome is unknown (use `set timeout` to wait longer)", s.Timeout)
	case errors.Is(err, context.Canceled):
		return message.Errorf(message.Canceled, "canceled")
	}
	return err
}
