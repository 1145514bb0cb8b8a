package seeds

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"dmalloc/message"
)

const (
	headStart = 250 * time.Millisecond // how long an attempt runs alone before the next one starts
	allStart  = time.Second            // a long list shortens the head start, so that every attempt starts within this time
)

// Fields splits a list of addresses at commas and white space.
func Fields(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// Split returns the distinct [Fields] of a list, or an error if there are none or too many.
func Split(list string) ([]string, error) {
	var all []string
	for _, address := range Fields(list) {
		if slices.Contains(all, address) {
			continue
		}
		all = append(all, address)
		if len(all) > message.MaxNodes {
			return nil, message.Errorf(message.InvalidArgument, "too many node addresses: the limit is %d", message.MaxNodes)
		}
	}
	if len(all) == 0 {
		return nil, message.Errorf(message.InvalidArgument,
			"no node address in %s: expected HOST:PORT, or several separated by commas", message.Quote(list))
	}
	return all, nil
}

// Prefer returns a copy of addresses that begins with first.
func Prefer(addresses []string, first string) []string {
	others := slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return a == first })
	return append([]string{first}, others...)
}

// First returns the first connection that succeeds, and closes any others. connect must return soon after its context
// ends, and its errors should name the address. addresses must not be empty.
func First[C io.Closer](
	ctx context.Context,
	addresses []string,
	connect func(ctx context.Context, address string) (C, error),
) (C, error) {
	if len(addresses) == 1 {
		return connect(ctx, addresses[0])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var (
		conns    = make([]C, len(addresses))
		errs     = make(failures, len(addresses))
		finished = make(chan int)
		winner   = -1
		delay    = min(headStart, allStart/time.Duration(len(addresses)))
	)
	started := 0
	running := 0

	// Each iteration starts the next attempt, if there is no winner yet, and waits until an attempt finishes or the delay is over.
	for {
		var next <-chan time.Time
		if winner < 0 && started < len(addresses) {
			i := started
			started++
			running++
			next = time.After(delay)
			go func() {
				conns[i], errs[i] = connect(ctx, addresses[i])
				finished <- i
			}()
		}
		if running == 0 {
			break
		}

		select {
		case <-next:
		case i := <-finished:
			running--
			switch {
			case errs[i] != nil:
				// Move on to the next address without waiting.
			case winner < 0:
				winner = i
				cancel()
			default:
				_ = conns[i].Close() // it succeeded too late
			}
		}
	}

	if winner < 0 {
		var none C
		return none, errs
	}
	return conns[winner], nil
}

// Hedge is like First, but dials one address up to n times; n is at least 2. The extra attempts (hedges) start only while the
// first is still in progress. They help if the first attempt hangs, but do not retry or delay a failure.
func Hedge[C io.Closer](ctx context.Context, n int, connect func(context.Context) (C, error)) (C, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// First passes each attempt an address. Here that only tells the original attempt from the hedges.
	const original = "original"
	attempts := make([]string, n)
	attempts[0] = original
	c, err := First(ctx, attempts, func(ctx context.Context, attempt string) (none C, _ error) {
		if attempt == original {
			defer cancel() // its result, good or bad, ends the hedges
		} else if ctx.Err() != nil { // a hedge that starts too late; Unavailable keeps its error from hiding the original's
			return none, &message.Error{Code: message.Unavailable}
		}
		return connect(ctx)
	})
	return c, errors.Unwrap(err) // reduces the list of failures to one error; see failures.Unwrap
}

// failures holds the error of each address.
type failures []error

func (f failures) Error() string {
	texts := make([]string, len(f))
	for i, err := range f {
		texts[i] = fmt.Sprintf("(%d) %v", i+1, err)
	}
	return fmt.Sprintf("all %d addresses failed: %s", len(f), strings.Join(texts, "; "))
}

// Unwrap returns the error that decides the code: the first that is not Unavailable, because a refusal says more about the cluster
// than a node that is down. If all are Unavailable, it returns the first.
func (f failures) Unwrap() error {
	for _, err := range f {
		if message.CodeOf(err) != message.Unavailable {
			return err
		}
	}
	return f[0]
}
