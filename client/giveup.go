package client

import (
	"context"
	"errors"

	"dmalloc/message"
)

const allowMoreTime = "allow more time with `set timeout` in the shell, `?timeout=` over HTTP, or the context's deadline in Go"

// expired is the error for a caller whose context ended while nothing suggested a failure of the cluster. while says what was
// happening, and known what is known about the outcome.
func expired(ctx context.Context, while, known string) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled; %s", known)
	}
	return message.Errorf(message.Timeout, "timed out while %s; %s; %s", while, known, allowMoreTime)
}
