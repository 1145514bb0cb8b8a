package transport

import (
	"fmt"

	"dmalloc/message"
)

// LinkError reports why a request got no reply. It unwraps to a *message.Error with the same Code.
type LinkError struct {
	To   message.NodeID
	Code message.Code // Unavailable, Busy, Timeout, Canceled, InvalidArgument
	Sent bool         // the request may have reached the node; if false, it certainly did not
	Text string
	Err  error // the underlying error, if any
}

func (e *LinkError) Error() string {
	known := "nothing was sent"
	if e.Sent {
		known = "the request may or may not have arrived"
	}
	text := e.Text
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	return fmt.Sprintf("node %s: %s; %s", e.To, text, known)
}

// MaybeSent reports whether the request may have reached the node.
func (e *LinkError) MaybeSent() bool { return e.Sent }

func (e *LinkError) Unwrap() []error {
	errs := []error{&message.Error{Code: e.Code, Text: e.Text}}
	if e.Err != nil {
		errs = append(errs, e.Err)
	}
	return errs
}

// unsent returns the error for a request that certainly did not reach the node.
func unsent(to message.NodeID, code message.Code, format string, args ...any) *LinkError {
	return &LinkError{To: to, Code: code, Text: fmt.Sprintf(format, args...)}
}
