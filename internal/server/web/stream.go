package web

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	eventStream = "text/event-stream"
	watchTime   = 24 * time.Hour   // the most that ?timeout= may give a stream; without it a stream has no end
	keepAlive   = 10 * time.Second // of silence, after which a comment shows that the stream lives
)

// stream sends server-sent events as an answer. Each write has the deadline of WEB2, so a reader that takes nothing is cut off.
//
// One change can cause an event in thousands of streams, so an event moves no timer: neither the one for keepalives nor, unless it
// is getting old, the write deadline.
type stream struct {
	answer   *answer
	written  time.Time     // when the last write began
	extended time.Time     // when the write deadline was last moved
	quiet    *time.Timer   // runs out no later than a keepalive is due
	expired  atomic.Bool   // quiet has run out
	alarm    chan struct{} // receives a value when quiet has run out, unless events was given a function to call instead
}

// events begins an answer of events. The first bytes leave at once, so that a client sees that it is connected. When a keepalive
// may be due, the stream calls wake from another goroutine, or signals its alarm if wake is nil.
func (c *call) events(wake func()) (*stream, error) {
	_ = c.answer.control.SetReadDeadline(time.Time{}) // nothing more is read; a deadline would end the request
	c.answer.Header().Set("Content-Type", eventStream)
	c.answer.Header().Set("X-Accel-Buffering", "no") // or nginx holds events back until its buffer is full
	c.answer.WriteHeader(http.StatusOK)
	s := &stream{answer: c.answer}
	if err := s.send([]byte("retry: 1000\n\n")); err != nil {
		return nil, err
	}
	if wake == nil {
		s.alarm = make(chan struct{}, 1)
		wake = func() { wait.Signal(s.alarm) }
	}
	s.quiet = time.AfterFunc(keepAlive, func() {
		s.expired.Store(true)
		wake()
	})
	return s, nil
}

// put writes bytes without flushing them.
func (s *stream) put(p []byte) (err error) {
	if s.written = time.Now(); len(p) > smallEvent {
		_, err = s.answer.Write(p) // which moves the deadline as the reader makes progress
		return err
	}
	if s.written.Sub(s.extended) > s.answer.stall/8 {
		s.extended = s.answer.extend()
	}
	_, err = s.answer.w.Write(p)
	return err
}

// send writes events, and flushes them with all that was written before.
func (s *stream) send(events ...[]byte) error {
	for _, e := range events {
		if err := s.put(e); err != nil {
			return err
		}
	}
	return s.answer.control.Flush()
}

// keepAlive sends a comment if one is due. If position is not nil, the comment also sets the stream's last event ID.
func (s *stream) keepAlive(position func() string) error {
	if !s.expired.Load() {
		return nil
	}
	s.expired.Store(false)
	if left := keepAlive - time.Since(s.written); left > 0 {
		s.quiet.Reset(left)
		return nil
	}
	s.quiet.Reset(keepAlive)
	comment := ": alive, " + strconv.FormatInt(time.Now().UnixMilli(), 10) + "\n"
	if position != nil {
		comment += idLine(position())
	}
	return s.send([]byte(comment + "\n"))
}

func (s *stream) end() { s.quiet.Stop() }

// event is an event as it travels. JSON of package json has no line breaks.
func event(kind string, id uint64, data []byte) []byte {
	b := bytes.NewBuffer(make([]byte, 0, len(data)+64))
	fmt.Fprintf(b, "event: %s\nid: %d\ndata: ", kind, id)
	b.Write(data)
	b.WriteString("\n\n")
	return b.Bytes()
}

// watchPicture sends the whole picture first, and then its changes. A viewer that has missed more changes than are kept gets
// the whole picture again.
func (c *call) watchPicture() error {
	if c.r.Method == http.MethodHead {
		c.answer.Header().Set("Content-Type", eventStream)
		c.answer.WriteHeader(http.StatusOK)
		return nil
	}
	if !c.becomeStream(c.s.viewers) {
		return message.Errorf(message.Busy, "this node has reached its limit of %d cluster view streams; try another node, or poll GET /v1/picture", mostViewers)
	}
	ctx := c.r.Context()
	if c.query.Get("timeout") != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	w, err := c.s.pictures.join()
	if err != nil {
		return err
	}
	defer c.s.pictures.leave(w)
	s, err := c.events(nil)
	if err != nil {
		return err
	}
	defer s.end()
	var seen uint64
	for {
		events, id, next, err := w.since(seen)
		if err != nil {
			return err
		}
		if len(events) > 0 {
			if err := s.send(events...); err != nil {
				return err
			}
			seen = id
		}
		select {
		case <-next:
		case <-s.alarm:
			if err := s.keepAlive(nil); err != nil {
				return err
			}
		case <-w.ctx.Done():
			return nil // the client connects again, here or to another node
		case <-ctx.Done():
			return nil
		}
	}
}

// encode makes an event of a value.
func encode(kind string, id uint64, v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode the cluster view: %w", err)
	}
	return event(kind, id, b), nil
}
