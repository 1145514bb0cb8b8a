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
	maxAge    = 100_000_000 // seconds; a Unix time is larger
)

// changesNothing is the reason why a route that only reads takes no Idempotency-Key, although its method is not GET (WEB10).
const changesNothing = "it changes nothing, so it is always safe to retry"

// Operation describes a route to those who must cover all of them, such as a drill.
type Operation struct {
	ID, Method, Path string
	Changes          bool // it can change data or the cluster
	Keyed            bool // it takes an Idempotency-Key
}

// Operations lists all routes.
func Operations() []Operation {
	var all []Operation
	for _, rt := range routes() {
		all = append(all, Operation{rt.name, rt.method, rt.path, rt.method != http.MethodGet && rt.unkeyed != changesNothing, rt.keyed})
	}
	return all
}

// idempotencyKey is the Idempotency-Key, "" if there is none.
func (c *call) idempotencyKey() (string, error) {
	keys := c.r.Header.Values("Idempotency-Key")
	if len(keys) == 0 {
		return "", nil
	}
	if len(keys) > 1 || keys[0] == "" || len(keys[0]) > maxKey {
		return "", message.Errorf(message.InvalidArgument, "invalid Idempotency-Key: expected a single header of 1 to %d bytes; use a new random key for each request, and the same key for its retries", maxKey)
	}
	return keys[0], nil
}

// attempt describes a keyed request by its Idempotency-Age. The caller is the client's IP address together with its token.
func (c *call) attempt() (client.Attempt, error) {
	host, _, _ := net.SplitHostPort(c.r.RemoteAddr)
	a, ages := client.Attempt{Caller: host + " " + string(c.credential.digest)}, c.r.Header.Values(ageHeader)
	if len(ages) == 0 {
		return a, nil
	}
	seconds, err := strconv.ParseFloat(ages[0], 64)
	if len(ages) > 1 || err != nil || !(0 <= seconds && seconds <= maxAge) {
		return a, message.Errorf(message.InvalidArgument, "invalid %s %s: expected the seconds since the first attempt with this key, such as 0 or 2.5, and at most %d; nothing was changed", ageHeader, message.Quote(strings.Join(ages, ", ")), maxAge)
	}
	if a.Timed = true; seconds > 0 {
		a.Age = time.Duration(seconds*float64(time.Second)) + time.Since(c.began) + 1
	}
	return a, nil
}

// keyedHeap returns the heap that the request's changes go to. With an Idempotency-Key, its client id is a hash of the key, the
// method, the path and the arguments, so a key that is reused for another request does not get this one's answer.
//
// A handler calls it before it looks anything up: see lookups.
func (c *call) keyedHeap(arguments ...any) (Heap, error) {
	key, err := c.idempotencyKey()
	if err != nil || key == "" {
		return c.s.cfg.Heap, err
	}
	if c.route.directoryKey {
		if err := c.checkDirectoryKey(); err != nil {
			return nil, err
		}
	}
	attempt, err := c.attempt()
	if err != nil {
		return nil, err
	}
	h := sha256.New()
	for _, part := range append([]any{key, c.r.Method, c.r.URL.Path}, arguments...) {
		fmt.Fprintf(h, "%q\n", fmt.Sprint(part))
	}
	heap := c.s.cfg.Heap.Idempotent(message.ClientID(h.Sum(nil)[:len(message.ClientID{})]), attempt)
	if c.keyed == nil {
		c.keyed = heap
	}
	return heap, nil
}

// checkDirectoryKey refuses a key that this cluster would not remember, because the sender relies on it.
func (c *call) checkDirectoryKey() error {
	ctx, cancel := c.context()
	defer cancel()
	return c.s.cfg.Heap.CanRemember(ctx, c.route.registerKey)
}

// lookups returns the heap for lookups that decide where the request goes: the one from the first call of heap. It gives a
// repetition the results that the first attempt had.
func (c *call) lookups() Heap {
	if c.keyed != nil {
		return c.keyed
	}
	return c.s.cfg.Heap
}

// conditions returns the conditional headers as an argument of heap.
func (c *call) conditions() string {
	return fmt.Sprintf("%q %q", strings.Join(c.r.Header["If-Match"], ", "), strings.Join(c.r.Header["If-None-Match"], ", "))
}

// pin calls f. In a keyed request it returns the first result that f had in any attempt.
func pin[T any](ctx context.Context, c *call, label string, f func() (T, error)) (v T, err error) {
	if c.keyed == nil {
		return f()
	}
	b, err := c.keyed.Pin(ctx, label, func() ([]byte, error) {
		v, err := f()
		return message.JSON(v), err
	})
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	return v, err
}

// bodyPrefix returns a hash of the body's first bytes, and leaves the body to be read from its start.
func (c *call) bodyPrefix() ([sha256.Size]byte, error) {
	body := c.upload(c.s.cfg.Limits.Body)
	body.sums = nil // the second reader checks them
	prefix, err := io.ReadAll(io.LimitReader(body, progressBytes))
	if err != nil {
		return [sha256.Size]byte{}, bodyError(err)
	}
	c.r.Body = &rewound{bytes.NewReader(prefix), c.r.Body, body.ended}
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
	case r.whole && r.prefix.Len() == 0: // like net/http, report the end with the last bytes: upload clears its deadline then
		return n, io.EOF
	case errors.Is(err, io.EOF):
		return r.ReadCloser.Read(p)
	}
	return n, err
}
