package web

import (
	"context"
	"math"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// This file makes reads and changes depend on the preconditions If-Match and If-None-Match. The heap cannot evaluate those
// headers. It can only make a change depend on one version number, or on whether the resource exists. So the common forms of the
// headers are translated into such a condition, and the others use optimistic concurrency control (compareAndChange).

// Resource is the state of a value, a document or a file that preconditions are evaluated against.
type Resource struct {
	Kind      string   // the noun that error messages use for it
	Version   uint64   // client.NoVersion if it does not exist
	Tags      []string // its ETag, and then other tags that identify it; empty if it does not exist
	Ambiguous string   // a document's bare hash, if that does not identify its content; it only improves an error message
}

// ImpossibleVersion is a version that no value or document has. A change that requires it is always refused.
const ImpossibleVersion = math.MaxUint64 - 1

// ReadAllowed evaluates the preconditions of a GET or HEAD. If they do not hold, it sends 304 or returns the refusal.
func (c *Call) ReadAllowed(r Resource) (bool, error) {
	p := parsePreconditions(c.R.Header)
	result := p.evaluate(r.Tags)
	if result == matchFailed {
		return false, p.refusal(r)
	}

	c.W.Header().Set("ETag", r.Tags[0])
	if result == noneMatchFailed {
		c.W.WriteHeader(http.StatusNotModified)
	}
	return result == proceed, nil
}

// ConditionalChange is a change of a value or a document.
type ConditionalChange struct {
	Kind string                   // as in Resource
	Read func() (Resource, error) // fails with Missing if the resource does not exist
	// Apply makes the change if the current version equals when. when may also be client.AnyVersion, client.NoVersion (the
	// resource must not exist) or client.ExistingVersion (it must exist). Apply fails with Conflict if the version is wrong.
	Apply func(when uint64) error
	// VersionOf returns the only version that can have a tag, or ImpossibleVersion. It is nil if finding that version requires a
	// read.
	VersionOf func(tag string) uint64
}

// Change applies a change atomically with the check of the request's preconditions, whose syntax checkHeaders has validated.
func (c *Call) Change(ctx context.Context, x ConditionalChange) error {
	p := parsePreconditions(c.R.Header)
	switch {
	case !p.match.present && !p.noneMatch.present: // no preconditions
		return x.Apply(client.AnyVersion)
	case !p.match.present && p.noneMatch.any: // If-None-Match: *
		return x.Apply(client.NoVersion)
	case !p.noneMatch.present && p.match.any: // If-Match: *
		err := x.Apply(client.ExistingVersion)
		// Report the failed precondition (412) instead of the missing resource (404).
		if message.CodeOf(err) == message.Missing && c.Route.Method == http.MethodDelete {
			return p.refusal(Resource{Kind: x.Kind})
		}
		return err
	case !p.noneMatch.present && len(p.match.tags) == 1 && x.VersionOf != nil: // If-Match with one tag
		if version := x.VersionOf(p.match.tags[0]); version != ImpossibleVersion {
			return x.Apply(version)
		}
	}
	return c.compareAndChange(ctx, p, x)
}

// compareAndChange reads the resource, evaluates the preconditions, and makes the change if the version is still the one that it read.
// If another change came between, it starts again, because the preconditions may hold for the new version too.
func (c *Call) compareAndChange(ctx context.Context, p preconditions, x ConditionalChange) error {
	var r Resource // the state that evaluate read last

	// evaluate reads the resource, and returns its version if the preconditions hold, or else ImpossibleVersion.
	evaluate := func() (when uint64, err error) {
		r, err = x.Read()
		// A retry may read a new table of the same name, for which its key is invalid. If the request itself is, Apply says so.
		mayBeReplaced := c.keyed != nil && message.CodeOf(err) == message.InvalidArgument
		if message.CodeOf(err) == message.Missing || mayBeReplaced {
			r, err = Resource{Kind: x.Kind}, nil
		}
		if err != nil || p.evaluate(r.Tags) != proceed {
			return ImpossibleVersion, err
		}
		return r.Version, nil
	}

	when, err := evaluate()
	if err != nil {
		return err
	}
	// A keyed request or a document edit may be a retry, whose own first attempt has changed the version. Only the company can
	// tell. So such a request is sent even with ImpossibleVersion: a retry gets its stored result, and any other request is
	// refused.
	mayBeRetry := c.keyed != nil || c.Route.Method == http.MethodPatch
	if when == ImpossibleVersion && !mayBeRetry {
		return p.refusal(r)
	}

	for round := 1; ; round++ {
		applyErr := x.Apply(when)
		code := message.CodeOf(applyErr)
		wrongVersion := code == message.Conflict || (code == message.Missing && p.match.present)
		if !wrongVersion {
			return applyErr // success, or an unrelated failure
		}

		tried := when
		when = ImpossibleVersion
		if len(p.match.tags) != 1 { // a single tag stands for one version, to which a resource never returns
			// Pin the version of each round, so that a retry of a keyed request sends the same sequence of changes as its
			// first attempt, whatever it reads now.
			when, err = Pin(ctx, c, "precondition "+strconv.Itoa(round), func() (uint64, error) {
				next, err := evaluate()
				if next == tried { // the refusal had another cause
					next = ImpossibleVersion
				}
				return next, err
			})
			if err != nil {
				return err
			}
		}
		if when != ImpossibleVersion {
			continue
		}

		// No other version is worth trying.
		switch {
		case code == message.Missing:
			return p.refusal(Resource{Kind: x.Kind})
		case p.evaluate(r.Tags) != proceed:
			return p.refusal(r)
		default:
			return applyErr
		}
	}
}
