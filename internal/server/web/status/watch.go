package status

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

const (
	maxViewers  = 64              // per node
	maxChanges  = 32              // retained for viewers that lag
	watchLinger = 5 * time.Second // how long a watch outlives its last viewer, so that a reloaded page can reuse it
)

// broadcasters has a broadcaster for each view.
type broadcasters struct{ cluster, node broadcaster }

// broadcaster serves all viewers of one view on this node. While there are any, a single goroutine watches the cluster for them.
//
//	join (the first) ──▶ watch: WatchPicture ▶ publish ▶ event ─┬──▶ viewer
//	                                          encoded once      └──▶ viewer
//	leave (the last) ──▶ 5 s later: the goroutine ends
type broadcaster struct {
	mu      sync.Mutex // guards the fields below
	current *watch     // the latest watch, which may have ended; nil before the first viewer
	viewers int        // their number in all watches, because an ended watch may still have some
	last    uint64     // the id of the last event, from which the next watch continues
	closed  bool
	running sync.WaitGroup // the goroutines of the watches
}

// watch is one run of a broadcaster's goroutine, with the pictures that it has published. Each new picture is an event, and events
// have consecutive ids. Viewers have no queues: each remembers the id that it has seen, and fetches the later events with since.
type watch struct {
	ctx     context.Context // ends with the goroutine
	end     context.CancelFunc
	viewers int         // guarded by broadcaster.mu
	idle    *time.Timer // ends the watch; nil while there are viewers; guarded by broadcaster.mu

	mu        sync.Mutex // guards the fields below
	latest    client.Picture
	id        uint64        // of the event that produced latest
	started   bool          // latest is set
	fullState []byte        // latest as an event; nil until a viewer needs it
	changes   [][]byte      // the recent events, ending with the one that produced latest
	next      chan struct{} // closed by the next event
}

// join adds a viewer, and starts a watch if none is running. The caller must call leave afterward. report receives internal
// errors.
func (p *broadcaster) join(h web.Heap, report func(error, []byte)) (*watch, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, message.Errorf(message.Unavailable, "this node is shutting down; try another node")
	}

	w := p.current
	if w == nil || w.ctx.Err() != nil {
		w = &watch{id: p.last, next: make(chan struct{})}
		w.ctx, w.end = context.WithCancel(context.Background())
		p.current = w
		p.running.Go(func() { p.run(w, h, report) })
	}

	if w.idle != nil {
		w.idle.Stop()
		w.idle = nil
	}
	w.viewers++
	p.viewers++
	return w, nil
}

// leave removes a viewer. After the last one, the watch ends unless another joins within watchLinger.
func (p *broadcaster) leave(w *watch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.viewers--
	w.viewers--
	if w.viewers > 0 || p.closed {
		return
	}
	w.idle = time.AfterFunc(watchLinger, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if w.viewers == 0 { // no viewer joined while the timer fired
			w.end()
		}
	})
}

// open returns the number of viewers.
func (p *broadcaster) open() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.viewers
}

// run publishes the heap's pictures until the watch ends. It recovers from a panic, as the server does for a handler (WEB6).
func (p *broadcaster) run(w *watch, h web.Heap, report func(error, []byte)) {
	defer w.end()
	defer func() {
		if cause := recover(); cause != nil {
			report(fmt.Errorf("panic: %v", cause), debug.Stack())
		}
	}()

	err := h.WatchPicture(w.ctx, func(now client.Picture) {
		if err := w.publish(now); err != nil {
			report(err, nil)
			w.end()
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.last = max(p.last, w.id) // only this goroutine writes w.id
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		report(fmt.Errorf("watch the cluster: %w", err), nil)
	}
}

// close ends all streams, and returns when the goroutine has ended.
func (p *broadcaster) close() {
	p.mu.Lock()
	p.closed = true
	if w := p.current; w != nil {
		if w.idle != nil {
			w.idle.Stop()
		}
		w.end()
	}
	p.mu.Unlock()
	p.running.Wait()
}

// publish encodes the difference from the previous picture as an event, and wakes the viewers. The first picture has no such
// event: viewers get it whole, from since.
func (w *watch) publish(now client.Picture) error {
	var change []byte
	// The difference is computed without w.mu, so that it does not block the viewers.
	if w.started { // only this goroutine writes started and latest
		b, err := picture.Diff(w.latest, now)
		if err != nil {
			return fmt.Errorf("encode a cluster state change: %w", err)
		}
		if string(b) == "{}" { // nothing has changed
			return nil
		}
		change = event("change", w.id+1, b)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest = now
	w.started = true
	w.fullState = nil
	w.id++
	if change != nil {
		if len(w.changes) == maxChanges {
			w.changes = append(w.changes[:0], w.changes[1:]...)
		}
		w.changes = append(w.changes, change)
	}
	close(w.next)
	w.next = make(chan struct{})
	return nil
}

// since returns the events after the one with the id seen, the id of the last of them, and a channel that the next event closes.
// If seen is 0, which means a new viewer, or if those events are no longer retained, it returns one event with the whole
// picture.
func (w *watch) since(seen uint64) (events [][]byte, id uint64, next <-chan struct{}, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	missed := w.id - seen
	switch {
	case !w.started || missed == 0:
		// There is nothing new.
	case seen > 0 && missed <= uint64(len(w.changes)):
		events = append(events, w.changes[len(w.changes)-int(missed):]...)
	default:
		if w.fullState == nil {
			if w.fullState, err = encode("state", w.id, w.latest); err != nil {
				return nil, 0, nil, err
			}
		}
		events = [][]byte{w.fullState}
	}
	return events, w.id, w.next, nil
}

var pictureStreamSchema = web.StreamSchema{Name: "ClusterViewEvent", Payloads: map[string]any{
	"state":  client.Picture{},
	"change": web.MergePatchOf{Value: client.Picture{}, ByID: []string{"nodes", "companies", "events"}},
}}

// watchPicture sends the whole picture first, and then its changes. A viewer that has missed more changes than are kept gets
// the whole picture again.
func (b *broadcasters) watchPicture(c *web.Call) error {
	h, nodeView, err := c.View()
	if err != nil {
		return err
	}
	p := &b.cluster
	if nodeView {
		p = &b.node
	}

	if c.R.Method == http.MethodHead {
		c.W.Header().Set("Content-Type", web.EventStream)
		c.W.WriteHeader(http.StatusOK)
		return nil
	}
	if !c.BecomeStream() { // takes one of this route's maxViewers places
		return message.Errorf(message.Busy,
			"this node has reached its limit of %d cluster view streams; try another node, or poll GET /v1/picture",
			maxViewers)
	}

	// A stream has a time limit only if the request asks for one.
	ctx := c.R.Context()
	if c.Query.Get("timeout") != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}

	w, err := p.join(h, c.Config().Report)
	if err != nil {
		return err
	}
	defer p.leave(w)
	s, err := c.StartEvents(nil) // with nil, the stream signals s.Alarm when a keepalive may be due
	if err != nil {
		return err
	}
	defer s.End()

	var seen uint64 // the id of the last event that this viewer has received
	for {
		events, id, next, err := w.since(seen)
		if err != nil {
			return err
		}
		if len(events) > 0 {
			if err := s.Send(events...); err != nil {
				return err
			}
			seen = id
		}

		select {
		case <-next:
		case <-s.Alarm:
			if err := s.KeepAlive(nil); err != nil { // nil: the keepalive carries no event id
				return err
			}
		case <-w.ctx.Done():
			return nil // the client reconnects, here or to another node
		case <-ctx.Done():
			return nil
		}
	}
}

// event formats a server-sent event. The data fits on one line, because encoding/json writes no line breaks.
func event(kind string, id uint64, data []byte) []byte {
	b := bytes.NewBuffer(make([]byte, 0, len(data)+64))
	fmt.Fprintf(b, "event: %s\nid: %d\ndata: ", kind, id)
	b.Write(data)
	b.WriteString("\n\n")
	return b.Bytes()
}

// encode formats a value as an event.
func encode(kind string, id uint64, v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode the cluster view: %w", err)
	}
	return event(kind, id, b), nil
}
