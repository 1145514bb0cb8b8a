package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	maxKey    = 255 // bytes of an Idempotency-Key
	ageHeader = "Idempotency-Age"
	maxAge    = 100_000_000 // the limit of Idempotency-Age in seconds; a Unix time, sent by mistake, exceeds it
)

// ChangesNothing is the reason why a route that only reads takes no Idempotency-Key, although its method is not GET (WEB10).
const ChangesNothing = "it changes nothing, so it is always safe to retry"

// Operation describes a route to code that must cover all routes, such as a drill.
type Operation struct {
	ID, Method, Path string
	Changes          bool  // it can change data or the cluster
	Keyed            bool  // it takes an Idempotency-Key
	MaxBody          int64 // with the default limits
}

// Operations lists all routes.
func Operations() []Operation {
	var all []Operation
	for _, rt := range routes() {
		all = append(all, Operation{
			ID:      rt.Name,
			Method:  rt.Method,
			Path:    rt.Path,
			Changes: rt.Method != http.MethodGet && rt.Unkeyed != ChangesNothing,
			Keyed:   rt.Keyed,
			MaxBody: rt.bodyLimit(Limits{JSON: defaultJSON, Body: defaultBody}),
		})
	}
	return all
}

// IdempotencyKey returns the request's Idempotency-Key, or "" if there is none.
func (c *Call) IdempotencyKey() (string, error) {
	keys := c.R.Header.Values("Idempotency-Key")
	if len(keys) == 0 {
		return "", nil
	}
	if len(keys) > 1 || keys[0] == "" || len(keys[0]) > maxKey {
		return "", message.Errorf(message.InvalidArgument,
			"invalid Idempotency-Key: expected a single header of 1 to %d bytes; use a new random key for each request, and the same key for its retries",
			maxKey)
	}
	return keys[0], nil
}

// attempt returns what the cluster needs to know about a keyed request when it has to forget old keys. One part is the caller, an
// IP address together with a token, so that a busy caller does not make it forget the keys of others. The other is the time since
// the first attempt, if the header Idempotency-Age gives it, so that it can refuse a retry whose result it may have forgotten.
func (c *Call) attempt() (client.Attempt, error) {
	host, _, _ := net.SplitHostPort(c.R.RemoteAddr)
	a := client.Attempt{Caller: host + " " + string(c.credential.digest)}
	ages := c.R.Header.Values(ageHeader)
	if len(ages) == 0 {
		return a, nil
	}

	seconds, err := strconv.ParseFloat(ages[0], 64)
	inRange := 0 <= seconds && seconds <= maxAge // false for NaN
	if len(ages) > 1 || err != nil || !inRange {
		return a, message.Errorf(message.InvalidArgument,
			"invalid %s %s: expected the seconds since the first attempt with this key, such as 0 or 2.5, and at most %d; nothing was changed",
			ageHeader, message.Quote(strings.Join(ages, ", ")), maxAge)
	}

	a.Timed = true
	if seconds > 0 {
		// The extra nanosecond keeps the age of a retry above 0, which stands for the first attempt.
		a.Age = time.Duration(seconds*float64(time.Second)) + time.Since(c.began) + 1
	}
	return a, nil
}

// keyedHeap returns the heap that the request's changes go to. With an Idempotency-Key, its client id is a hash of the key, the
// method, the path and the arguments, so a key that is reused for another request does not get this one's response.
//
// A handler must call it before it looks anything up, because the first call also provides the heap that Lookups returns.
func (c *Call) keyedHeap(arguments ...any) (Heap, error) {
	heap, _, err := c.bindHeap(arguments)
	return heap, err
}

// bindHeap is keyedHeap that also returns the request's seed (Decoder.Seed).
func (c *Call) bindHeap(arguments []any) (heap Heap, seed []byte, err error) {
	key, err := c.IdempotencyKey()
	if err != nil || key == "" {
		return c.s.cfg.Heap, nil, err
	}

	id, err := c.identify(key, arguments)
	if err != nil {
		return nil, nil, err
	}
	heap, err = c.heapWithID(id)
	if err == nil && c.keyed == nil {
		c.keyed = heap
	}
	return heap, id.Seed, err
}

// heapWithID returns the heap for this attempt at a keyed request.
func (c *Call) heapWithID(id keyIdentity) (Heap, error) {
	attempt, err := c.attempt()
	if err != nil {
		return nil, err
	}
	return c.s.cfg.Heap.Idempotent(message.ClientID(id.Client), attempt), nil
}

// Lookups returns the heap for lookups that decide where the request goes, such as that of a name. In a keyed request, this is
// the first heap that was bound to the key, so a retry gets the same results as the first attempt.
func (c *Call) Lookups() Heap {
	if c.keyed != nil {
		return c.keyed
	}
	return c.s.cfg.Heap
}

// Conditions returns the conditional headers as an argument for Bind or BindKey.
func (c *Call) Conditions() string {
	return fmt.Sprintf("%q %q", strings.Join(c.R.Header["If-Match"], ", "), strings.Join(c.R.Header["If-None-Match"], ", "))
}

// firstConditionsFormat is the first data format whose new clusters have always identified a keyed document request by its
// conditional headers too.
const firstConditionsFormat = 8

// ConditionsToBind returns what a document request must add to its other arguments for BindKey, so that requests with different
// conditional headers do not count as retries of each other. That is normally the result of Conditions.
//
// A cluster that was created before firstConditionsFormat has stored its replies under the other arguments alone. A retry must
// still find them, or it would be applied again. There the first request with these arguments therefore adds nothing. The
// directory stores its headers, and only a request with other headers adds its own.
func (d *Decoder) ConditionsToBind(arguments ...any) []any {
	conditions := d.Conditions()
	key, err := d.IdempotencyKey()
	d.Check(err)
	if !d.Valid() || key == "" || d.s.cfg.FirstFormat >= firstConditionsFormat {
		return []any{conditions}
	}

	id, err := d.identify(key, arguments)
	if !d.Check(err) {
		return nil
	}
	heap, err := d.heapWithID(id)
	if !d.Check(err) {
		return nil
	}
	ctx, cancel := d.Context()
	defer cancel()
	own := sha256.Sum256([]byte(conditions))
	first, err := heap.Pin(ctx, "conditions", func() ([]byte, error) { return own[:], nil })
	if !d.Check(err) || bytes.Equal(first, own[:]) {
		return nil
	}
	return []any{conditions}
}

// Pin returns the result of f. In a keyed request, the cluster stores the first result under label, and every retry gets that
// one.
func Pin[T any](ctx context.Context, c *Call, label string, f func() (T, error)) (v T, err error) {
	if c.keyed == nil {
		return f()
	}
	return pinIn(ctx, c.keyed, label, f)
}

// pinIn is Pin for a heap that is bound to a key.
func pinIn[T any](ctx context.Context, heap Heap, label string, f func() (T, error)) (v T, err error) {
	b, err := heap.Pin(ctx, label, func() ([]byte, error) {
		v, err := f()
		return message.JSON(v), err
	})
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	return v, err
}

// BodyPrefix returns a hash of the body's first 64 KiB, which can identify a keyed request before its whole body has arrived. It
// puts those bytes back, so that the handler can still read the body from its start.
func (c *Call) BodyPrefix() ([sha256.Size]byte, error) {
	body := c.Upload()
	body.sums = nil // the handler reads these bytes again, and they must enter the checksums only once
	prefix, err := io.ReadAll(io.LimitReader(body, ProgressBytes))
	if err != nil {
		return [sha256.Size]byte{}, BodyError(err)
	}
	c.R.Body = &rewound{prefix: bytes.NewReader(prefix), ReadCloser: c.R.Body, whole: body.ended}
	return sha256.Sum256(prefix), nil
}

// rewound is a body whose first bytes were read before.
type rewound struct {
	prefix *bytes.Reader
	io.ReadCloser
	whole bool // the prefix is all of it
}

func (r *rewound) Read(p []byte) (int, error) {
	n, err := r.prefix.Read(p)
	switch {
	case r.whole && r.prefix.Len() == 0:
		// Like net/http, return EOF together with the last bytes, so that Upload clears its deadline.
		return n, io.EOF
	case errors.Is(err, io.EOF):
		return r.ReadCloser.Read(p)
	}
	return n, err
}

// WithRetryHint adds advice on retrying to the error of a change whose outcome is unknown. A request without a key gets advice
// only if a retry could apply it twice. That is the case if Heap.InDoubt has changed from before, its value at the start of the
// request. Concurrent requests on this node can change that value too, which causes an unnecessary but harmless hint.
func (c *Call) WithRetryHint(before uint64, err error) error {
	code := message.CodeOf(err)
	outcomeUnknown := code == message.Timeout || code == message.Unavailable
	if !c.Route.Keyed || !outcomeUnknown {
		return err
	}

	hint := "; retry with the same Idempotency-Key, and the request will be applied only once"
	if key, _ := c.IdempotencyKey(); key == "" {
		inDoubt := c.s.cfg.Heap.InDoubt()
		newlyInDoubt := inDoubt != 0 && inDoubt != before
		check := c.Route.CheckWith // the request that shows whether the change was applied; "" if a retry is harmless
		if check == "" || !newlyInDoubt {
			return err
		}
		hint = "; a retry could apply the request twice, so check with " + check + " first; requests with an Idempotency-Key are safe to retry"
	}
	return &message.Error{Code: code, Text: err.Error() + hint}
}
