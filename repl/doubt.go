package repl

import (
	"fmt"
	"strings"

	"dmalloc/message"
)

// A command that the shell cannot identify may have been meant to set a reference (`_` or `last`). For example, after the typo
// `mm 100`, a following `f _` would free an older allocation. The shell does not guess which reference was meant, and marks them all
// as in doubt. Such a reference can still be used to read. Until it is set again, a change through it needs the user's consent (REPL9).
//
// This is unrelated to Heap.InDoubt, which is about a request whose outcome is unknown.

// doubtReferences records that the shell could not identify the command in text.
func (s *Shell) doubtReferences(text string) {
	s.doubtBecause("the shell did not understand " + message.Quote(strings.Trim(text, Spaces)))
}

// doubtSkipped marks the references as in doubt because of text that was not run and is not a known command. It ignores a yes or a
// no, which was meant as the answer to a question.
func (s *Shell) doubtSkipped(text string) {
	if meansYes(text) || meansNo(text) {
		return
	}
	s.doubtBecause(message.Quote(strings.Trim(text, Spaces)) + " was not run, and may have been meant to set it")
}

// UnknownSubcommand records that the running command cannot identify its subcommand, which counts as an unknown command.
func (s *Shell) UnknownSubcommand(c *Call) {
	s.KeepReference()                             // the references become doubtful instead of unset
	s.doubtReferences(Split(c.name + c.after)[0]) // the command as it was typed, up to a ';'
}

// doubtBecause marks all references as in doubt. `_` is exempt until it has a value. `last` never is, because the cluster resolves it,
// so it can have a value that this shell has not set.
func (s *Shell) doubtBecause(why string) {
	s.doubt[LastSnapshot] = why
	if s.hasLast {
		s.doubt[LastAddress] = why
	}
}

// inDoubt reports whether r is set, but may be older than the user thinks.
func (s *Shell) inDoubt(r Reference) bool {
	return s.doubt[r] != "" && s.unset[r].why == ""
}

// doubtfulUse describes a change through a reference, for confirmDoubtful.
type doubtfulUse struct {
	reference Reference
	word      string // as the user knows it, such as "_"
	target    string // what the word stands for now
	instead   string // what the user can give in its place
	warning   string // the command's own question, if it has one
}

// confirmDoubtful decides whether a command may change something through a reference. If the reference is in doubt, it asks the user.
// Where the shell does not ask questions, it refuses, because whoever wrote `--yes` did not know of the mistake.
func (s *Shell) confirmDoubtful(c *Call, use doubtfulUse) error {
	r := use.reference
	if !s.inDoubt(r) {
		return nil
	}

	problem := fmt.Sprintf("%s may be out of date, because %s", use.word, s.doubt[r])
	var err error
	if s.Ask != nil && s.Asks(c) {
		question := fmt.Sprintf("%s.\n`%s` will act on %s.", problem, c.FullName(), use.target)
		if use.warning != "" {
			question += "\n" + use.warning
		}
		err = s.Confirm(c, question)
	} else {
		err = message.Errorf(message.InvalidArgument, "%s; nothing was changed; give %s", problem, use.instead)
	}

	if err == nil {
		s.doubt[r] = ""
	} else if s.claim.reference == r {
		s.KeepReference() // this failure would unset r, which should remain usable for reading
	}
	return err
}

// ConfirmSnapshotWord must be called before a command restores or removes the snapshot with this ID, to which w has resolved.
// warning is the command's own question, or "" if it has none. The user sees it and any doubt about w in a single question.
func (s *Shell) ConfirmSnapshotWord(c *Call, w Word, id, warning string) error {
	if w.Text == message.LastSnapshot && s.inDoubt(LastSnapshot) {
		return s.confirmDoubtful(c, doubtfulUse{
			reference: LastSnapshot,
			word:      "`last`",
			target:    fmt.Sprintf("snapshot %.8s", id),
			instead:   "the ID of a snapshot (`snap ls` lists them)",
			warning:   warning,
		})
	}

	if warning == "" {
		return nil
	}
	return s.Confirm(c, warning)
}
