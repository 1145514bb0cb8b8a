package web

import (
	"bytes"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/wait"
)

const (
	WatchParameter   = "watch" // watch=true turns a route that has this parameter into a stream
	EventStream      = "text/event-stream"
	MaxStreamTimeout = 24 * time.Hour   // the limit of ?timeout= for a stream, which otherwise has no time limit
	keepAlive        = 10 * time.Second // the idle time after which a stream sends a comment
)

// Stream sends server-sent events as a response. Each write has the deadline of WEB2, so a reader that stops reading is disconnected.
//
// One change can cause an event in thousands of streams, so events avoid the cost of resetting timers. An event never resets the
// keepalive timer, and extends the write deadline only if that was set a while ago.
type Stream struct {
	response *response
	written  time.Time     // when the last write began
	extended time.Time     // when the write deadline was last moved
	idle     *time.Timer   // fires no later than a keepalive is due
	expired  atomic.Bool   // idle has fired
	Alarm    chan struct{} // signaled when idle fires, unless StartEvents was given a function to call instead
}

// StartEvents starts a response of server-sent events. It flushes immediately, so that the client sees that it is connected. When a
// keepalive may be due, the stream calls wake from another goroutine, or signals Alarm if wake is nil. The handler must then call
// KeepAlive, because only the handler writes to the stream.
func (c *Call) StartEvents(wake func()) (*Stream, error) {
	_ = c.W.control.SetReadDeadline(time.Time{}) // nothing more is read; a deadline would end the request
	c.W.Header().Set("Content-Type", EventStream)
	c.W.Header().Set("X-Accel-Buffering", "no") // or nginx holds events back until its buffer is full
	c.W.WriteHeader(http.StatusOK)

	s := &Stream{response: c.W}
	if err := s.Send([]byte("retry: 1000\n\n")); err != nil { // a browser reconnects after 1000 ms
		return nil, err
	}

	if wake == nil {
		s.Alarm = make(chan struct{}, 1)
		wake = func() { wait.Signal(s.Alarm) }
	}
	s.idle = time.AfterFunc(keepAlive, func() {
		s.expired.Store(true)
		wake()
	})
	return s, nil
}

// put writes bytes without flushing them.
func (s *Stream) put(p []byte) (err error) {
	s.written = time.Now()
	if len(p) > smallEvent {
		_, err = s.response.Write(p) // which moves the deadline as the reader makes progress
		return err
	}

	// A small write bypasses the response's own Write, which would move the deadline every time.
	if s.written.Sub(s.extended) > s.response.stall/8 {
		s.extended = s.response.extend()
	}
	_, err = s.response.w.Write(p)
	return err
}

// Send writes events, and flushes them with all that was written before.
func (s *Stream) Send(events ...[]byte) error {
	for _, e := range events {
		if err := s.put(e); err != nil {
			return err
		}
	}
	return s.response.control.Flush()
}

// KeepAlive sends a comment if one is due. If position is not nil, the comment also sets the stream's last event ID.
func (s *Stream) KeepAlive(position func() string) error {
	if !s.expired.Load() {
		return nil
	}
	s.expired.Store(false)
	if left := keepAlive - time.Since(s.written); left > 0 { // an event was sent since the timer was set
		s.idle.Reset(left)
		return nil
	}

	s.idle.Reset(keepAlive)
	comment := ": alive, " + strconv.FormatInt(time.Now().UnixMilli(), 10) + "\n"
	if position != nil {
		comment += IDLine(position())
	}
	return s.Send([]byte(comment + "\n"))
}

// End stops the keepalive timer.
func (s *Stream) End() { s.idle.Stop() }

// WriteEvent writes an event without flushing it, and reports whether the stream continues. If the node's memory for large
// events is used up, the stream ends, and the client resumes from its last event ID. Waiting would not help, because the stream
// would keep the event in memory meanwhile.
func (c *Call) WriteEvent(s *Stream, kind, id string, text []byte) (open bool, err error) {
	if len(text) > smallEvent {
		release, ok := c.s.watches.chargeEvent(c.request.caller, text)
		if !ok {
			return false, s.Send([]byte(": busy, this node is buffering too many large events for slow readers; reconnect\n\n"))
		}
		defer release()
	}
	err = s.write(kind, id, text)
	return err == nil, err
}

// write writes an event without flushing it. A short text is copied, so that the event takes one write. A long one is written
// directly, because many streams share it.
func (s *Stream) write(kind, id string, text []byte) error {
	b := eventBuffers.Get().(*bytes.Buffer)
	defer eventBuffers.Put(b)
	b.Reset()
	b.WriteString("event: ")
	b.WriteString(kind)
	if id != "" {
		b.WriteString("\nid: ")
		b.WriteString(id)
	}
	b.WriteString("\ndata: ")

	if len(text) > smallEvent {
		if err := s.put(b.Bytes()); err != nil {
			return err
		}
		if err := s.put(text); err != nil {
			return err
		}
		b.Reset()
	} else {
		b.Write(text)
	}
	b.WriteString("\n\n")
	return s.put(b.Bytes())
}

// smallEvent is the size up to which an event is copied into a buffer for a single write.
const smallEvent = 4 << 10

var eventBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// IDLine returns the field that sets a stream's last event ID. It does so even in a block without data, which is not an event.
func IDLine(position string) string {
	if position == "" {
		return ""
	}
	return "id: " + position + "\n"
}
