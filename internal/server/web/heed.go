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

// heed refuses a request whose headers ask for what its route does not do. To ignore them would do something else than
// was asked, and say that all went well.
func (c *call) heed() error {
	if c.route.always { // probes and metrics only tell, whatever comes with the request
		return nil
	}
	if c.route.method == http.MethodGet {
		return c.heedRead()
	}
	h, where := c.r.Header, c.route.method+" "+c.route.path
	if err := c.heedConditions(); err != nil {
		return err
	}
	for _, name := range overrides {
		if v := h.Get(name); v != "" && !strings.EqualFold(v, c.r.Method) {
			return message.Errorf(message.InvalidArgument, "this node does not obey %s; nothing was done; send the request with that method", header(name, v))
		}
	}
	if v := h.Get("Range"); v != "" {
		return message.Errorf(message.InvalidArgument, "%s chooses what is read, and this request changes something; nothing was done; to write a part, send PUT /v1/memory/{addr} with Content-Range, such as bytes 20-99/100", header("Range", v))
	}
	if v := h.Get("Content-Range"); v != "" && !c.route.ranged {
		return message.Errorf(message.InvalidArgument, "%s takes whole bodies only, and the request says %s; nothing was done", where, header("Content-Range", v))
	}
	if !c.route.keyed && len(h.Values("Idempotency-Key")) > 0 { // whoever sends one relies on it
		return message.Errorf(message.InvalidArgument, "%s takes no Idempotency-Key: %s; send the request without the key", where, c.route.unkeyed)
	}
	return c.heedBody()
}

// superseded maps the conditions on dates to the headers that take precedence over them (RFC 9110, section 13.2.2).
var superseded = map[string]string{"If-Unmodified-Since": "If-Match", "If-Modified-Since": "If-None-Match"}

// heedConditions refuses a change with a condition that its route cannot evaluate, even if the header is empty.
func (c *call) heedConditions() error {
	h := c.r.Header
	for _, name := range conditions {
		if len(h[name]) == 0 {
			continue
		}
		why := "only values and documents have versions; other resources have no ETags and no dates; nothing was done; " +
			"send the request without it, or use POST /v1/memory/{addr}/cas to change 8 bytes only if they are as you expect"
		if c.route.versioned {
			if strings.HasSuffix(name, "-Match") || len(h[superseded[name]]) > 0 {
				continue
			}
			why = "values and documents have no dates and are written whole; nothing was done; use If-Match with the ETag"
		}
		return preconditionFailed("this node cannot evaluate the condition " + header(name, strings.Join(h[name], ", ")) + ", because " + why)
	}
	return parsePreconditions(h).checkForChange()
}

// heedRead refuses what would give a reader something else than it asked for.
func (c *call) heedRead() error {
	if match := parseTagList(c.r.Header["If-Match"]); match.present && !match.any && !c.route.versioned {
		return preconditionFailed(header("If-Match", match.text) + " matches nothing, because this resource has no ETag; send the request without it")
	}
	if c.r.ContentLength != 0 {
		return message.Errorf(message.InvalidArgument, "GET %s reads no body; put what you ask for into the query: it takes %s", c.route.path, c.route.parameters())
	}
	return nil
}

// heedBody refuses a body that is wrapped into something that the heap would keep as if it were the data.
func (c *call) heedBody() error {
	for _, v := range c.r.Header.Values("Content-Encoding") {
		if v = strings.TrimSpace(v); v != "" && !strings.EqualFold(v, "identity") {
			return &failure{http.StatusUnsupportedMediaType, message.Unsupported.String(), "this node does not decode " + header("Content-Encoding", v) +
				"; nothing was done; send the body as it is, or leave out the header to keep the encoded bytes"}
		}
	}
	kind, _, _ := strings.Cut(c.r.Header.Get("Content-Type"), "/")
	if strings.EqualFold(strings.TrimSpace(kind), "multipart") {
		return &failure{http.StatusUnsupportedMediaType, message.Unsupported.String(), "the body is a form of several parts, and this node takes the data itself; nothing was done; with curl, use -T FILE or --data-binary @FILE instead of -F"}
	}
	if len(c.r.Trailer) > 0 {
		names := make([]string, 0, len(c.r.Trailer))
		for name := range c.r.Trailer {
			names = append(names, name)
		}
		slices.Sort(names)
		return message.Errorf(message.InvalidArgument, "this node reads no trailers, and the request announces %s; nothing was done; send it as a header", message.Quote(strings.Join(names, ", ")))
	}
	var err error
	c.sums, err = c.checksums()
	return err
}

// header is a header as an error shows it: as it was sent, unless it is long or has what a terminal must not see.
func header(name, value string) string {
	if len(value) > 60 || strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
		value = message.Quote(value)
	}
	return name + ": " + value
}
