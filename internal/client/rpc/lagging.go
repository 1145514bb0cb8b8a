package rpc

import (
	"context"
	"errors"
	"fmt"

	"dmalloc/message"
)

// Some changes are acknowledged only when every owner of their company has them (message.AcksAll). While an owner is down, the
// leader replies that the change is committed and lists the lagging owners, and the client keeps retrying.

// committedText describes the state of a change that is committed but that some owners lack.
func (r *request) committedText() string {
	switch r.m.Op {
	case message.RESERVE: // the allocation that it was for will not be made
		return fmt.Sprintf("nothing was allocated: space in company %s was reserved", r.route.company)
	case message.MALLOC, message.COMMIT:
		return "the allocation is committed"
	case message.FREE:
		return r.m.Address.String() + " has been freed"
	case message.BATCH:
		return "the batch is committed (except for elements that must be sent individually)"
	case message.CHANGE, message.COMMITPREPARED:
		return "the transaction has committed"
	}
	return fmt.Sprintf("the change at %s is committed", r.m.Address)
}

// giveUpLagging is giveUp for a change that is committed but that some owners lack.
func (r *request) giveUpLagging(ctx context.Context) error {
	lagging := r.outcome.lagging
	subject := Nodes(lagging) + " has"
	if len(lagging) > 1 {
		subject = Nodes(lagging) + " have"
	}
	advice := r.client.Remedy(ctx, lagging, CheckNodes(lagging))
	return laggingError{message.Errorf(message.Timeout,
		"%s, but %s not replicated it yet, and it is acknowledged only when all owners of company %s have; %s",
		r.committedText(), subject, r.route.company, advice)}
}

// laggingError is the error for a change that is committed but that some owners lack.
type laggingError struct{ error }

func (e laggingError) Unwrap() error { return e.error }

// IsLagging reports whether err is for a change that is committed, but that some owners lack.
func IsLagging(err error) bool { return err != nil && errors.As(err, new(laggingError)) }
