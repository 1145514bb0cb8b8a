package repl

import (
	"fmt"
	"regexp"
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
		c = meantGuard(c)
	} else {
		c = new(c.withoutOn())
		s.noteUnsaved(*c)
	}
	for _, f := range features {
		if c != nil && f.Failed != nil {
			f.Failed(s, c)
		}
	}
}

// guards are the commands on which the changes after them rely.
var guards = []string{"lock", "begin"}

// meantGuard returns the guard of which an unknown command is a misspelling, or nil.
func meantGuard(unknown *Command) *Command {
	for _, name := range suggestedCommands(strings.ToLower(unknown.name), verbs()) {
		if slices.Contains(guards, name) {
			c, _ := parseNext(name + " " + unknown.rawArgs) // even invalid arguments may name the lock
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

// changesData reports whether a command is a change that the shell may have to refuse. `commit` is exempt, because it must end the
// transaction: it aborts one in which a change was refused. Receipts ignore `snap rm`, but a snapshot may be the only copy of data.
func (c *Command) changesData() bool {
	if c.effect() == NoChange {
		return c.Verb.Name == "snap" && c.FullName() == "snap rm"
	}
	return c.Verb.Name != "commit"
}

// refuseBarredChange refuses cmd if it changes data, and a script may not.
func (s *Shell) refuseBarredChange(cmd Command) error {
	reason := s.changesBarred()
	if reason == nil || !cmd.changesData() {
		return nil
	}
	return notRun(cmd, reason)
}

func notRun(cmd Command, reason error) error {
	return message.Errorf(message.Aborted, "`%s` was not run, because %v", cmd.FullName(), reason)
}

// noteUnsaved records a failed command that should have copied data to a FILE. It also recognizes a misspelled subcommand.
func (s *Shell) noteUnsaved(c Command) {
	if c.FullName() == "snap" { // it takes any words, and so rejects an unknown subcommand only when it runs
		s.noteUnparsed(c, c.name+" "+c.rawArgs)
	}
	if len(c.Args) > 0 && len(c.candidates()) == 0 {
		c.Args = slices.Concat([]Word{{Text: c.nearestSubcommand()}}, c.Args[1:])
	}
	if s.unsaved == "" && c.meantToSaveData() {
		s.unsaved = c.FullName()
	}
}

// fileLike matches an argument that looks like a file name: it has an extension, or begins like a path.
var fileLike = regexp.MustCompile(`\s["']?(\.{0,2}/|~/|\S*\w\.[A-Za-z])`)

// noteUnparsed is noteUnsaved for the first command of line, which the shell cannot understand. If that names a file, it may have
// been meant to save data.
func (s *Shell) noteUnparsed(c Command, line string) {
	if s.Ask == nil && s.unsaved == "" && fileLike.MatchString(strings.TrimSpace(Split(line)[0])) {
		s.unsaved = c.name
	}
}

// lacksFile reports whether a script has failed to write a file, and has not consented to go on without it.
func (s *Shell) lacksFile() bool { return s.unsaved != "" && !s.Yes }

// refuseUnsavedChange refuses a change after a script has failed to write a file, which may have been the copy of what it changes.
func (s *Shell) refuseUnsavedChange(cmd Command) error {
	if !s.lacksFile() || !cmd.changesData() {
		return nil
	}
	return s.Confirm(&Call{Command: cmd}, "`"+s.unsaved+"` has not written its file, so this change could destroy the only copy.")
}
