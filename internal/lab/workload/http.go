package workload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/batches"
	"dmalloc/message"
)

// largestBody is where a response is cut off. The file of a snapshot may be that large, because it also has other programs'
// data.
const largestBody = 16 << 20

// httpRequest is the HTTP form of a request.
type httpRequest struct {
	route  string // "METHOD PATH"
	body   string
	header [2]string // name and value
	// parse reads a successful response. It is nil if success is all that matters.
	parse func(*response) reply
	then  *httpRequest // a second request, which is sent afterwards; may be nil

	timeout    time.Duration   // of one attempt, if that needs more than Config.Timeout
	receipt    string          // "yes" asks for a receipt
	generation string          // the heap generation that the request requires, or "" for any
	basis      string          // its Idempotency-Basis, or ""; set by openWithBasis
	answered   func(*response) // receives each response that a retry would not change; may be nil
}

// response has the fields of all the JSON bodies that the workloads read.
type response struct {
	body   []byte
	etag   string
	header http.Header

	// The fields of the JSON body. Each route sets only a few of them.
	Error         *wireError
	Address       message.Addr
	Old           number
	Current       number
	Swapped       bool
	Created       bool
	Token         number
	Version       number
	LeftMS        int64 `json:"ms_left"`
	Value         json.RawMessage
	Entries       []entry
	Keys          []client.TableRow
	Next          string
	ID            string
	Documents     []client.DocumentRow
	Count         number
	Removed       number
	Results, Done []element // of a batch, and of a transaction
}

// element is the result of one part of a batch or a transaction.
type element struct {
	Error   *wireError
	Address message.Addr
	Value   number
	Data    []byte
}

// number returns the value of a numeric header, or 0.
func (x *response) number(header string) uint64 {
	return parseNumber([]byte(x.header.Get(header))).values[0]
}

// outcome returns the fields on which all answers to a request with an idempotency key must agree.
func (x *response) outcome() string {
	return fmt.Sprint(x.etag, x.Address, x.Token, x.ID, x.Results, x.Done)
}

// wireError is an error in a JSON body.
type wireError struct{ Code, Message string }

func (e *wireError) err() error {
	if e == nil {
		return nil
	}
	code, _ := message.ParseCode(e.Code)
	return message.Errorf(code, "%s", e.Message)
}

// number is a JSON number that may be written with or without quotes.
type number uint64

func (n *number) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(bytes.Trim(text, `"`), (*uint64)(n))
}

// newHTTP returns a request without a body. The formatted text is "METHOD PATH".
func newHTTP(format string, args ...any) httpRequest {
	return httpRequest{route: fmt.Sprintf(format, args...)}
}

func (q httpRequest) withBody(format string, args ...any) httpRequest {
	q.body = fmt.Sprintf(format, args...)
	return q
}

func (q httpRequest) withHeader(name, value string) httpRequest {
	q.header = [2]string{name, value}
	return q
}

func (q httpRequest) withParser(parse func(*response) reply) httpRequest {
	q.parse = parse
	return q
}

// open sends a request to a random node, and returns the response with its body unread.
func (s *Set) open(ctx context.Context, q httpRequest, by caller, rng *rand.Rand) (*http.Response, error) {
	urls := s.cfg.URLs()
	method, path, _ := strings.Cut(q.route, " ")
	target := urls[rng.IntN(len(urls))] + by.withTimeout(path)
	request, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(q.body))
	if err != nil {
		return nil, err
	}

	// The header Idempotency-Age tells the node how long ago the first attempt began.
	age := ""
	if a := by.attempt(); a.Timed { // only some callers report the age
		age = fmt.Sprintf("%.9f", a.Age.Seconds())
	}

	headers := [][2]string{
		q.header,
		{"Idempotency-Key", by.key},
		{"Idempotency-Age", age},
		{basisHeader, q.basis},
		{"Heap-Generation", q.generation},
		{"Cluster-Id", s.cluster}, // the cluster that the request is meant for
		{"Receipt", q.receipt},
	}
	for _, h := range headers {
		if h[1] != "" {
			request.Header.Set(h[0], h[1])
		}
	}

	a, err := s.cfg.HTTP.Do(request)
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "%v", err)
	}
	return a, nil
}

// call makes one attempt over HTTP. Its errors are those that the Go client would return.
func (s *Set) call(ctx context.Context, q httpRequest, by caller, rng *rand.Rand) (reply, error) {
	a, err := s.openWithBasis(ctx, q, by, rng)
	if err != nil {
		return reply{}, err
	}
	defer a.Body.Close()

	x := response{etag: a.Header.Get("ETag"), header: a.Header}
	x.body, err = io.ReadAll(io.LimitReader(a.Body, largestBody))
	if err != nil {
		return reply{}, message.Errorf(message.Unavailable, "%v", err)
	}

	// Decode the body if it is a JSON object. Other bodies, such as memory or an export, stay in x.body.
	isJSON := bytes.HasPrefix(x.body, []byte(`{"`)) && json.Valid(x.body)
	isImportResult := a.StatusCode == http.StatusOK && strings.Contains(q.route, "/import/") // its "keys" is a number, not a list
	if isJSON && !isImportResult {
		if err := json.Unmarshal(x.body, &x); err != nil {
			return reply{}, fmt.Errorf("unexpected response %q: %w", x.body, err)
		}
	}

	err = x.err(a.StatusCode)
	if q.answered != nil && !transient(err) { // an error is transient if a retry may still get an answer
		q.answered(&x)
	}
	switch {
	case q.then != nil && (err == nil || message.CodeOf(err) == message.Missing): // Missing: the first had nothing to remove
		second, err := s.call(ctx, *q.then, by, rng)
		return second, ofLaterCall(err)
	case err != nil || q.parse == nil:
		return reply{}, err
	}
	return q.parse(&x), nil
}

// err returns the error of the request, or of the elements of a batch.
func (x *response) err(status int) error {
	if x.Error != nil {
		return x.Error.err()
	}
	if status >= http.StatusMultipleChoices {
		return fmt.Errorf("unexpected status %d with the body %q", status, x.body)
	}

	var batch batches.Error
	failed := false
	for _, element := range x.Results {
		err := element.Error.err()
		if element.Error != nil && element.Error.Code == message.Missing.String() { // a key that does not exist reads as 0
			err = nil
		}
		batch.Errors = append(batch.Errors, err)
		if err != nil {
			failed = true
		}
	}
	if failed {
		return &batch
	}
	return nil
}
