package web

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"dmalloc/message"
)

// ProgressBytes is how many bytes must pass within Limits.Stall, in either direction.
const ProgressBytes = 64 << 10

// Upload reads a request's body, and fails if the next ProgressBytes do not arrive within the stall limit (WEB2).
type Upload struct {
	from    io.Reader
	control *http.ResponseController
	stall   time.Duration
	sums    []checksum // the running checksums of all that was read
	since   int        // bytes since the deadline was set
	mark    time.Time  // when it was set
	request *request   // is told when the read blocks, so that a pool can evict it
	started bool       // false makes the next Read set a new deadline
	ended   bool       // the body has returned io.EOF
}

// Resume restarts the deadline, after the server itself has delayed reading.
func (u *Upload) Resume() { u.started = false }

func (u *Upload) Read(p []byte) (int, error) {
	if u.ended {
		return 0, io.EOF
	}
	if !u.started || u.since >= ProgressBytes {
		u.started = true
		u.since = 0
		u.mark = time.Now()
		_ = u.control.SetReadDeadline(u.mark.Add(u.stall)) // a test's recorder has no deadlines
	}

	// While the request waits for the sender, a pool may evict it.
	if err := u.request.block(receiving, u.mark, nil); err != nil {
		return 0, err
	}
	n, err := u.from.Read(p)
	err = u.request.unblock(err)
	if errors.Is(err, errEvicted) {
		return 0, err // return no bytes, or io.ReadFull could drop the error
	}

	u.since += n
	for _, sum := range u.sums {
		sum.hash.Write(p[:n]) // never fails
	}
	if err == io.EOF {
		// net/http now watches for the client hanging up; that must not time out while the handler works.
		u.ended = true
		_ = u.control.SetReadDeadline(time.Time{})
	}
	return n, err
}

// BodyError converts an error from reading a body into the error for the client.
func BodyError(err error) error {
	var over *http.MaxBytesError
	switch {
	case errors.Is(err, errEvicted):
		return errEvicted
	case errors.As(err, &over):
		return TooLarge(over.Limit)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return &StatusError{
			Status: http.StatusRequestTimeout,
			Code:   message.Timeout.String(),
			Text: fmt.Sprintf("the request body stalled: each 64 KiB must arrive within %v; the remainder was not written; send the request again",
				defaultStall),
		}
	}
	return message.Errorf(message.InvalidArgument, "cannot read the complete request body: %v", err)
}

// TooLarge returns the error for a body that exceeds a limit.
func TooLarge(limit int64) error {
	return &StatusError{
		Status: http.StatusRequestEntityTooLarge,
		Code:   "too_large",
		Text:   "the body exceeds the limit of " + message.SizeText(uint64(limit)) + " for this route; send smaller requests",
	}
}

// response is a ResponseWriter that records the status, and times out if the client stops reading (WEB2).
type response struct {
	w        http.ResponseWriter
	control  http.ResponseController
	stall    time.Duration
	extended time.Time         // when the write deadline was last moved
	Status   int               // 0 until the header is sent
	begin    func(http.Header) // adds headers just before they are sent; may be nil

	request        *request    // nil while no handler runs
	protected      *connection // the connection that the request protects from eviction; may be nil
	unprotectEarly bool        // the protection ends when the header is sent
}

func newResponse(w http.ResponseWriter, stall time.Duration) *response {
	a := &response{w: w, control: *http.NewResponseController(w), stall: stall}
	a.extend() // otherwise "100 Continue" would be written under the deadline of the connection's previous request
	return a
}

// deadlinePrecision is how stale a write deadline may be. A short request then sets only one, which takes a timer operation, and
// with HTTP/2 also a message to the connection's goroutine. It is far below the grace periods, so the deadline that has evicted a
// request is always replaced.
const deadlinePrecision = 10 * time.Millisecond

// extend moves the write deadline. It allows twice the stall limit, because net/http drains an unread body before it responds.
func (a *response) extend() (now time.Time) {
	now = time.Now()
	if now.Sub(a.extended) >= min(deadlinePrecision, a.stall/10) {
		a.extended = now
		_ = a.control.SetWriteDeadline(now.Add(2 * a.stall)) // a test's recorder has no deadlines
	}
	return now
}

// unprotect lets the listener evict the connection again. It does nothing if the protection has already ended.
func (a *response) unprotect() {
	a.protected.unprotect()
	a.protected = nil
}

func (a *response) Header() http.Header { return a.w.Header() }

func (a *response) WriteHeader(status int) {
	if a.Status != 0 {
		return
	}

	a.Status = status
	if a.begin != nil {
		a.begin(a.w.Header())
	}
	if a.unprotectEarly {
		a.unprotect()
	}
	a.extend()
	a.w.WriteHeader(status)
}

// Write sends p in pieces of ProgressBytes, each with a new deadline.
func (a *response) Write(p []byte) (n int, err error) {
	a.WriteHeader(http.StatusOK) // does nothing if the header has been sent
	for len(p) > 0 && err == nil {
		now := a.extend()
		// While the request waits for the reader, a pool may evict it.
		if err = a.request.block(sending, now, nil); err != nil {
			break
		}

		var written int
		written, err = a.w.Write(p[:min(len(p), ProgressBytes)])
		err = a.request.unblock(err)
		n += written
		p = p[written:]
	}
	return n, err
}

// Unwrap lets an http.ResponseController find the connection.
func (a *response) Unwrap() http.ResponseWriter { return a.w }

// FileTimeout is the timeout of routes that transfer files or wait for data to be copied, which may be as large as the heap. It is
// only a backstop: a stall ends such a request sooner (WEB2).
const FileTimeout = 24 * time.Hour

// readPause is the gap between two reads after which a FileReader restarts its deadline.
const readPause = 100 * time.Millisecond

// FileReader reads a body that is stored while it arrives. The time spent storing does not count against the sender.
type FileReader struct {
	*Upload
	last time.Time // of the last Read's end
	Err  error     // the error of the body itself, if any
}

func (r *FileReader) Read(p []byte) (int, error) {
	if time.Since(r.last) > readPause { // the handler has been storing, so the delay is not the sender's
		r.Resume()
	}
	n, err := r.Upload.Read(p)
	r.last = time.Now()
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		r.Err = r.Verify() // before anything is committed (WEB1)
	default:
		r.Err = BodyError(err)
	}
	if r.Err != nil {
		return n, r.Err
	}
	return n, io.EOF
}
