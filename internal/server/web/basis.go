package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"dmalloc/internal/command/basis"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// A keyed request can carry its basis (package basis) in a header, which saves the log entries of its stored lookups. The sender
// takes the value from the same header of an earlier response, and sends it unchanged in all attempts.
const (
	basisHeader = "Idempotency-Basis"
	// noBasis, in a request, asks for a basis. The directory stores that request's lookups as usual.
	noBasis = "none"
	// outdatedBasis, in the response to a failed request, says that the basis may have caused the failure, and that no attempt with
	// this key has had or will have an effect. The sender may therefore repeat the request with a new key.
	outdatedBasis = "outdated"
	// restoredBasis is outdatedBasis after a restore, and always has maxAgeSuffix. It is another word, so that a sender that
	// overlooks the suffix does not apply its change twice.
	restoredBasis = "restored"
	// maxAgeSuffix follows restoredBasis, or a basis with which to continue under the same key. It makes that advice conditional: the
	// first attempt must have begun less than so many seconds before the response arrives.
	maxAgeSuffix = "; max-age=%.6f"
)

const (
	// responseTransit is how long an attempt and its response are assumed to travel. Safety does not depend on it.
	responseTransit = time.Second
	// slowestClock is the rate of a sender's clock, relative to a node's, that max-age allows for.
	slowestClock = 0.999
)

var errOldBasis = message.Errorf(message.TooOld, "the "+basisHeader+" is out of date, because the heap has since been restored "+
	"or a company recovered; an earlier attempt may have succeeded; check the data, and send the request again with a new key")

// outdatedBasisText is the message of a response that has outdatedBasis.
const outdatedBasisText = "the " + basisHeader + " is outdated, because a table has been dropped or changed since it was issued; " +
	"nothing was changed; send the request again with a new Idempotency-Key, and with " + basisHeader + ": " + noBasis

// checkBasisHeader refuses a basis that the request cannot use.
func (c *Call) checkBasisHeader() error {
	given := c.R.Header.Values(basisHeader)
	switch {
	case len(given) == 0:
		return nil
	case !c.Route.Basis:
		return message.Errorf(message.InvalidArgument, "%s %s does not accept an %s; nothing was changed; send the request without it",
			c.Route.Method, c.Route.Path, basisHeader)
	case len(c.R.Header.Values(ageHeader)) == 0:
		return message.Errorf(message.InvalidArgument, "%s requires an Idempotency-Key and an %s; nothing was changed; send all three headers",
			basisHeader, ageHeader)
	}

	if given[0] != noBasis {
		c.basis = basis.Parse(given[0])
	}
	valid := given[0] == noBasis || c.basis != nil
	if len(given) > 1 || !valid {
		return message.Errorf(message.InvalidArgument,
			"invalid %s: expected a single header, with %q or the value from an earlier response; nothing was changed", basisHeader, noBasis)
	}
	return nil
}

// OnBasis calls change, which makes the request's change, with a context that carries the request's basis if it has one. tables
// names the tables that the request uses. The route must set Basis, and the Idempotency-Key must be bound.
func (c *Call) OnBasis(ctx context.Context, tables []string, change func(context.Context) error) error {
	given := c.R.Header.Get(basisHeader)
	if given == "" || c.s.cfg.Directory == nil {
		return change(ctx)
	}

	var err error
	next := ""
	if c.basis == nil {
		err = change(ctx)
	} else {
		next, err = c.changeOnBasis(ctx, change)
	}

	if next == "" {
		next = basis.Issue(c.s.cfg.Directory(0), tables)
	}
	if next != "" && next != given {
		c.W.Header().Set(basisHeader, next)
	}
	return err
}

// changeOnBasis is OnBasis for a request that has a basis. advice, unless it is empty, tells the sender how to get past err.
func (c *Call) changeOnBasis(ctx context.Context, change func(context.Context) error) (advice string, err error) {
	attempt, err := c.attempt()
	if err != nil {
		return "", err
	}

	d := c.s.cfg.Directory(0)
	tables, ok := c.basis.Resolve(d)
	if !ok || !c.basis.Current(d) { // the node's copy of the directory may be the one that is out of date
		if d, err = c.keyed.Decided(ctx); err != nil {
			return "", err
		}
		if tables, ok = c.basis.Resolve(d); !ok {
			return c.adviceAfterRollback(ctx, d, attempt.Age), errOldBasis
		}
	}

	fenced := multistep.Require(ctx, d) // stops the change if there has been a restore or a recovery that d does not show
	err = change(basis.With(fenced, &basis.Attempt{Tables: tables, Retry: attempt.Age != 0}))
	tooOld := message.CodeOf(err) == message.TooOld
	refused := len(tables) > 0 && dependsOnTables(err)
	if !tooOld && !refused {
		return "", err
	}

	// Find out whether the present directory explains the failure.
	d, readErr := c.keyed.Decided(ctx)
	switch {
	case readErr != nil:
		return "", readErr
	case d.Generations() != c.basis.Generations:
		return c.adviceAfterRollback(ctx, d, attempt.Age), errOldBasis
	case refused && !c.basis.Current(d): // every attempt gets this refusal
		// The refusal keeps its status and code. Its message describes the old table, and would mislead.
		refusal := c.s.classify(err)
		return outdatedBasis, &StatusError{refusal.Status, refusal.Code, outdatedBasisText}
	}
	return "", err
}

// adviceAfterRollback returns the advice for a request whose basis predates a restore or a recovery in d. Those discard stored
// replies, so the request may go on only if it began later. The sender decides that, because a proxy may have repeated the attempt
// without updating its age. The age only says when to stop looking for a greater max-age.
func (c *Call) adviceAfterRollback(ctx context.Context, d *message.Directory, age time.Duration) string {
	// After a restore, the companies refuse every attempt that has this basis. After a recovery they do not, so a node that lags
	// may apply one, and the request must keep its key.
	next, onlyRecovered := c.basis.Renew(d)
	if !onlyRecovered {
		next = restoredBasis
	}

	since := c.s.cfg.BegunBy(ctx, d, c.began.Add(-age-responseTransit))
	return next + fmt.Sprintf(maxAgeSuffix, slowestClock*time.Since(since).Seconds())
}

// dependsOnTables reports whether err is a refusal that the request might not have got with newer definitions of its tables.
func dependsOnTables(err error) bool {
	if refusal, ok := errors.AsType[*StatusError](err); ok {
		return refusal.Status == http.StatusPreconditionFailed
	}
	code := message.CodeOf(err)
	return code == message.Missing || code == message.Conflict || code == message.InvalidArgument
}
