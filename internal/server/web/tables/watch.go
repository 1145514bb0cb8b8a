package tables

import (
	"context"
	"net/http"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

var (
	watchParam = web.Param{
		Name: web.WatchParameter,
		About: "if true, stream the keys and then their changes as server-sent events: reset, a put for each key, ready, and then put, remove and expire. " +
			"Send the last event id as Last-Event-ID to resume at any node. If timeout is set, the stream ends after that time",
	}
	watchKeyParam = web.Param{Name: "key", About: "with watch=true, the single key to watch"}
)

// eventsPerFlush bounds a batch, so that a stream that never catches up still notices its end.
const eventsPerFlush = 256

// listOrWatchKeys serves GET /v1/tables/{name}.
func listOrWatchKeys(c *web.Call) error {
	watching, err := c.Boolean("watch")
	switch {
	case err != nil:
		return err
	case !watching && c.Query.Has("key"):
		return message.Errorf(message.InvalidArgument, "the parameter key requires watch=true; to read a key, use GET /v1/tables/{name}/{key}")
	case !watching:
		return c.List(listKeys) // during an outage, List answers with the keys that are reachable
	case c.Query.Has("key") && c.Query.Get("key") == "":
		return message.Errorf(message.InvalidArgument, "the parameter key is empty; omit it to watch the whole table")
	}

	for _, name := range []string{"from", "end", "limit", "count", "values"} {
		redundant := name == "values" && c.Query.Get(name) == "true" // a watch always sends values
		if c.Query.Has(name) && !redundant {
			return message.Errorf(message.InvalidArgument,
				"watch=true cannot be combined with %s; a watch sends all keys that prefix or key selects, with their values",
				name)
		}
	}
	return watchKeys(c, client.WatchOptions{
		Prefix: c.Query.Get("prefix"),
		Key:    c.Query.Get("key"),
		Resume: c.R.Header.Get("Last-Event-ID"),
	})
}

// watchKeys streams events until the caller leaves, its timeout is over, the table is dropped or the server stops. A watcher that
// stops reading is disconnected (WEB2).
func watchKeys(c *web.Call, o client.WatchOptions) error {
	if err := c.BeginStream(); err != nil { // counts the request against the node's limit on streams
		return err
	}

	// Only the opening of the watch has the usual timeout.
	opening, cancel := context.WithTimeout(c.R.Context(), web.DefaultTimeout)
	w, err := c.Heap().WatchKeys(opening, c.Vars[0], o)
	cancel()
	if err != nil {
		return err
	}
	defer w.Close()

	if c.R.Method == http.MethodHead {
		c.W.Header().Set("Content-Type", web.EventStream)
		c.W.WriteHeader(http.StatusOK)
		return nil
	}

	ctx, cancel := context.WithCancel(c.R.Context())
	defer cancel()
	defer context.AfterFunc(c.Stopping(), cancel)() // the client reconnects, here or to another node
	if c.Query.Get("timeout") != "" {
		defer time.AfterFunc(c.Timeout, cancel).Stop()
	}

	// Under HTTP/1, the connection ends with the stream. Under HTTP/2 it must stay open, because it carries other streams too.
	if c.R.ProtoMajor == 1 {
		c.W.Header().Set("Connection", "close")
	}
	s, err := c.StartEvents(nil) // with nil, the stream signals s.Alarm when a keepalive may be due
	if err != nil {
		return err
	}
	defer s.End()

	return relayKeyEvents(ctx, c, s, w)
}

// relayKeyEvents sends the events of a watch until ctx ends. It then tells the client from which position to resume.
func relayKeyEvents(ctx context.Context, c *web.Call, s *web.Stream, w web.TableWatch) error {
	for ctx.Err() == nil {
		sent, open, err := sendKeyEvents(ctx, c, s, w)
		if !open {
			return err
		}
		if sent == eventsPerFlush { // more events may be ready
			continue
		}

		// Usually wait for news. But several events at once mean that changes arrive faster than this stream sends them. Such
		// busy streams take turns, so that they cannot use up the node's CPU time, and this one waits for its turn instead.
		news := w.News()
		var turn <-chan time.Time
		if sent > 1 {
			if d := c.NextTurn(); d > 0 {
				news, turn = nil, time.After(d)
			}
		}
		select {
		case <-news:
		case <-turn:
		case <-ctx.Done():
		case <-s.Alarm:
			if err := s.KeepAlive(w.Position); err != nil {
				return err
			}
		}
	}

	// Unless the client has left, send a block with only an event ID, which the client returns as Last-Event-ID.
	if id := web.IDLine(w.Position()); id != "" && c.R.Context().Err() == nil {
		return s.Send([]byte(id + "\n"))
	}
	return nil
}

// sendKeyEvents sends a batch of the events that are ready, and reports whether the stream continues.
func sendKeyEvents(ctx context.Context, c *web.Call, s *web.Stream, w web.TableWatch) (sent int, open bool, err error) {
	for ; sent < eventsPerFlush; sent++ {
		e, ok, err := w.Next(ctx)
		if err != nil && ctx.Err() == nil { // the status has been sent, so the error becomes the last event
			details := map[string]any{"code": message.CodeOf(err).String(), "message": err.Error()}
			data := message.JSON(map[string]any{"error": details})
			return sent, false, s.Send([]byte("event: error\ndata: "), data, []byte("\n\n"))
		}
		if !ok {
			break
		}

		text, _ := e.MarshalJSON() // it cannot fail
		if open, err := c.WriteEvent(s, e.Kind, e.Position, text); !open {
			return sent, false, err
		}
	}

	if sent > 0 {
		err = s.Send() // flushes the events that WriteEvent has buffered
	}
	return sent, err == nil, err
}

var tableStreamSchema = web.StreamSchema{Name: "TableEvent", Payloads: map[string]any{
	client.WatchReset:  "EmptyEvent",
	client.WatchReady:  "EmptyEvent",
	client.WatchPut:    client.TableRow{},
	client.WatchRemove: "KeyRemovedEvent",
	client.WatchExpire: "KeyRemovedEvent",
	client.WatchState:  "WatchStateEvent",
	"error":            "Error",
}}
