package repl

import (
	"context"
	"errors"
	"strings"

	"dmalloc/message"
)

// A transaction requires the shell's locks at its commit. This file guards the changes outside transactions (REPL12).

// guardEnded is the cause of a command's context that has ended because one from Feature.Guard has.
type guardEnded struct{ error }

func (e guardEnded) Unwrap() error { return e.error }

// guard asks the features whether a change may start. Until release is called, it calls stop if the change may not go on.
func (s *Shell) guard(ctx context.Context, stop context.CancelCauseFunc) (release func(), err error) {
	var needed []context.Context
	for _, f := range features {
		if f.Guard == nil {
			continue
		}
		more, err := f.Guard(ctx, s)
		if err != nil {
			return nil, err
		}
		needed = append(needed, more...)
	}

	var watches []func() bool
	for _, n := range needed {
		watches = append(watches, context.AfterFunc(n, func() { stop(guardEnded{context.Cause(n)}) }))
	}
	return func() {
		for _, end := range watches {
			end()
		}
	}, nil
}

// guardCommand is guard for any command. A line of a group needs none, because its request has already been sent.
func (s *Shell) guardCommand(ctx context.Context, cmd Command, stop context.CancelCauseFunc) (release func(), err error) {
	cmd = cmd.withoutOn()
	if _, sent := s.Heap.(answered); sent || s.Tx != nil || !cmd.changesData() {
		return func() {}, nil
	}
	if cmd.Verb.Name == "snap" && cmd.FullName() == "snap restore" { // it ends every lock itself, and must then still finish
		stop = func(error) {}
	}

	if release, err = s.guard(ctx, stop); err != nil {
		return nil, notRun(cmd, err)
	}
	return release, nil
}

// blameGuard adds to the error of a command that its guard has stopped it, if so.
func blameGuard(ctx context.Context, err error) error {
	reason, stopped := errors.AsType[guardEnded](context.Cause(ctx))
	if !stopped || strings.Contains(err.Error(), reason.Error()) { // some commands return the cause themselves
		return err
	}
	return message.Errorf(message.CodeOf(err), "%v; the command was stopped, because %v", err, reason)
}
