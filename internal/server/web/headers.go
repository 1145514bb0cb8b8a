package web

import (
	"net/http"
	"slices"
	"strings"

	"dmalloc/message"
)

var conflict = message.Conflict.String() // a condition does not hold, or cannot be judged

// A header that asks for something is obeyed or refused (WEB8). These are refused on every route that changes
// something.
var (
	// conditions make a request depend on a version that its sender has seen. Only versioned routes evaluate the first two.
	conditions = []string{"If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since", "If-Range"}
	// overrides ask for another method than the one in the request line.
	overrides = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"}
)

// checkHeaders refuses a request whose headers ask for what its route does not do. To ignore them would do something else than
// was asked, and say that all went well.
func (c *call) checkHeaders() error {
	if c.route.unlimited { // probes and metrics only tell, whatever comes with the request
		return nil
	}
	if c.route.method == http.MethodGet {
		return c.checkReadHeaders()
	}
	h, where := c.r.Header, c.route.method+" "+c.route.path
	if err := c.checkConditions(); err != nil {
		return err
	}
	for _, name := range overrides {
		if v := h.Get(name); v != "" && !strings.EqualFold(v, c.r.Method) {
			return message.Errorf(message.InvalidArgument, "%s is not supported; nothing was changed; send the request with that method instead", formatHeader(name, v))
		}
	}
	if v := h.Get("Range"); v != "" {
		return message.Errorf(message.InvalidArgument, "%s applies only to reads; nothing was changed; to write a range, use PUT /v1/memory/{addr} with Content-Range, such as bytes 20-99/100", formatHeader("Range", v))
	}
	if v := h.Get("Content-Range"); v != "" && !c.route.ranged {
		return message.Errorf(message.InvalidArgument, "%s does not accept a partial body (%s); nothing was changed", where, formatHeader("Content-Range", v))
	}
	if !c.route.keyed && len(h.Values("Idempotency-Key")) > 0 { // whoever sends one relies on it
		return message.Errorf(message.InvalidArgument, "%s does not accept an Idempotency-Key: %s; send the request without the key", where, c.route.unkeyed)
	}
	if len(h.Values(ageHeader)) > 0 && len(h.Values("Idempotency-Key")) == 0 {
		return message.Errorf(message.InvalidArgument, "%s has no effect without an Idempotency-Key; nothing was changed; send both headers", ageHeader)
	}
	return c.checkBodyHeaders()
}

// superseded maps the conditions on dates to the headers that take precedence over them (RFC 9110, section 13.2.2).
var superseded = map[string]string{"If-Unmodified-Since": "If-Match", "If-Modified-Since": "If-None-Match"}

// checkConditions refuses a change with a condition that its route cannot evaluate, even if the header is empty.
func (c *call) checkConditions() error {
	h := c.r.Header
	for _, name := range conditions {
		if len(h[name]) == 0 {
			continue
		}
		why := "only table values and documents have versions, and this resource has no ETag or modification date; nothing was changed; " +
			"omit the header, or use POST /v1/memory/{addr}/cas to compare and swap 8 bytes"
		if c.route.versioned {
			if strings.HasSuffix(name, "-Match") || len(h[superseded[name]]) > 0 {
				continue
			}
			why = "table values and documents have no modification date and are always written whole; nothing was changed; use If-Match with the ETag"
		}
		return preconditionFailed("cannot evaluate the condition " + formatHeader(name, strings.Join(h[name], ", ")) + ": " + why)
	}
	return parsePreconditions(h).checkForChange()
}

// checkReadHeaders refuses what would give a reader something else than it asked for.
func (c *call) checkReadHeaders() error {
	if match := parseTagList(c.r.Header["If-Match"]); match.present && !match.any && !c.route.versioned {
		return preconditionFailed(formatHeader("If-Match", match.text) + " cannot match, because this resource has no ETag; omit the header")
	}
	if c.r.ContentLength != 0 {
		return message.Errorf(message.InvalidArgument, "GET %s does not accept a request body; use the query parameters: %s", c.route.path, c.route.parameters())
	}
	return nil
}

// checkBodyHeaders refuses a body that is wrapped into something that the heap would keep as if it were the data.
func (c *call) checkBodyHeaders() error {
	for _, v := range c.r.Header.Values("Content-Encoding") {
		if v = strings.TrimSpace(v); v != "" && !strings.EqualFold(v, "identity") {
			return &statusError{http.StatusUnsupportedMediaType, message.Unsupported.String(), "unsupported encoding in " + formatHeader("Content-Encoding", v) +
				"; nothing was changed; send the body unencoded, or omit the header to store the encoded bytes"}
		}
	}
	kind, _, _ := strings.Cut(c.r.Header.Get("Content-Type"), "/")
	if strings.EqualFold(strings.TrimSpace(kind), "multipart") {
		return &statusError{http.StatusUnsupportedMediaType, message.Unsupported.String(), "multipart bodies are not supported; nothing was changed; send the raw data (with curl, use -T FILE or --data-binary @FILE instead of -F)"}
	}
	if len(c.r.Trailer) > 0 {
		names := make([]string, 0, len(c.r.Trailer))
		for name := range c.r.Trailer {
			names = append(names, name)
		}
		slices.Sort(names)
		return message.Errorf(message.InvalidArgument, "trailers are not supported, but the request declares %s; nothing was changed; use headers instead", message.Quote(strings.Join(names, ", ")))
	}
	var err error
	c.sums, err = c.checksums()
	return err
}

// formatHeader is a header as an error shows it: as it was sent, unless it is long or has what a terminal must not see.
func formatHeader(name, value string) string {
	if len(value) > 60 || strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
		value = message.Quote(value)
	}
	return name + ": " + value
}
