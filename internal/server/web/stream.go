package web

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const (
	eventStream = "text/event-stream"
	watchTime   = 24 * time.Hour   // the most that ?timeout= may give a stream; without it a stream has no end
	keepAlive   = 10 * time.Second // of silence, after which a comment shows that the stream lives
)

// stream sends server-sent events as an answer. Each write has the deadline of WEB2, so a reader that takes nothing is cut off.
type stream struct {
	answer *answer
	quiet  *time.Timer // runs out when a comment is due
}

// events begins an answer of events. The first bytes leave at once, so that a client sees that it is connected.
func (c *call) events() (*stream, error) {
	_ = c.answer.control.SetReadDeadline(time.Time{}) // nothing more is read; a deadline would end the request
	c.answer.Header().Set("Content-Type", eventStream)
	c.answer.Header().Set("X-Accel-Buffering", "no") // or nginx holds events back until its buffer is full
	s := &stream{c.answer, time.NewTimer(keepAlive)}
	return s, s.send([]byte("retry: 1000\n\n"))
}

func (s *stream) send(events ...[]byte) error {
	for _, e := range events {
		if _, err := s.answer.Write(e); err != nil {
			return err
		}
	}
	s.quiet.Reset(keepAlive)
	return s.answer.control.Flush()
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
	s, err := c.events()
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
		case <-s.quiet.C:
			if err := s.send([]byte(": alive, " + strconv.FormatInt(time.Now().UnixMilli(), 10) + "\n\n")); err != nil {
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
