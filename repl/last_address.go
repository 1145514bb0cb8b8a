package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// lastAddress is the latest value of `_`. Only resolveLastAddress knows whether it is still valid.
type lastAddress struct {
	last    message.Addr
	hasLast bool
	chosen  message.Addr // what last would be if listings did not move it; 0 if only listings have set it
}

// SetLastAddress remembers the address that `_` stands for.
func (s *Shell) SetLastAddress(a message.Addr) {
	s.chosen = a
	s.SetListedAddress(a)
}

// SetListedAddress is SetLastAddress for a row of a listing, which the user did not choose.
func (s *Shell) SetListedAddress(a message.Addr) {
	s.last, s.hasLast = a, true
	s.SetReference(LastAddress)
}

// resolveLastAddress returns the address that `_` stands for.
func (s *Shell) resolveLastAddress() (message.Addr, error) {
	if err := s.checkReference(LastAddress); err != nil {
		return 0, err
	}
	if !s.hasLast {
		return 0, message.Errorf(message.InvalidArgument, "_ is not set yet: it refers to the last address that m, t or d printed")
	}
	return s.last, nil
}

// IsLastAddress reports whether the word is `_`, without an offset.
func (w Word) IsLastAddress() bool { return w.Text == "_" && !w.Quoted }

// confirmLastAddress asks a user at a terminal before a command changes something at `_`, if a listing has moved it.
func (s *Shell) confirmLastAddress(cmd Command) error {
	moved := s.chosen != 0 && s.chosen != s.last && s.unset[LastAddress].why == ""
	if s.Ask == nil || !moved || !cmd.usesLastAddress() || cmd.effect() == NoChange {
		return nil
	}
	c := &Call{Command: cmd, Progress: &Progress{con: s.Console}} // no progress is shown yet
	err := s.Confirm(c, fmt.Sprintf("A listing has moved _ from %s to its last row.\n`%s` will act on %s.", s.chosen, cmd.FullName(), s.last))
	if err == nil {
		s.chosen = s.last
	}
	return err
}

// usesLastAddress reports whether `_` appears in the place of an ADDRESS. Elsewhere it is text, such as a key.
func (c *Command) usesLastAddress() bool {
	for i, w := range c.Args {
		takesAddress := func(f form) bool {
			t, ok := f.expects(c.Args[:i], w)
			return ok && t.text == "ADDRESS"
		}
		if base, _, _ := strings.Cut(w.Text, "+"); base == "_" && !w.Quoted && slices.ContainsFunc(c.candidates(), takesAddress) {
			return true
		}
	}
	return false
}
