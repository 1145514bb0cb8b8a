package repl

import (
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// Confirm obtains consent to an action that is hard to undo. It asks a user at a terminal. A script has consented in advance, but
// only as long as all of its commands succeed (REPL11). --yes and `set yes on` always consent.
func (s *Shell) Confirm(c *Call, description string) error {
	switch {
	case !s.Asks(c):
		return nil
	case s.Ask == nil:
		return s.refuseAfterFailure(c, description)
	}
	return s.judgeAnswer(s.askToContinue(c, description))
}

// askToContinue shows a warning, and returns the user's answer.
func (s *Shell) askToContinue(c *Call, warning string) (answer string, err error) {
	c.Progress.Pause()
	defer c.Progress.Resume()

	s.Console.Say(format.Yellow, warning)
	answer, err = s.Ask("Type yes to continue: ") // short, because the prompt is redrawn for every key
	c.restartTimeout()
	return answer, err
}

// judgeAnswer returns nil if the result of askToContinue is a yes. Anything else declines.
func (s *Shell) judgeAnswer(answer string, err error) error {
	if err == nil && meansYes(answer) {
		return nil
	}

	if err == nil && !meansNo(answer) { // it may be the next command of a user who has overlooked the question
		s.Console.Say(format.Gray, "note: "+message.Quote(answer)+" was taken as the answer no, and was not run")
		s.invalidateSkipped(answer) // if it was `m 100`, for example, the user must not go on with the old `_`
	}
	s.Decline()
	return message.Errorf(message.Canceled, "canceled; nothing was changed")
}

func meansYes(answer string) bool {
	word := strings.ToLower(strings.TrimSpace(answer))
	return word == "yes" || word == "y"
}

func meansNo(answer string) bool {
	word := strings.ToLower(strings.TrimSpace(answer))
	return word == "" || word == "no" || word == "n"
}

// Asks reports whether Confirm would stop the command: with a question at a terminal, or with a refusal in a script that has failed.
func (s *Shell) Asks(c *Call) bool {
	needsConsent := s.Ask != nil || s.firstFailure != ""
	return needsConsent && !s.Yes && !c.Flag("--yes")
}

// Decline records that the user has refused or interrupted a question. Nothing that was entered before will run: neither the rest
// of the line, of an alias or of a `watch`, nor pasted lines or type-ahead (REPL10). Confirm calls it; so must any other user of Ask.
func (s *Shell) Decline() {
	s.declines.Add(1)
	if s.discardInput != nil {
		s.discardInput()
	}
}

// declinedSince returns a function that reports whether the user has declined a question since this call.
func (s *Shell) declinedSince() func() bool {
	before := s.declines.Load()
	return func() bool { return s.declines.Load() != before }
}
