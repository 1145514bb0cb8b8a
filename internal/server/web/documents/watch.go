package documents

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// maxWatchList limits the size of a list of documents to watch, in bytes.
const maxWatchList = 4 << 20

var (
	watchedField = input.Field{
		Name:     "documents",
		Kind:     input.Any,
		Required: true,
		Example:  `["todo/groceries"]`,
		About: `the documents to watch. Each is a name, or an array of the name and the hash and rev of your copy, ` +
			`such as ["todo/groceries","1064589209","812"]. The limit is ` + strconv.Itoa(client.MaxWatched),
	}

	// errEndOfWatch means that firstEvent timed out, or that the server is stopping.
	errEndOfWatch = errors.New("end of watch")
)

func documentWatchRoutes() []web.Route {
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/documents/{ns}/{id}/watch",
			Name:   "watchDocument",
			About: "watch a document as server-sent events: a document event first, " +
				"then a changes event when it changes or a gone event when it is deleted. " +
				"Each event's data is a JSON object that includes the document's rev and hash. " +
				"If timeout is set, the stream ends after that time",
			Scope: web.ScopeRead,
			Role:  message.ReadOnly,
			Query: []web.Param{
				{Name: "rev", About: "the version of your copy; if it is up to date, the first event is a current event"},
				{Name: "hash", About: "the hash of your copy"},
				{Name: "sync", About: "if true, never send a state that may be stale, and return 404 if the document does not exist"},
			},
			Status:      http.StatusOK,
			ContentType: web.EventStream,
			Events:      &documentStreamSchema,
			Codes:       []message.Code{message.Missing, message.Busy},
			Timeout:     web.MaxStreamTimeout,
			Streams:     true,
			Handler:     web.HandleRaw(watchDocument),
		},
		{
			Method: "POST",
			Path:   "/v1/watch",
			Name:   "watchDocuments",
			About: "watch several documents in one stream. The events are the same as for " +
				"GET /v1/documents/{ns}/{id}/watch, and each includes the name of its document",
			Scope:       web.ScopeAny,
			Role:        message.ReadOnly,
			Unkeyed:     web.ChangesNothing,
			Query:       []web.Param{{Name: "sync", About: "if true, never send a state that may be stale"}},
			MaxBody:     maxWatchList,
			Body:        []input.Field{watchedField},
			Status:      http.StatusOK,
			ContentType: web.EventStream,
			Events:      &documentStreamSchema,
			Codes:       []message.Code{message.Missing, message.Busy},
			Timeout:     web.MaxStreamTimeout,
			Streams:     true,
			Handler:     web.HandleRaw(watchDocuments),
		},
	}
}

// syncParameter reports whether the watch must not send stale states.
func syncParameter(c *web.Call) (bool, error) {
	switch v := c.Query.Get("sync"); v {
	case "", "false":
		return false, nil
	case "true":
		return true, nil
	default:
		return false, message.Errorf(message.InvalidArgument, "invalid parameter sync=%s: expected true or false", message.Quote(v))
	}
}

// watchDocument streams the changes of one document. A client.Seen names a document and describes the copy that the caller has.
func watchDocument(c *web.Call) error {
	s := client.Seen{Name: c.Vars[0] + "/" + c.Vars[1], Hash: c.Query.Get("hash")}
	var err error
	if s.Sync, err = syncParameter(c); err != nil {
		return err
	}

	rev := c.Query.Get("rev")
	if last := c.R.Header.Get("Last-Event-ID"); last != "" { // a reconnecting EventSource sends the last version that it received
		rev = last
	}
	if s.Rev, err = parseRev(rev); err != nil {
		return err
	}
	return streamDocuments(c, []client.Seen{s})
}

// watchDocuments streams the changes of several documents.
func watchDocuments(c *web.Call) error {
	sync, err := syncParameter(c)
	if err != nil {
		return err
	}
	got, err := c.ReadFields()
	if err != nil {
		return err
	}
	seen, err := parseSeen(got["documents"])
	c.ReleaseMemory() // seen does not refer to the body, and the stream may last long
	if err != nil {
		return err
	}

	// The namespaces are in the body and not in the path, so the handler must check the token's scopes itself.
	authorized := map[string]bool{} // by namespace
	for i := range seen {
		seen[i].Sync = sync
		ns, _, _ := strings.Cut(seen[i].Name, "/")
		if authorized[ns] {
			continue
		}
		if err := c.RequireReadScope(ns); err != nil {
			return err
		}
		authorized[ns] = true
	}
	return streamDocuments(c, seen)
}

// parseSeen parses the list of documents to watch.
func parseSeen(b []byte) ([]client.Seen, error) {
	all, ok := input.Elements(b, client.MaxWatched)
	if !ok {
		return nil, message.Errorf(message.InvalidArgument,
			`"documents" must be an array of up to %d documents, such as [["todo/groceries","1064589209","812"],"todo/tools"]`,
			client.MaxWatched)
	}

	seen := make([]client.Seen, len(all))
	for i, element := range all {
		var err error
		if seen[i], err = parseOneSeen(element); err != nil {
			return nil, err
		}
	}
	return seen, nil
}

// parseOneSeen parses one document to watch: its name, or an array of its name and optionally the hash and rev of the caller's copy.
func parseOneSeen(element []byte) (client.Seen, error) {
	invalid := func() error {
		return message.Errorf(message.InvalidArgument,
			`invalid document to watch, %s: expected a name or ["todo/groceries","HASH","REV"]`, input.Describe(element))
	}

	var words [3]string // name, hash and rev
	parts := [][]byte{element}
	if element[0] == '[' {
		var ok bool
		parts, ok = input.Elements(element, len(words))
		if !ok || len(parts) == 0 {
			return client.Seen{}, invalid()
		}
	}

	for i, part := range parts {
		isName := i == 0
		switch {
		case part[0] == '"':
			words[i] = string(input.Unquote(part))
		case !isName && string(part) == "null":
			continue // the same as omitting it
		case !isName && part[0] >= '0' && part[0] <= '9':
			words[i] = string(part)
		default:
			return client.Seen{}, invalid()
		}
	}

	rev, err := parseRev(words[2])
	if err != nil {
		return client.Seen{}, err
	}
	return client.Seen{Name: words[0], Hash: words[1], Rev: rev}, nil
}

func parseRev(s string) (uint64, error) {
	if s == "" {
		return 0, nil
	}
	rev, err := strconv.ParseUint(input.PlainVersion(s), 10, 64)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid rev %s: expected a string of digits, as in an event or the %s header",
			message.Quote(s), web.RevHeader)
	}
	return rev, nil
}

// streamDocuments streams events until the caller disconnects, its timeout expires, or the server stops. A watcher that stops reading
// is disconnected (WEB2). Until then, at most one event per document is pending.
func streamDocuments(c *web.Call, seen []client.Seen) error {
	if c.R.Method == http.MethodHead {
		c.W.Header().Set("Content-Type", web.EventStream)
		c.W.WriteHeader(http.StatusOK)
		return nil
	}

	// Take a slot among the streams, and reserve the memory for tracking the documents.
	if err := c.BeginStream(); err != nil {
		return err
	}
	release, err := c.ReserveWatches(seen)
	if err != nil {
		return err
	}
	defer release()

	ctx := c.R.Context()
	if c.Query.Get("timeout") != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}
	w, err := c.Heap().Watch(ctx, seen)
	if err != nil {
		return err
	}
	defer w.Close()

	var first client.DocumentEvent
	// With sync=true, a single document that is missing is an error. Its first event must therefore arrive before the response's
	// status is sent.
	if len(seen) == 1 && seen[0].Sync {
		first, err = firstEvent(ctx, c, w)
		if errors.Is(err, errEndOfWatch) {
			return message.Errorf(message.Unavailable,
				"no owner of the document, or its custom pager, responded in time; try again, or watch without sync=true")
		}
		if err != nil {
			return err
		}
		if first.Kind == client.DocumentGone {
			return message.Errorf(message.Missing,
				"document %s does not exist; watch without sync=true to be notified when it is created",
				message.Quote(seen[0].Name))
		}
	}

	// Under HTTP/1, the connection ends with the stream. Under HTTP/2 it must stay open, because it carries other streams too.
	if c.R.ProtoMajor == 1 {
		c.W.Header().Set("Connection", "close")
	}
	s, err := c.StartEvents(w.Wake) // the stream wakes relay when a keepalive is due
	if err != nil {
		return err
	}
	defer s.End()
	alone := len(seen) == 1
	if first.Kind != "" { // firstEvent has consumed this event, which happens only for a single document
		if open, err := sendEvent(c, s, &first, alone); !open {
			return err
		}
		if err := s.Send(); err != nil { // without arguments, Send only flushes
			return err
		}
	}
	return relay(ctx, c, s, w, alone)
}

// relay sends the events of a watch until ctx ends or the server stops; the client then reconnects, here or to another node. alone
// is set if the stream watches a single document.
//
// For speed, the loop waits on a single channel, w.News. The end of the stream and the keepalive timer signal that channel too,
// through w.Wake. A select on several channels, one of them shared by all streams, would add a fifth to the cost of the system
// call that sends an event.
func relay(ctx context.Context, c *web.Call, s *web.Stream, w web.DocumentWatch, alone bool) error {
	var ended atomic.Bool
	end := func() {
		ended.Store(true)
		w.Wake()
	}
	defer context.AfterFunc(ctx, end)()
	defer context.AfterFunc(c.Stopping(), end)()

	news := w.News()
	for !ended.Load() {
		// Write all events that are ready, and then flush them together.
		sent, skipped := false, false
		for {
			e, ok := w.Next()
			if !ok {
				break
			}
			sent = true
			skipped = skipped || skips(&e)
			if open, err := sendEvent(c, s, &e, alone); !open {
				return err
			}
		}

		if sent {
			if err := s.Send(); err != nil {
				return err
			}
		}
		if err := s.KeepAlive(nil); err != nil {
			return err
		}
		if skipped { // the document changes faster than this stream sends, so the stream is rate-limited
			c.AwaitTurn(ctx)
		}
		<-news
	}
	return nil
}

// firstEvent waits for the first event about a document, as long as any other read may take.
func firstEvent(ctx context.Context, c *web.Call, w web.DocumentWatch) (client.DocumentEvent, error) {
	late := time.NewTimer(web.DefaultTimeout)
	defer late.Stop()
	for {
		for e, ok := w.Next(); ok; e, ok = w.Next() {
			if e.Kind != client.DocumentState { // that kind only reports whether the watch is connected
				return e, nil
			}
		}
		select {
		case <-w.News():
		case <-late.C:
			return client.DocumentEvent{}, errEndOfWatch
		case <-c.Stopping().Done():
			return client.DocumentEvent{}, errEndOfWatch
		case <-ctx.Done():
			return client.DocumentEvent{}, ctx.Err()
		}
	}
}

// sendEvent writes the event of a document, without flushing it. open reports whether the stream continues. If the stream
// watches only that document (alone), the event has an id, with which a browser's EventSource resumes.
func sendEvent(c *web.Call, s *web.Stream, e *client.DocumentEvent, alone bool) (open bool, err error) {
	text, err := e.MarshalJSON()
	if err != nil {
		return false, err
	}

	var id []byte
	// The id is the version of the copy that the client now has. After a removal or a rollback (DocumentRolledBack), it has none.
	resumable := e.Rev != 0 && e.Kind != client.DocumentGone && e.Kind != client.DocumentRolledBack
	if alone && resumable {
		id = strconv.AppendUint(make([]byte, 0, 20), e.Rev, 10)
	}
	return c.WriteEvent(s, e.Kind, string(id), text)
}

// skips reports whether the stream may have skipped intermediate states of the document before this event. That is possible if
// the event has the whole document, or several edits.
func skips(e *client.DocumentEvent) bool { return e.Kind == client.DocumentWhole || len(e.Edits) > 1 }
