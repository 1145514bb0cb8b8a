package web

import (
	"context"
	"net/http"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// TableWatches is the part of a Heap that watches keys.
type TableWatches interface {
	WatchKeys(ctx context.Context, table string, o client.WatchOptions) (TableWatch, error)
}

// TableWatch is what client.Heap.OpenTableWatch returns.
type TableWatch interface {
	News() <-chan struct{}
	Next(ctx context.Context) (client.TableEvent, bool, error)
	Position() string
	Close()
}

var (
	watchParam = param{watchParameter, "if true, stream the keys and then their changes as server-sent events: reset, a put for each key, ready, and then put, remove and expire. " +
		"Send the last event id as Last-Event-ID to resume at any node. If timeout is set, the stream ends after that time"}
	watchKeyParam = param{"key", "with watch=true, the single key to watch"}
)

// eventsPerFlush bounds a batch, so that a stream that never catches up still notices its end.
const eventsPerFlush = 256

// listOrWatchKeys serves GET /v1/tables/{name}.
func (c *call) listOrWatchKeys() error {
	watching, err := c.boolean("watch")
	switch {
	case err != nil:
		return err
	case !watching && c.query.Has("key"):
		return message.Errorf(message.InvalidArgument, "the parameter key requires watch=true; to read a key, use GET /v1/tables/{name}/{key}")
	case !watching:
		return c.listKeys()
	case c.query.Has("key") && c.query.Get("key") == "":
		return message.Errorf(message.InvalidArgument, "the parameter key is empty; omit it to watch the whole table")
	}
	for _, name := range []string{"from", "limit", "count", "values"} {
		if c.query.Has(name) && (name != "values" || c.query.Get(name) != "true") {
			return message.Errorf(message.InvalidArgument, "watch=true cannot be combined with %s; a watch sends all keys that prefix or key selects, with their values", name)
		}
	}
	return c.watchKeys(client.WatchOptions{Prefix: c.query.Get("prefix"), Key: c.query.Get("key"), Resume: c.r.Header.Get("Last-Event-ID")})
}

// watchKeys streams events until the caller leaves, its timeout is over, the table is dropped or the server stops. A watcher that
// takes nothing is cut off (WEB2).
func (c *call) watchKeys(o client.WatchOptions) error {
	if err := c.beginStream(); err != nil {
		return err
	}
	opening, cancel := context.WithTimeout(c.r.Context(), defaultTimeout)
	w, err := heapOf[Heap](c).WatchKeys(opening, c.vars[0], o)
	if cancel(); err != nil {
		return err
	}
	defer w.Close()
	if c.r.Method == http.MethodHead {
		c.w.Header().Set("Content-Type", eventStream)
		c.w.WriteHeader(http.StatusOK)
		return nil
	}
	ctx, cancel := context.WithCancel(c.r.Context())
	defer cancel()
	defer context.AfterFunc(c.stopping(), cancel)() // the client connects again, here or to another node
	if c.query.Get("timeout") != "" {
		defer time.AfterFunc(c.timeout, cancel).Stop()
	}
	if c.r.ProtoMajor == 1 { // under HTTP/2 a connection has many streams
		c.w.Header().Set("Connection", "close")
	}
	s, err := c.startEvents(nil)
	if err != nil {
		return err
	}
	defer s.end()
	for ctx.Err() == nil {
		sent, open, err := c.sendKeyEvents(ctx, s, w)
		if !open {
			return err
		}
		if sent == eventsPerFlush {
			continue
		}
		news, turn := w.News(), (<-chan time.Time)(nil)
		if sent > 1 { // changes arrive faster than this stream sends them, so busy streams take turns
			if d := c.nextTurn(); d > 0 {
				news, turn = nil, time.After(d)
			}
		}
		select {
		case <-news:
		case <-turn:
		case <-ctx.Done():
		case <-s.alarm:
			if err := s.keepAlive(w.Position); err != nil {
				return err
			}
		}
	}
	if id := idLine(w.Position()); id != "" && c.r.Context().Err() == nil {
		return s.send([]byte(id + "\n"))
	}
	return nil
}

// idLine returns the field that sets a stream's last event ID. It does so even in a block without data, which is not an event.
func idLine(position string) string {
	if position == "" {
		return ""
	}
	return "id: " + position + "\n"
}

// sendKeyEvents sends a batch of the events that are ready, and reports whether the stream goes on.
func (c *call) sendKeyEvents(ctx context.Context, s *stream, w TableWatch) (sent int, open bool, err error) {
	for ; sent < eventsPerFlush; sent++ {
		e, ok, err := w.Next(ctx)
		if err != nil && ctx.Err() == nil { // the status has been sent, so the error becomes the last event
			data := message.JSON(object{"error": object{"code": message.CodeOf(err).String(), "message": err.Error()}})
			return sent, false, s.send([]byte("event: error\ndata: "), data, []byte("\n\n"))
		}
		if !ok {
			break
		}
		text, _ := e.MarshalJSON() // it cannot fail
		if open, err := c.writeEvent(s, e.Kind, e.Position, text); !open {
			return sent, false, err
		}
	}
	if sent > 0 {
		err = s.send()
	}
	return sent, err == nil, err
}

var tableStreamSchema = streamSchema{"TableEvent", map[string]any{
	client.WatchReset:  "EmptyEvent",
	client.WatchReady:  "EmptyEvent",
	client.WatchPut:    client.TableRow{},
	client.WatchRemove: "KeyRemovedEvent",
	client.WatchExpire: "KeyRemovedEvent",
	client.WatchState:  "WatchStateEvent",
	"error":            "Error",
}}
