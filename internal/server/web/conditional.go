package web

import (
	"context"
	"math"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// resource is the state of a value, a document or a file that preconditions are evaluated against.
type resource struct {
	kind      string   // what messages call it
	version   uint64   // client.NoVersion if it does not exist
	tags      []string // its ETag, and then other tags that identify it; empty if it does not exist
	ambiguous string   // a tag that looks like one of them, but does not identify the content
}

// impossibleVersion is a version that no value or document has.
const impossibleVersion = math.MaxUint64 - 1

// readAllowed evaluates the preconditions of a GET or HEAD. If they do not hold, it sends 304 or returns the refusal.
func (c *call) readAllowed(r resource) (bool, error) {
	p := parsePreconditions(c.r.Header)
	v := p.evaluate(r.tags)
	if v == matchFailed {
		return false, p.refusal(r)
	}
	c.w.Header().Set("ETag", r.tags[0])
	if v == noneMatchFailed {
		c.w.WriteHeader(http.StatusNotModified)
	}
	return v == proceed, nil
}

// conditionalChange is a change of a value or a document.
type conditionalChange struct {
	kind  string
	read  func() (resource, error) // Missing if it does not exist
	apply func(when uint64) error  // makes the change if the version is when, as in client.Heap.TablePut
	// versionOf returns the only version that can have a tag. It is nil if that takes a read.
	versionOf func(tag string) uint64
}

// change makes a change atomically with the check of the request's preconditions, which heed has validated. The common forms are
// conditions that the company checks itself.
func (c *call) change(ctx context.Context, x conditionalChange) error {
	p := parsePreconditions(c.r.Header)
	switch {
	case !p.match.present && !p.noneMatch.present:
		return x.apply(client.AnyVersion)
	case !p.match.present && p.noneMatch.any:
		return x.apply(client.NoVersion)
	case !p.noneMatch.present && p.match.any:
		err := x.apply(client.ExistingVersion)
		if message.CodeOf(err) == message.Missing && c.route.method == http.MethodDelete {
			return p.refusal(resource{kind: x.kind})
		}
		return err
	case !p.noneMatch.present && len(p.match.tags) == 1 && x.versionOf != nil:
		if version := x.versionOf(p.match.tags[0]); version != impossibleVersion {
			return x.apply(version)
		}
	}
	return c.compareAndChange(ctx, p, x)
}

// compareAndChange reads the resource, evaluates the preconditions, and makes the change if the version is still the one that it read.
// If another change came between, it starts again, because the preconditions may hold for the new version too.
func (c *call) compareAndChange(ctx context.Context, p preconditions, x conditionalChange) error {
	var r resource
	evaluate := func() (when uint64, err error) {
		if r, err = x.read(); message.CodeOf(err) == message.Missing {
			r, err = resource{kind: x.kind}, nil
		}
		if err != nil || p.evaluate(r.tags) != proceed {
			return impossibleVersion, err
		}
		return r.version, nil
	}
	when, err := evaluate()
	if err != nil {
		return err
	}
	// A keyed request or an edit may be a repetition whose first attempt has changed the version. Only the company knows.
	if when == impossibleVersion && c.keyed == nil && c.route.method != http.MethodPatch {
		return p.refusal(r)
	}
	for round := 1; ; round++ {
		refused := x.apply(when)
		code := message.CodeOf(refused)
		if code != message.Conflict && (code != message.Missing || !p.match.present) {
			return refused
		}
		tried := when
		if when = impossibleVersion; c.mayTryAgain(ctx, p) {
			// A repetition must make the same number of attempts as the first request, whatever it reads.
			when, err = pin(ctx, c, "precondition "+strconv.Itoa(round), func() (uint64, error) {
				next, err := evaluate()
				if next == tried { // the refusal had another cause
					next = impossibleVersion
				}
				return next, err
			})
			if err != nil {
				return err
			}
		}
		switch {
		case when != impossibleVersion:
		case code == message.Missing:
			return p.refusal(resource{kind: x.kind})
		case p.evaluate(r.tags) != proceed:
			return p.refusal(r)
		default:
			return refused
		}
	}
}

// mayTryAgain reports whether a refused change is worth another evaluation. A single tag identifies a version, which never returns.
// A keyed request also needs a directory that remembers the result.
func (c *call) mayTryAgain(ctx context.Context, p preconditions) bool {
	if len(p.match.tags) == 1 {
		return false
	}
	return c.keyed == nil || c.s.cfg.Heap.CanRemember(ctx, false) == nil
}
