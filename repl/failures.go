package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// A script goes on after an error, but its author wrote each line for the case that the earlier ones succeed. `kv drop` after a
// failed `kv export` would delete the only copy. This file has what a script refuses after a failure (REPL11).

// noteFailure records that a command has failed. name is "" for a line that the shell could not identify.
func (s *Shell) noteFailure(name string) {
	s.failed = true
	if s.Ask != nil || s.firstFailure != "" {
		return
	}

	switch {
	case s.line > 0:
		s.firstFailure = fmt.Sprintf("line %d", s.line)
	case name != "":
		s.firstFailure = "an earlier `" + name + "`"
	default:
		s.firstFailure = "an earlier command"
	}
}

// refuseAfterFailure returns the error for a command of a script that has failed before. warning is what a user would be told.
func (s *Shell) refuseAfterFailure(c *Call, warning string) error {
	remedy := "put `set yes on` before it"
	if c.Verb != nil && slices.ContainsFunc(c.Verb.Forms, func(form string) bool { return strings.Contains(form, yesOption) }) {
		remedy = "add --yes"
	}
	return message.Errorf(message.Aborted, "`%s` was not run, because %s failed; to run it regardless, %s\n%s",
		c.FullName(), s.firstFailure, remedy, warning)
}

// reportFailed tells the features about a command of a script that has failed, or has a syntax error.
func (s *Shell) reportFailed(c *Command) {
	if s.Ask != nil {
		return
	}
	if c.Verb == nil {
		c = meantGuard(c.name)
	}
	for _, f := range features {
		if c != nil && f.Failed != nil {
			f.Failed(s, c)
		}
	}
}

// guards are the commands on which the changes after them rely.
var guards = []string{"lock", "begin"}

// meantGuard returns the guard of which an unknown word is a misspelling, without arguments, or nil.
func meantGuard(word string) *Command {
	for _, name := range suggestedCommands(strings.ToLower(word), verbs()) {
		if slices.Contains(guards, name) {
			c, _ := parseNext(name) // the missing arguments do not matter
			return &c
		}
	}
	return nil
}

// changesBarred returns the reason why a script may not change data now, or nil if it may.
func (s *Shell) changesBarred() error {
	if s.Ask != nil {
		return nil
	}
	for _, f := range features {
		if f.BarsChanges == nil {
			continue
		}
		if err := f.BarsChanges(s); err != nil {
			return err
		}
	}
	return nil
}

// refuseBarredChange refuses cmd if it changes data, and a script may not. `commit` is exempt, because it must end the transaction:
// it aborts one in which a change was refused.
func (s *Shell) refuseBarredChange(cmd Command) error {
	reason := s.changesBarred()
	if reason == nil || cmd.effect() == NoChange || cmd.Verb.Name == "commit" {
		return nil
	}
	return message.Errorf(message.Aborted, "`%s` was not run, because %v", cmd.FullName(), reason)
}
