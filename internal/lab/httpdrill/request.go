package httpdrill

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// maxBody bounds the body of a reply. Only a snapshot file can be larger.
const maxBody = 16 << 20

// request is an HTTP request that can be sent any number of times.
type request struct {
	route     string // as in the API description: "PUT /v1/names/{name}"
	method    string
	path      string // may have a query
	body      string
	condition [2]string     // name and value of a header
	key       string        // the Idempotency-Key, if any
	timeout   time.Duration // 0 means Config.Timeout
	sameSize  bool          // it replaces a value by one that is no larger
}

// to builds a request for a route. The arguments replace the route's {variables} in order.
func to(route string, args ...any) request {
	method, path, _ := strings.Cut(route, " ")
	for _, a := range args {
		path = path[:strings.IndexByte(path, '{')] + fmt.Sprint(a) + path[strings.IndexByte(path, '}')+1:]
	}
	return request{route: route, method: method, path: path}
}

func (r request) with(format string, args ...any) request {
	r.body = fmt.Sprintf(format, args...)
	return r
}

// overwriting marks a request that needs no new space, and so must succeed on a full heap.
func (r request) overwriting() request {
	r.sameSize = true
	return r
}

func (r request) query(q string) request {
	r.path += "?" + q
	return r
}

func (r request) ifMatch(etag string) request {
	r.condition = [2]string{"If-Match", etag}
	return r
}

func (r request) ifAbsent() request {
	r.condition = [2]string{"If-None-Match", "*"}
	return r
}

func (r request) within(d time.Duration) request {
	r.timeout = d
	return r
}

func (r request) String() string {
	text := r.method + " " + r.path
	if r.condition[0] != "" {
		text += " " + r.condition[0] + ": " + r.condition[1]
	}
	if r.body != "" {
		text += " " + excerpt(r.body)
	}
	if r.key != "" {
		text += " (key " + r.key[:6] + ")"
	}
	return text
}

// excerpt is the beginning of a body, safe to print.
func excerpt(s string) string {
	const maxLength = 240
	s = strings.TrimSpace(s)
	if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Sprintf("%q", s[:min(len(s), maxLength/4)])
	}
	if len(s) > maxLength {
		return s[:maxLength] + "..."
	}
	return s
}

// reply is the result of one attempt.
type reply struct {
	node   message.NodeID
	err    error // no response arrived
	status int
	etag   string
	body   []byte
	fields fields
}

// fields are the members of JSON replies that identify an outcome. Others, such as the nodes that hold a block or the wording of
// an error, may rightly differ in the reply to a repeat.
type fields struct {
	Error struct {
		Code string `json:"code,omitempty"`
	} `json:"error,omitzero"`
	Address string `json:"address,omitempty"`
	Old     string `json:"old,omitempty"`
	Current string `json:"current,omitempty"`
	Swapped bool   `json:"swapped,omitempty"`
	ID      string `json:"id,omitempty"`
	Key     string `json:"key,omitempty"`
	Version uint64 `json:"version,omitempty"`
	Rev     string `json:"rev,omitempty"`
	Hash    string `json:"hash,omitempty"`
	SHA256  string `json:"sha256,omitempty"`
	Token   string `json:"token,omitempty"`
	Removed uint64 `json:"removed,omitempty"`
	Done    []struct {
		Address string `json:"address,omitempty"`
	} `json:"done,omitempty"`
	Results []element `json:"results,omitempty"`
}

// outcome is the part of a reply that must be the same in every reply to a keyed request (HTTPDRILL1).
func (r reply) outcome() string {
	text, _ := json.Marshal(r.fields) // strings and numbers always encode
	return fmt.Sprintf("%d %s", r.status, text)
}

// answered reports whether the reply settles the request. Otherwise it may or may not have been done.
func (r reply) answered() bool {
	switch r.status {
	case http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return false
	case http.StatusUnauthorized: // a node that joined by itself may have other tokens
		return false
	}
	if slices.ContainsFunc(r.fields.Results, element.unsettled) {
		return false
	}
	return r.err == nil && r.fields.Error.Code != message.Leased.String() // a lease ends by itself
}

// address is the heap address in the reply, or 0.
func (r reply) address() message.Addr {
	a, _ := message.ParseAddr(r.fields.Address)
	return a
}

func (r reply) String() string {
	if r.err != nil {
		return fmt.Sprintf("no reply from node %s: %v", r.node, r.err)
	}
	return strings.TrimSpace(fmt.Sprintf("%d from node %s %s", r.status, r.node, excerpt(string(r.body))))
}

// send makes one attempt at one node.
func (w *Workload) send(ctx context.Context, n Node, r request) reply {
	timeout := max(r.timeout, w.cfg.Timeout)
	ctx, cancel := context.WithTimeout(ctx, timeout+timeout/4) // the node's own timeout comes first, and says why
	defer cancel()
	separator := "?"
	if strings.Contains(r.path, "?") {
		separator = "&"
	}
	a, err := w.open(ctx, n, r.path+separator+"timeout="+timeout.String(), r)
	if err != nil {
		return reply{node: n.ID, err: err}
	}
	defer a.Body.Close()
	return readReply(n, a)
}

// open sends a request to a path of a node, and returns the response with its body unread.
func (w *Workload) open(ctx context.Context, n Node, path string, r request) (*http.Response, error) {
	q, err := http.NewRequestWithContext(ctx, r.method, n.URL+path, strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	for _, h := range [][2]string{r.condition, {"Idempotency-Key", r.key}} {
		if h[1] != "" {
			q.Header.Set(h[0], h[1])
		}
	}
	if w.cfg.Token != "" {
		q.Header.Set("Authorization", "Bearer "+w.cfg.Token)
	}
	return w.transport.RoundTrip(q)
}

func readReply(n Node, a *http.Response) reply {
	out := reply{node: n.ID}
	if out.body, out.err = io.ReadAll(io.LimitReader(a.Body, maxBody)); out.err != nil {
		return out
	}
	out.status, out.etag = a.StatusCode, a.Header.Get("ETag")
	if bytes.HasPrefix(out.body, []byte("{")) {
		_ = json.Unmarshal(out.body, &out.fields) // a member of another type stays empty, and the others are still read
	}
	return out
}
