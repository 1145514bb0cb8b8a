package web

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"dmalloc/message"
)

// conflict is the error code for a precondition that failed or cannot be evaluated.
var conflict = message.Conflict.String()

// A header that affects the result is either honored or refused (WEB8). Routes that change something refuse these.
var (
	// conditions make a request depend on a version that its sender has seen. Only versioned routes evaluate the first two.
	conditions = []string{"If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since", "If-Range"}
	// overrides request a different method from the one in the request line.
	overrides = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"}
	// singleValued are the headers of which only the first value is read, on any route.
	singleValued = append([]string{"Content-Range", "Heap-Generation", "Last-Event-Id", pagerCallHeader, receiptHeader}, overrides...)
)

// checkHeaders refuses headers that the route does not support. Ignoring one would report success for an operation that the caller did
// not request.
func (c *Call) checkHeaders() error {
	if c.Route.Unlimited { // probes and metrics only report, and ignore such headers
		return nil
	}
	if err := c.checkRepeatedHeaders(); err != nil {
		return err
	}
	if c.Route.Method == http.MethodGet {
		return c.checkReadHeaders()
	}

	h := c.R.Header
	if err := c.checkConditions(); err != nil {
		return err
	}
	for _, name := range overrides {
		if v := h.Get(name); v != "" && !strings.EqualFold(v, c.R.Method) {
			return message.Errorf(message.InvalidArgument,
				"%s is not supported; nothing was changed; send the request with that method instead", FormatHeader(name, v))
		}
	}

	if v := h.Get("Range"); v != "" {
		return message.Errorf(message.InvalidArgument,
			"%s applies only to reads; nothing was changed; to write a range, use PUT /v1/memory/{addr} with Content-Range, such as bytes 20-99/100",
			FormatHeader("Range", v))
	}
	if v := h.Get("Content-Range"); v != "" && !c.Route.Ranged { // only a Ranged route accepts a part of its resource
		return message.Errorf(message.InvalidArgument,
			"%s does not accept a partial body (%s); nothing was changed", c.Route.label(), FormatHeader("Content-Range", v))
	}

	if !c.Route.Keyed && len(h.Values("Idempotency-Key")) > 0 { // the sender relies on deduplication
		return message.Errorf(message.InvalidArgument,
			"%s does not accept an Idempotency-Key: %s; send the request without the key", c.Route.label(), c.Route.Unkeyed)
	}
	if len(h.Values(ageHeader)) > 0 && len(h.Values("Idempotency-Key")) == 0 {
		return message.Errorf(message.InvalidArgument,
			"%s has no effect without an Idempotency-Key; nothing was changed; send both headers", ageHeader)
	}
	if err := c.checkBasisHeader(); err != nil {
		return err
	}
	return c.checkBodyHeaders()
}

// checkRepeatedHeaders refuses a header that takes one value, but has several that differ.
func (c *Call) checkRepeatedHeaders() error {
	for _, name := range singleValued {
		values := c.R.Header[name]
		if slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
			return message.Errorf(message.InvalidArgument,
				"the header %s appears %d times with different values; nothing was changed; send it once", name, len(values))
		}
	}
	return nil
}

// superseded maps the conditions on dates to the headers that take precedence over them (RFC 9110, section 13.2.2).
var superseded = map[string]string{"If-Unmodified-Since": "If-Match", "If-Modified-Since": "If-None-Match"}

// checkConditions refuses a change with a condition that its route cannot evaluate, even if the header is empty.
func (c *Call) checkConditions() error {
	h := c.R.Header
	for _, name := range conditions {
		if len(h[name]) == 0 {
			continue
		}

		// A versioned route, whose resource has an ETag, accepts If-Match and If-None-Match. It also accepts a condition on a
		// date that one of those supersedes. Everything else is refused.
		why := "only table values and documents have versions, and this resource has no ETag or modification date; nothing was changed; " +
			"omit the header, or use POST /v1/memory/{addr}/cas to compare and swap 8 bytes"
		if c.Route.Versioned {
			isETagCondition := strings.HasSuffix(name, "-Match")
			if isETagCondition || len(h[superseded[name]]) > 0 {
				continue
			}
			why = "table values and documents have no modification date and are always written whole; nothing was changed; use If-Match with the ETag"
		}
		return preconditionFailed("cannot evaluate the condition " + FormatHeader(name, strings.Join(h[name], ", ")) + ": " + why)
	}
	return parsePreconditions(h).checkForChange() // checks the syntax of the accepted headers
}

// checkReadHeaders refuses a read with a condition or a body that the route would ignore.
func (c *Call) checkReadHeaders() error {
	match := parseTagList(c.R.Header["If-Match"])
	needsETag := match.present && !match.any
	if needsETag && !c.Route.Versioned {
		return preconditionFailed(FormatHeader("If-Match", match.text) + " cannot match, because this resource has no ETag; omit the header")
	}
	if c.R.ContentLength != 0 {
		return message.Errorf(message.InvalidArgument,
			"GET %s does not accept a request body; use the query parameters: %s", c.Route.Path, c.Route.parameters())
	}
	return nil
}

// checkBodyHeaders refuses an encoded or multipart body, whose wrapping the heap would store as data, and trailers. It also sets
// c.sums from the digest headers, so that the body is verified when it is read.
func (c *Call) checkBodyHeaders() error {
	for _, v := range c.R.Header.Values("Content-Encoding") {
		if v = strings.TrimSpace(v); v != "" && !strings.EqualFold(v, "identity") {
			return &StatusError{
				Status: http.StatusUnsupportedMediaType,
				Code:   message.Unsupported.String(),
				Text: "unsupported encoding in " + FormatHeader("Content-Encoding", v) +
					"; nothing was changed; send the body unencoded, or omit the header to store the encoded bytes",
			}
		}
	}

	kind, _, _ := strings.Cut(c.R.Header.Get("Content-Type"), "/")
	if strings.EqualFold(strings.TrimSpace(kind), "multipart") {
		return &StatusError{
			Status: http.StatusUnsupportedMediaType,
			Code:   message.Unsupported.String(),
			Text:   "multipart bodies are not supported; nothing was changed; send the raw data (with curl, use -T FILE or --data-binary @FILE instead of -F)",
		}
	}

	if len(c.R.Trailer) > 0 {
		names := slices.Sorted(maps.Keys(c.R.Trailer))
		return message.Errorf(message.InvalidArgument,
			"trailers are not supported, but the request declares %s; nothing was changed; use headers instead",
			message.Quote(strings.Join(names, ", ")))
	}

	var err error
	c.sums, err = c.checksums()
	return err
}

// FormatHeader formats a header for an error message. It quotes a value that is long, or unsafe to print on a terminal.
func FormatHeader(name, value string) string {
	if len(value) > 60 || strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
		value = message.Quote(value)
	}
	return name + ": " + value
}
