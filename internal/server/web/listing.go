package web

import (
	"encoding/json"
	"fmt"

	"dmalloc/internal/command/listing"
	"dmalloc/message"
)

// Listing makes a handler respond during an outage with what is reachable; see Call.List.
func Listing(h Handler) Handler {
	return Handler{serve: func(c *Call) error { return c.List(h.serve) }, response: h.response}
}

// List runs serve as a listing: its calls to the heap skip the companies that are unreachable, and record them in the context. If
// there are any, WriteJSON returns an incompleteError. The status is then 503, and the body has both the error and the usual
// result.
func (c *Call) List(serve func(*Call) error) error {
	ctx, end := listing.Begin(c.R.Context())
	defer end()
	c.R = c.R.WithContext(ctx)
	return serve(c)
}

// incompleteError is the failure of a listing that has a partial result.
type incompleteError struct {
	error
	missing []message.CompanyID
	result  any // encodes as a JSON object with at least one member
}

func (e incompleteError) Unwrap() error { return e.error }

// addTo appends the missing companies and the members of the result to an encoded JSON object, which is the body of the error.
func (e incompleteError) addTo(object []byte) json.RawMessage {
	unclosed := object[:len(object)-1] // without its closing brace
	missing := message.JSON(e.missing)
	members := message.JSON(e.result)[1:] // without its opening brace
	return fmt.Appendf(unclosed, `,"missing_companies":%s,%s`, missing, members)
}
