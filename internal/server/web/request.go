package web

import (
	"net/http"
	"net/netip"
	"sync"
	"time"

	"dmalloc/message"
)

// identity identifies a caller, for sharing a node's limits fairly. Behind a proxy, only the token tells callers apart.
type identity struct {
	token   *credential
	address netip.Addr // see networkOf
}

// activity is what a request is doing.
type activity int

const (
	working   activity = iota
	receiving          // it waits for the caller to send more of the body
	sending            // it waits for the caller to read more of the response
	queued             // it waits for memory
)

// abortTime is how long an evicted request may stay blocked before its connection is closed. HTTP/2 cannot reset a stream while the
// peer does not read from the connection.
const abortTime = time.Second

var errEvicted = message.Errorf(message.Busy, "this node is at its limit and aborted this request, which had been stalled the longest; "+
	"the rest of the body was not read; retry later or try another node")

// request is the part of a call that pools see: who makes it, and whether it is blocked. Only a blocked request can be evicted, so
// eviction never interrupts a change of the heap.
type request struct {
	caller  identity
	conn    *connection              // nil without a listener
	control *http.ResponseController // sets the deadlines with which evict interrupts a read or write

	admitting sync.Once // runs the admission in AdmitWaiter, which decides whether the request may wait for a pager
	refusal   error     // the result of that admission

	mu       sync.Mutex // guards the fields below
	activity activity
	since    time.Time // of the last progress, unless it is working
	wake     func()    // ends the wait for memory
	evicted  bool
}

// block records that the request starts to wait. since is when it last made progress, and wake ends a wait for memory. The
// request must call unblock afterwards, unless block fails because it has been evicted. A nil request ignores both calls.
func (r *request) block(doing activity, since time.Time, wake func()) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.evicted {
		return errEvicted
	}
	r.activity = doing
	r.since = since
	r.wake = wake
	return nil
}

// unblock ends a wait that returned err. It returns errEvicted instead if the request was evicted meanwhile.
func (r *request) unblock(err error) error {
	if r == nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.activity = working
	if r.evicted {
		return errEvicted
	}
	return err
}

func (r *request) state() (doing activity, since time.Time, evicted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.activity, r.since, r.evicted
}

// evict makes the request's wait fail. It reports false if the request is working again.
func (r *request) evict() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	past := time.Unix(1, 0) // a deadline in the past interrupts blocked I/O
	switch r.activity {
	case working:
		return false
	case receiving:
		_ = r.control.SetReadDeadline(past) // fails only if the connection is closed
	case sending:
		_ = r.control.SetWriteDeadline(past)
		time.AfterFunc(abortTime, func() {
			if doing, _, _ := r.state(); doing != working && r.conn != nil {
				_ = r.conn.Close()
			}
		})
	case queued:
		r.wake()
	}
	r.evicted = true
	return true
}
