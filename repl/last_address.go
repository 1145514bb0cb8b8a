package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// lastAddress is the latest value of `_`. Only resolveLastAddress knows whether it is still valid.
//
// `_` moves in two ways. The user chooses an address with a command such as `m`. A listing such as `t` also moves `_`, to each row that
// it prints. The user may overlook that, so the shell remembers the last choice too, and asks before a change if the two differ.
type lastAddress struct {
	last    message.Handle // the value of `_`
	hasLast bool           // `_` has had a value
	chosen  message.Addr   // the address that the user chose last; 0 if there is none, or if `_` has since been unset or in doubt

	chosenCompany message.CompanyID // the company that the user chose or confirmed last; 0 until there is one

	emptyListing string // a listing that has printed no rows since last was set, and so has not moved it; "" if there is none
}

// SetLast remembers the allocation that `_` stands for.
func (s *Shell) SetLast(h message.Handle) {
	s.SetListed(h)
	s.chosen = h.Address
	s.chosenCompany = s.CurrentCompany()
}

// SetListed is SetLast for a row of a listing, which the user did not choose.
func (s *Shell) SetListed(h message.Handle) {
	if s.inDoubt(LastAddress) { // the listing will end the doubt, but the user's last choice remains unknown
		s.chosen = 0
	}
	s.last = h
	s.hasLast = true
	s.emptyListing = ""
	s.SetReference(LastAddress)
}

// resolveLastAddress returns the address that `_` stands for. Through it, the command reaches only the allocation that had the
// address when `_` was set.
func (s *Shell) resolveLastAddress(c *Call) (message.Addr, error) {
	if err := s.checkReference(LastAddress); err != nil {
		return 0, err
	}
	if !s.hasLast {
		return 0, message.Errorf(message.InvalidArgument, "_ is not set yet: it refers to the last address that m, t or d printed")
	}
	return s.last.Address, byname.From(c.Ctx).Hold(s.last)
}

// IsLastAddress reports whether the word is `_`, without an offset.
func (w Word) IsLastAddress() bool { return w.Text == "_" && !w.Quoted }

// confirmLastAddress stops a command that changes something at `_`, if that may not be the address that the user has in mind.
// After a listing, a script is stopped only if it has failed before, because scripts rely on the last address printed.
func (s *Shell) confirmLastAddress(cmd Command) error {
	isSet := s.hasLast && s.unset[LastAddress].why == ""
	surprise := s.listingSurprise()
	suspect := s.inDoubt(LastAddress) || (surprise != "" && s.Asks(&Call{Command: cmd}))
	if !isSet || !suspect {
		return nil
	}
	changesThroughIt := cmd.usesLastAddress() && cmd.effect() != NoChange
	if !changesThroughIt {
		return nil
	}

	c := &Call{Command: cmd, Progress: &Progress{con: s.Console}} // no progress is shown yet
	var err error
	if s.inDoubt(LastAddress) {
		err = s.confirmDoubtful(c, doubtfulUse{
			reference: LastAddress,
			word:      "_",
			target:    s.last.Address.String(),
			instead:   "an address or a name (_ was " + s.last.Address.String() + ")",
		})
	} else {
		err = s.Confirm(c, fmt.Sprintf("%s\n`%s` will act on %s.", surprise, cmd.FullName(), s.last.Address))
	}
	if err != nil {
		return err
	}

	// The user has consented, so the address now counts as chosen.
	s.chosen = s.last.Address
	s.chosenCompany = s.CurrentCompany()
	s.emptyListing = ""
	return nil
}

// listingSurprise says what a listing has done to `_` that the user may not expect. It returns "" if there is nothing.
func (s *Shell) listingSurprise() string {
	switch {
	case s.emptyListing != "":
		return "`" + s.emptyListing + "` listed nothing, so _ is still an earlier address."
	case s.chosen == s.last.Address:
		return ""
	case s.chosen == 0:
		return "A listing has set _ to its last row."
	}
	return fmt.Sprintf("A listing has moved _ from %s to its last row.", s.chosen)
}

// usesLastAddress reports whether `_` appears in the place of an ADDRESS. Elsewhere it is text, such as a key.
func (c *Command) usesLastAddress() bool {
	for i, w := range c.Args {
		base, _, _ := strings.Cut(w.Text, "+")
		if base != "_" || w.Quoted {
			continue
		}

		takesAddress := func(f form) bool {
			t, ok := f.expects(c.Args[:i], w)
			return ok && t.text == "ADDRESS"
		}
		if slices.ContainsFunc(c.candidates(), takesAddress) {
			return true
		}
	}
	return false
}
