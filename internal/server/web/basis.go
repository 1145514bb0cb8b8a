package web

import (
	"context"
	"errors"
	"net/http"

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
)

var errOldBasis = message.Errorf(message.TooOld, "the "+basisHeader+" is out of date, because the heap has since been restored "+
	"or a company recovered; an earlier attempt may have succeeded; check the data, and send the request again with a new key")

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
	outdated := false
	if c.basis == nil {
		err = change(ctx)
	} else {
		outdated, err = c.changeOnBasis(ctx, change)
	}

	next := outdatedBasis
	if !outdated {
		next = basis.Issue(c.s.cfg.Directory(0), tables)
	}
	if next != "" && next != given {
		c.W.Header().Set(basisHeader, next)
	}
	return err
}

// changeOnBasis is OnBasis for a request that has a basis. outdated says whether to respond with outdatedBasis.
func (c *Call) changeOnBasis(ctx context.Context, change func(context.Context) error) (outdated bool, err error) {
	attempt, err := c.attempt()
	if err != nil {
		return false, err
	}
	// A restore discards the stored replies, so then only the age can show that no earlier attempt has had an effect.
	isFirst := attempt.Age == 0

	d := c.s.cfg.Directory(0)
	tables, ok := c.basis.Resolve(d)
	if !ok || !c.basis.Current(d) { // the node's copy of the directory may be the one that is out of date
		if d, err = c.keyed.Decided(ctx); err != nil {
			return false, err
		}
		if tables, ok = c.basis.Resolve(d); !ok {
			return isFirst, errOldBasis
		}
	}

	ctx = multistep.Require(ctx, d) // stops the change if there has been a restore that d does not show
	err = change(basis.With(ctx, &basis.Attempt{Tables: tables, Retry: !isFirst}))
	if message.CodeOf(err) == message.TooOld {
		return isFirst && !multistep.From(ctx).MayHaveChanged(), err
	}
	if len(tables) == 0 || !dependsOnTables(err) {
		return false, err
	}

	// Every attempt gets this refusal, unless a recovery has lost its stored reply. Find out whether the present tables explain it.
	d, readErr := c.keyed.Decided(ctx)
	switch {
	case readErr != nil:
		return false, readErr
	case d.Generations() != c.basis.Generations:
		return false, errOldBasis
	}
	return !c.basis.Current(d), err
}

// dependsOnTables reports whether err is a refusal that the request might not have got with newer definitions of its tables.
func dependsOnTables(err error) bool {
	if refusal, ok := errors.AsType[*StatusError](err); ok {
		return refusal.Status == http.StatusPreconditionFailed
	}
	code := message.CodeOf(err)
	return code == message.Missing || code == message.Conflict || code == message.InvalidArgument
}
