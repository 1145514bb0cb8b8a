package rpc

import (
	"fmt"
	"time"

	"dmalloc/message"
)

// Event is one entry of a trace: a message of a call, or a remark.
type Event struct {
	After   time.Duration // since the call began
	Message *message.Message
	Note    string // if Message is nil, such as "node 2: no sign of life"
}

// SetTrace makes later calls report each message to f; nil turns tracing off. Several goroutines may call f at once.
func (cl *Client) SetTrace(f func(Event)) { cl.trace.Store(f) }

// SetNotice makes the client call f with a line for the user when a call waits longer than an election takes; nil turns notices
// off. Calls that wait at the same time produce one notice. Several goroutines may call f at once.
func (cl *Client) SetNotice(f func(string)) {
	cl.waitNotified.Store(false)
	cl.mu.Lock()
	cl.notice = f
	cl.mu.Unlock()
}

// Tracer returns the function that receives trace events, or nil.
func (cl *Client) Tracer() func(Event) {
	f, _ := cl.trace.Load().(func(Event))
	return f
}

// Notify shows the user a line about a call that is in progress.
func (cl *Client) Notify(text string) {
	cl.mu.Lock()
	f := cl.notice
	cl.mu.Unlock()
	if f != nil {
		f(text)
	}
}

func (r *request) traceMessage(m *message.Message) {
	if trace := r.intent.trace; trace != nil {
		c := *m
		trace(Event{After: time.Since(r.begin), Message: &c})
	}
}

func (r *request) traceNote(format string, args ...any) {
	if trace := r.intent.trace; trace != nil {
		trace(Event{After: time.Since(r.begin), Note: fmt.Sprintf(format, args...)})
	}
}
