package repl

import (
	"cmp"
	"strings"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
)

// Partial wraps the function of a command that lists things, so that it still gives a partial result during an outage (see package
// listing). The command does not wait for companies that are down, and its result says what it lacks. If it has omitted a company,
// the result is printed, but the command counts as failed.
func Partial(run func(*Shell, *Call) (Result, error)) func(*Shell, *Call) (Result, error) {
	return func(s *Shell, c *Call) (Result, error) {
		// multistep.Begin makes the command fail if the heap is restored meanwhile, so that it cannot mix rows from before and after.
		ctx, end := listing.Begin(multistep.Begin(c.Ctx))
		defer end()

		inner := *c
		inner.Ctx = ctx
		r, err := run(s, &inner)
		if err != nil {
			return r, err
		}

		l := listing.From(ctx)
		gaps := l.Gaps()
		if len(gaps.Missing) > 0 {
			r.Failure = cmp.Or(r.Failure, l.Err())
			r.Empty = "" // "no keys" would be a guess
			r.Fields = append(r.Fields, Field{"missing_companies", gaps.Missing})
			s.recordFailure(c.Verb.Name, r.Failure) // an open transaction must know of the failure
		}
		if len(gaps.Stale) > 0 {
			r.Fields = append(r.Fields, Field{"stale_companies", gaps.Stale})
		}
		if len(gaps.Nodes) > 0 {
			r.Fields = append(r.Fields, Field{"missing_nodes", gaps.Nodes})
			if r.Empty != "" {
				r.Empty = "on the reachable nodes: " + r.Empty
			}
		}
		r.Note = strings.Trim(r.Note+"\n"+strings.Join(gaps.Notes(), "\n"), "\n")
		return r, nil
	}
}
