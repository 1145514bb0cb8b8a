package repl

import (
	"fmt"
	"strings"

	"dmalloc/message"
)

// A command that the shell cannot identify may have been meant to set any reference. The shell does not guess which. It doubts
// them all: they still serve to read, but a change through one needs the user's consent until it is set again (REPL9).

// doubtReferences records that the shell could not identify the command in text.
func (s *Shell) doubtReferences(text string) {
	quoted := message.Quote(strings.Trim(text, Spaces))
	s.doubt[LastSnapshot] = quoted
	if s.hasLast {
		s.doubt[LastAddress] = quoted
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
}

// confirmDoubtful lets a command change something through a reference. If that is in doubt, it asks, and refuses where it would
// not ask: `--yes` was written without knowledge of the mistake.
func (s *Shell) confirmDoubtful(c *Call, use doubtfulUse) error {
	r := use.reference
	if !s.inDoubt(r) {
		return nil
	}

	problem := fmt.Sprintf("%s may be out of date, because the shell did not understand %s", use.word, s.doubt[r])
	var err error
	if s.Asks(c) {
		err = s.Confirm(c, fmt.Sprintf("%s.\n`%s` will act on %s.", problem, c.FullName(), use.target))
	} else {
		err = message.Errorf(message.InvalidArgument, "%s; nothing was changed; give %s", problem, use.instead)
	}

	if err == nil {
		s.doubt[r] = ""
	} else if s.claim.reference == r {
		s.KeepReference() // it still serves to read
	}
	return err
}

// ConfirmSnapshotWord must be called before a command restores or removes the snapshot with this ID, to which w has resolved.
func (s *Shell) ConfirmSnapshotWord(c *Call, w Word, id string) error {
	if w.Text != message.LastSnapshot {
		return nil
	}
	return s.confirmDoubtful(c, doubtfulUse{
		reference: LastSnapshot,
		word:      "`last`",
		target:    fmt.Sprintf("snapshot %.8s", id),
		instead:   "the ID of a snapshot (`snap ls` lists them)",
	})
}
