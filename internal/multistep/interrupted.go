package multistep

import (
	"context"
	"errors"
	"strings"

	"dmalloc/message"
)

// OutcomeUnknown is the state of a change that may have been applied, or may be applied later.
const OutcomeUnknown = "the outcome is unknown"

// Interrupted rewords the timeout, outage or cancellation that stopped one step of a longer change. That step's "nothing was changed"
// is not true of the whole, so state replaces it, and so is a code that makes the same promise. Other errors, and nil, are returned
// unchanged.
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
	claims := strings.NewReplacer("nothing was changed", state, "nothing was allocated", state, "nothing was read", state)
	return message.Errorf(code, "%s", claims.Replace(err.Error()))
}
