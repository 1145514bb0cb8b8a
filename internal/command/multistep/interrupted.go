package multistep

import (
	"context"
	"errors"
	"strings"

	"dmalloc/message"
)

// OutcomeUnknown is the state of a change that may have been applied, or may be applied later.
const OutcomeUnknown = "the outcome is unknown"

// HadNoEffect reports whether a step was stopped before it changed anything. If that is true of every step so far, the step's error
// is true of the whole change, and needs no rewording.
func HadNoEffect(err error) bool {
	switch message.CodeOf(err) {
	case message.Busy, message.Leased, message.PagerUnavailable:
		return true
	case message.Timeout, message.Unavailable: // these codes leave it open, so the text has to say it
		return strings.Contains(err.Error(), "nothing was changed")
	case message.Canceled:
		return strings.HasSuffix(err.Error(), "canceled") // if the step may have had an effect, the text goes on to say so
	}
	return false
}

// Interrupted rewords the timeout, outage or cancellation that stopped one step of a longer change. That step's "nothing was changed"
// is not true of the whole change, so Interrupted replaces those words with state, a phrase such as OutcomeUnknown. The codes
// Busy, Leased and PagerUnavailable also promise that nothing was changed, so it replaces them with Unavailable or Timeout. Other
// errors, and nil, are returned unchanged.
func Interrupted(err error, state string) error {
	code := message.CodeOf(err)
	if code == message.Canceled || errors.Is(err, context.Canceled) {
		return message.Errorf(message.Canceled, "canceled; %s", state)
	}

	switch code {
	case message.Unavailable, message.Busy, message.PagerUnavailable:
		code = message.Unavailable
	case message.Timeout, message.Leased:
		code = message.Timeout
	default:
		return err
	}
	return replaceClaims(err, code, state)
}

// InterruptedWrite is Interrupted for a piece of a longer write. That can also stop because its allocation has been freed.
func InterruptedWrite(err error, state string) error {
	if message.CodeOf(err) == message.NotAllocated {
		return replaceClaims(err, message.NotAllocated, state)
	}
	return Interrupted(err, state)
}

// replaceClaims returns err with another code, and with state in place of each claim that nothing happened.
func replaceClaims(err error, code message.Code, state string) error {
	claims := strings.NewReplacer("nothing was changed", state, "nothing was allocated", state, "nothing was read", state)
	return message.Errorf(code, "%s", claims.Replace(err.Error()))
}
