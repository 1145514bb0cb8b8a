package repl

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/command/hold"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file adapts the shell to a hold. `raft hold` stops a company's timers and queues its messages, so a change to that company
// cannot finish until the user runs `raft step` or `raft release`. The shell must stay usable meanwhile, so package raft runs such a
// change in the background, as a Detached.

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

// withHoldPatience lets a command that was typed at the prompt give up on a held company, because the user needs the prompt to
// take the steps. A script waits until its timeout, since another shell may be about to take them (HOLD3).
func (s *Shell) withHoldPatience(ctx context.Context) (_ context.Context, end func()) {
	if s.Options.Interactive {
		return hold.Impatient(ctx)
	}
	return ctx, func() {}
}

// blameHold names a hold as a possible cause of an error that looks like an outage. The client explains the requests that it has
// sent to the held company itself. This is for the others, such as one that another company could not finish without it.
func (s *Shell) blameHold(ctx context.Context, err error) error {
	code := message.CodeOf(err)
	looksLikeOutage := code == message.Timeout || code == message.Unavailable
	if !looksLikeOutage || s.Options.Control == nil {
		return err
	}
	if blamesHold(err) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, holdLookup)
	defer cancel()
	faults, _ := s.Options.Control.Faults(ctx) // if the launcher does not answer, the original error stands
	if id, held := health.HeldBy(faults); held {
		return message.Errorf(code, "%v; note that %s", err, hold.Explain(id, hold.Suspected, ""))
	}
	return err
}

// blamesHold reports whether an error has the text of hold.Explain.
func blamesHold(err error) bool { return strings.Contains(err.Error(), " is held") }

// printHoldNotes follows an error about a hold with the notes of the features, if the user has typed the command.
func (s *Shell) printHoldNotes(err error) {
	nested := s.Console.outer != nil
	if err == nil || nested || !s.ForPeople() || !blamesHold(err) {
		return
	}
	for _, f := range features {
		if f.HoldNote == nil {
			continue
		}
		if note := f.HoldNote(s); note != "" {
			s.Console.Say(format.Gray, note)
		}
	}
}

// holdLookup is the most that blameHold delays an error.
const holdLookup = 250 * time.Millisecond

// runner returns the function that runs a command, which is normally Verb.Run. During a hold, it is Feature.HeldChange.
func (s *Shell) runner(c *Call) func(*Shell, *Call) (Result, error) {
	if _, held := s.Held(); held {
		for _, f := range features {
			if f.HeldChange != nil {
				return f.HeldChange
			}
		}
	}
	return c.Verb.Run
}

// CanDetach reports whether a command is a change that may run in the background: one of the simple commands that one node can
// serve (onCommands), outside a transaction. The others change the state of the shell, or lock data while they run.
func (s *Shell) CanDetach(c *Call) bool {
	return s.Tx == nil && c.effect() != NoChange && slices.Contains(onCommands, c.Verb.Name)
}

// Detached is a command that runs in the background, without a timeout.
type Detached struct {
	Line   string          // as it was typed
	Done   <-chan struct{} // closed when it has ended
	cancel context.CancelFunc
	shell  *Shell         // the copy in which it runs
	claim  referenceClaim // the reference, such as `_`, that it should set
	name   string         // the name that it should give to a new allocation, or ""
	nested bool           // another command has run it, not the user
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
		Line:   c.Verb.Name + " " + strings.TrimSpace(c.rawArgs),
		Done:   done,
		shell:  &inner,
		claim:  s.claim,
		name:   newName(c),
		nested: s.Console.outer != nil,
	}
	if d.name != "" {
		running := slices.DeleteFunc(slices.Clone(s.naming), (*Detached).hasEnded)
		s.naming = append(running, d)
	}
	if r := d.claim.reference; r != NoReference {
		s.invalidate(d.claim, "is still pending")
		s.unset[r].pending = d
		s.claim.set = true // End will set the reference; the command that called Detach must not count as an empty listing
	}

	// The command outlives the caller's context, and has no timeout, neither as a whole nor for its steps.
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

// newName returns the NAME of `m SIZE as NAME`, or "" for any other command.
func newName(c *Call) string {
	if c.Verb.Name != "m" || len(c.Args) < 3 {
		return ""
	}
	return c.Args[2].Text
}

// pendingAdvice says how to get an address or a name from a pending `m`.
const pendingAdvice = "run `raft step` or `raft release` until it prints its address"

// isPendingName reports whether a command in the background is still to create this name.
func (s *Shell) isPendingName(name string) bool {
	return slices.ContainsFunc(s.naming, func(d *Detached) bool { return d.name == name && !d.hasEnded() })
}

func (d *Detached) hasEnded() bool {
	select {
	case <-d.Done:
		return true
	default:
		return false
	}
}

// Announce prints the outcome of the command. If the user has typed the command, the outcome reaches the user even from a nested
// command whose output nobody sees, such as the `heal` with which a lesson restores the cluster.
func (d *Detached) Announce(s *Shell, outcome string, committed bool) {
	con := s.Console
	if con.outer != nil && !d.nested {
		con = con.outer
		effect := "ended"
		if committed {
			effect = "committed"
		}
		con.Say(format.Gray, "note: the replay has released the hold, which "+effect+" your pending command:")
	}
	con.Say("", outcome)
}

// End cancels the command if it still runs, and returns its result. If the command should set a reference, End sets that in s, or
// leaves it unset after an error. It does neither if a later command has set or unset the reference in the meantime.
func (d *Detached) End(s *Shell) (Result, error) {
	d.cancel()
	<-d.Done

	r := d.claim.reference
	switch {
	case s.unset[r].pending != d: // a later command has claimed the reference
	case d.err != nil:
		s.invalidate(d.claim, "ended without a result")
	case r == LastAddress:
		s.SetLast(d.shell.last)
	default:
		s.SetReference(r)
	}
	return d.result, d.err
}
