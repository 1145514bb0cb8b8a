package copy

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/client/documents"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/sys/deadpeer"
	"dmalloc/message"
)

const (
	streamIdleTimeout   = 25 * time.Second // a live stream sends something every 10 s
	maxEventSize        = 8 << 20          // in bytes; also limits a JSON response
	maxErrorSize        = 1 << 20          // in bytes, of an error response
	isolatedNodeBackoff = 30 * time.Second // before the same isolated node is left again
)

// Web is an Upstream that uses the HTTP API of a cluster's nodes, or of a compatible service.
type Web struct {
	// Client sends the requests. Set it before the first one, to use certificates or a proxy. It must not follow redirects, and the
	// one that HTTP sets does not.
	Client *http.Client

	token string

	mu     sync.Mutex           // guards what follows
	nodes  []string             // the first one is in use
	leftAt map[string]time.Time // when leaveIsolated last switched away from each node
}

// HTTP returns an Upstream for the URLs of one or more nodes, such as http://127.0.0.1:8000. token may be empty.
func HTTP(nodes []string, token string) *Web {
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	w := &Web{token: token, Client: &http.Client{CheckRedirect: noRedirects}}
	for _, node := range nodes {
		w.nodes = append(w.nodes, strings.TrimRight(node, "/"))
	}
	return w
}

// watchNewConnection makes a new connection fail soon if its peer dies. As a trace hook, it also covers a Client that the caller
// has supplied.
func watchNewConnection(c httptrace.GotConnInfo) {
	if !c.Reused {
		deadpeer.Watch(c.Conn)
	}
}

// node returns the URL of the node that is in use.
func (w *Web) node() (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.nodes) == 0 {
		return "", message.Errorf(message.InvalidArgument, "no node to sync with; specify the URL of a node, such as http://127.0.0.1:8000")
	}
	return w.nodes[0], nil
}

// skip makes the next request go to another node, by moving this one to the end of the list. It does nothing if a concurrent
// request has already done so.
func (w *Web) skip(node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.nodes[0] == node {
		others := slices.Clip(w.nodes[1:])
		w.nodes = append(others, node)
	}
}

// leaveIsolated switches away from a node that cannot reach the others. It returns false if there is no other node, or if it has
// left this one recently.
func (w *Web) leaveIsolated(node string) bool {
	w.mu.Lock()
	if len(w.nodes) < 2 || time.Since(w.leftAt[node]) < isolatedNodeBackoff {
		w.mu.Unlock()
		return false
	}
	if w.leftAt == nil {
		w.leftAt = map[string]time.Time{}
	}
	w.leftAt[node] = time.Now()
	w.mu.Unlock()
	w.skip(node)
	return true
}

// request sends a request to the current node, and returns the response if its status is 2xx. The caller must close the body.
func (w *Web) request(ctx context.Context, method, path string, head http.Header, body []byte) (*http.Response, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	node, err := w.node()
	if err != nil {
		return nil, err
	}

	r, err := http.NewRequestWithContext(ctx, method, node+path, bytes.NewReader(body))
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "invalid node URL %s: %s", message.Quote(node), err)
	}
	maps.Copy(r.Header, head)
	if w.token != "" {
		r.Header.Set("Authorization", "Bearer "+w.token)
	}
	if len(body) > 0 {
		r.Header.Set("Content-Type", "application/json")
	}
	traced := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: watchNewConnection})

	resp, err := w.Client.Do(r.WithContext(traced))
	if err != nil {
		w.skip(node)
		return nil, err
	}
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	defer resp.Body.Close()
	return nil, w.responseError(node, resp)
}

// responseError returns the error that a failed response describes. If the node is at fault, the next request goes to another one.
func (w *Web) responseError(node string, resp *http.Response) error {
	var decoded struct {
		Error struct{ Code, Message string }
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorSize))
	var code message.Code
	known := false
	if json.Unmarshal(text, &decoded) == nil {
		code, known = message.ParseCode(decoded.Error.Code)
	}

	if !known || code == message.Done {
		w.skip(node)
		return message.Errorf(message.Unavailable, "%s returned status %s, and the response is not from a dmalloc node", node, resp.Status)
	}
	if code.HTTPStatus() >= 500 {
		w.skip(node)
	}
	return message.Errorf(code, "%s", decoded.Error.Message)
}

// requestJSON sends a request and decodes its JSON response into answer.
func (w *Web) requestJSON(ctx context.Context, method, path string, head http.Header, body []byte, answer any) error {
	resp, err := w.request(ctx, method, path, head, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(io.LimitReader(resp.Body, maxEventSize))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, answer); err != nil {
		return message.Errorf(message.Unavailable, "invalid response to %s %s: %s", method, path, err)
	}
	return nil
}

// Directory returns a directory in which only Settings.Cluster is set. The response of /v1/origins includes that ID.
func (w *Web) Directory(ctx context.Context) (*message.Directory, error) {
	var answer struct {
		Cluster string
	}
	if err := w.requestJSON(ctx, http.MethodGet, "/v1/origins", nil, nil, &answer); err != nil {
		return nil, err
	}
	d := &message.Directory{}
	d.Settings.Cluster = answer.Cluster
	return d, nil
}

func pathOf(name string) string {
	ns, id, _ := strings.Cut(name, "/")
	return "/v1/documents/" + url.PathEscape(ns) + "/" + url.PathEscape(id)
}

// EditDocument is Heap.EditDocument with the condition client.AnyVersion.
func (w *Web) EditDocument(
	ctx context.Context, name string, e *client.DocumentEdit, ifVersion uint64,
) (done client.Edited, err error) {
	if ifVersion != client.AnyVersion {
		return done, message.Errorf(message.Unsupported, "this HTTP client does not support conditional edits")
	}

	id, _ := json.Marshal(e.ID)
	body := []byte(`{"changes_id":`)
	body = append(body, id...)
	body = append(body, `,"rev":"`...)
	body = strconv.AppendUint(body, e.Rev, 10)
	body = append(body, `","changes":`...)
	body = document.AppendChanges(body, e.Changes)
	body = append(body, '}')

	err = w.requestJSON(ctx, http.MethodPatch, pathOf(name), nil, body, &done)
	return done, err
}

// PutDocument is Heap.PutDocument with the condition client.AnyVersion or client.NoVersion.
func (w *Web) PutDocument(ctx context.Context, name string, d *client.Document, ifVersion uint64) (done client.Edited, err error) {
	head := http.Header{}
	switch ifVersion {
	case client.AnyVersion:
	case client.NoVersion:
		head.Set("If-None-Match", "*")
	default:
		return done, message.Errorf(message.Unsupported,
			"this HTTP client cannot put a document at a specific version; use AnyVersion or NoVersion")
	}
	const withPositions = false
	err = w.requestJSON(ctx, http.MethodPut, pathOf(name), head, d.AppendJSON(nil, withPositions), &done)
	return done, err
}

// DropDocument is Heap.DropDocument.
func (w *Web) DropDocument(ctx context.Context, name string, ifVersion uint64) error {
	head := http.Header{}
	if ifVersion != client.AnyVersion {
		// A conditional request needs the version's ETag, so read that first.
		resp, err := w.request(ctx, http.MethodGet, pathOf(name), nil, nil)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if rev := resp.Header.Get("Rev"); rev != strconv.FormatUint(ifVersion, 10) {
			return message.Errorf(message.Conflict,
				"document %s is at version %s, not %d; nothing was changed", message.Quote(name), message.Quote(rev), ifVersion)
		}
		head.Set("If-Match", resp.Header.Get("ETag"))
	}

	resp, err := w.request(ctx, http.MethodDelete, pathOf(name), head, nil)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Documents is Heap.Documents.
func (w *Web) Documents(ctx context.Context, ns, from string, limit int) (rows []client.DocumentRow, next string, err error) {
	var page struct {
		Documents []client.DocumentRow
		Next      string
	}
	err = w.requestJSON(ctx, http.MethodGet, pagePath(ns, from, limit), nil, nil, &page)
	return page.Documents, page.Next, err
}

func pagePath(ns, from string, limit int) string {
	q := url.Values{"limit": {strconv.Itoa(limit)}}
	if from != "" {
		q.Set("from", from)
	}
	return "/v1/documents/" + url.PathEscape(ns) + "?" + q.Encode()
}

// SameDocuments is Heap.SameDocuments for up to 1000 documents. It compares the ETag of a page, so the result is false unless before
// is the ID of the next document, or empty if there is none. It is always false if the node is too old to send that ETag.
func (w *Web) SameDocuments(ctx context.Context, ns, from, before string, rows []client.DocumentRow) (bool, error) {
	resp, err := w.request(ctx, http.MethodHead, pagePath(ns, from, max(len(rows), 1)), nil, nil)
	if err != nil {
		return false, err
	}
	tag := strings.TrimPrefix(resp.Header.Get("ETag"), "W/") // a proxy that compresses makes it weak
	same := tag == documents.PageETag(rows, before)
	return same, resp.Body.Close()
}

// WatchDocuments is Heap.WatchDocuments.
func (w *Web) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	// The request lists each document as [name], or as [name, hash, rev] if the caller has a version of it.
	list := make([][]string, len(seen))
	for i, s := range seen {
		list[i] = []string{s.Name}
		if s.Rev != 0 {
			list[i] = append(list[i], s.Hash, strconv.FormatUint(s.Rev, 10))
		}
	}
	body, err := json.Marshal(map[string]any{"documents": list})
	if err != nil {
		return err
	}

	// Cancel the request if the stream stays silent. Each line that arrives restarts the timer.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(streamIdleTimeout, func() { cancel(errSilent) })
	defer idle.Stop()

	node, err := w.node()
	if err != nil {
		return err
	}
	resp, err := w.request(ctx, http.MethodPost, "/v1/watch", nil, body)
	if err != nil {
		return silenceOr(ctx, err)
	}
	defer resp.Body.Close()

	alive := func() { idle.Reset(streamIdleTimeout) }
	handle := func(e client.DocumentEvent) error {
		// This event says that the node cannot reach the owners. Another node may be able to, so switch to it and end the stream.
		// If there is none to switch to, the caller gets the event.
		if e.Kind == client.DocumentState && !e.Fresh {
			if left := w.leaveIsolated(node); left {
				return message.Errorf(message.Unavailable, "node %s cannot reach the other nodes", node)
			}
		}
		return f(e)
	}
	if err := readEvents(resp.Body, alive, handle); err != nil {
		return silenceOr(ctx, err)
	}
	return message.Errorf(message.Unavailable, "the node closed the stream")
}

var errSilent = message.Errorf(message.Unavailable, "the node has sent nothing for %s", streamIdleTimeout)

// silenceOr returns errSilent if the idle timeout has canceled ctx, and err otherwise.
func silenceOr(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause == errSilent {
		return errSilent
	}
	return err
}

// readEvents reads server-sent events until the stream ends. It calls alive for every line.
func readEvents(r io.Reader, alive func(), f func(client.DocumentEvent) error) error {
	lines := lineReader{r: bufio.NewReaderSize(r, 64<<10)}
	var (
		kind string // of the event that is being read
		data []byte
	)
	for first := true; ; first = false {
		line, err := lines.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		alive()
		if first {
			line = bytes.TrimPrefix(line, []byte("\ufeff")) // a byte order mark
		}

		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch {
		case len(line) == 0: // an empty line ends the event
			if kind != "" && len(data) > 0 {
				e, err := parseEvent(kind, data)
				if err == nil {
					err = f(e)
				}
				if err != nil {
					return err
				}
			}
			kind, data = "", nil
		case string(field) == "event":
			kind = string(value)
		case string(field) == "data":
			if data == nil {
				data = value
			} else { // a continuation line
				data = append(data, '\n')
				data = append(data, value...)
			}
			if len(data) > maxEventSize {
				return message.Errorf(message.Unavailable, "an event in the stream exceeds %d bytes", maxEventSize)
			}
		}
	}
}

// lineReader reads the lines of an event stream, which end at CR, LF or CRLF.
type lineReader struct {
	r       *bufio.Reader
	afterCR bool // an LF that follows belongs to the previous line; waiting for it would delay the event
}

// next returns a line without its end. The caller may keep it.
func (l *lineReader) next() (line []byte, err error) {
	for {
		// Wait for at least one byte, and then take whatever is buffered. Peek and Discard cannot fail within the buffer.
		if _, err := l.r.Peek(1); err != nil {
			return nil, err
		}
		part, _ := l.r.Peek(l.r.Buffered())
		endsCRLF := l.afterCR && part[0] == '\n'
		l.afterCR = false
		if endsCRLF {
			_, _ = l.r.Discard(1)
			continue
		}

		end := bytes.IndexAny(part, "\r\n")
		if end >= 0 {
			l.afterCR = part[end] == '\r'
			part = part[:end]
		}
		line = append(line, part...)
		if len(line) > maxEventSize {
			return nil, message.Errorf(message.Unavailable, "a line in the stream exceeds %d bytes", maxEventSize)
		}

		if end >= 0 {
			_, _ = l.r.Discard(end + 1)
			return line, nil
		}
		_, _ = l.r.Discard(len(part))
	}
}

// changeList and parsedDocument are read by the document parser with its limits, which package json alone would not apply.
type (
	changeList     []client.DocumentChange
	parsedDocument client.Document
)

func (l *changeList) UnmarshalJSON(b []byte) (err error) {
	*l, err = document.ParseChanges(b)
	return err
}

func (d *parsedDocument) UnmarshalJSON(b []byte) error {
	x, err := document.Parse(b)
	if err == nil {
		*d = parsedDocument(*x)
	}
	return err
}

// parseEvent decodes the JSON data of a server-sent event.
func parseEvent(kind string, data []byte) (client.DocumentEvent, error) {
	var x struct {
		Name, Hash string
		Rev, From  uint64 `json:",string"`
		Edits      []string
		Changes    changeList
		Document   *parsedDocument
		Fresh      bool
		SinceMS    int64 `json:"since_ms"`
	}
	if err := json.Unmarshal(data, &x); err != nil {
		return client.DocumentEvent{}, message.Errorf(message.Unavailable, "cannot decode an event in the stream: %s", err)
	}
	return client.DocumentEvent{
		Name:     x.Name,
		Kind:     kind,
		Rev:      x.Rev,
		From:     x.From,
		Hash:     x.Hash,
		Edits:    x.Edits,
		Changes:  x.Changes,
		Document: (*client.Document)(x.Document),
		Fresh:    x.Fresh,
		SinceMS:  x.SinceMS,
	}, nil
}
