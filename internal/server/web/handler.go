package web

import (
	"context"
	"slices"
)

// Handler serves a route. Make one with Handle, HandleSimple, HandleAction or HandleRaw.
type Handler struct {
	serve    func(*Call) error
	response any // a value of the JSON response's type; nil if there is none, or the handler is raw
}

// None is the input of a handler without arguments, and the output of one whose response has no body.
type None struct{}

// Handle makes a handler from two typed functions. decode validates the request. If it finds no error, run gets its result, a
// context with the request's timeout, and the heap.
//
// On a keyed route, that heap is bound to the Idempotency-Key and to the input as fmt.Sprint prints it, unless decode has called
// BindKey. The output is sent with the route's status: a []byte as it is, None without a body, and anything else as JSON.
func Handle[In, Out any](decode func(*Decoder) In, run func(context.Context, *Call, Heap, In) (Out, error)) Handler {
	h := Handler{response: *new(Out)}
	switch h.response.(type) {
	case None, []byte:
		h.response = nil
	}

	h.serve = func(c *Call) error {
		d := &Decoder{Call: c, backend: c.s.cfg.Heap}
		in := decode(d)
		// Release the body's memory. A route with its own body limit (MaxBody) is an exception: its bodies are large, so its
		// input may refer to the body instead of copying it.
		if c.Route.MaxBody == 0 {
			c.ReleaseMemory()
		}
		// Bind the Idempotency-Key, unless decode has. That replaces d.backend with a heap that recognizes retries.
		if c.Route.Keyed && !d.bound {
			if _, empty := any(in).(None); empty {
				d.BindKey()
			} else {
				d.BindKey(in)
			}
		}
		if d.err != nil {
			return d.err
		}

		ctx, cancel := c.Context()
		defer cancel()
		out, err := run(ctx, c, d.backend, in)
		if err != nil {
			return err
		}

		if err = c.respond(out); err != nil && c.Undo != nil {
			c.Undo()
		}
		return err
	}
	return h
}

// HandleSimple is Handle for a route that has nothing to decode. It does not read the body.
func HandleSimple[Out any](run func(context.Context, *Call, Heap) (Out, error)) Handler {
	decodeNothing := func(*Decoder) None { return None{} }
	return Handle(decodeNothing, func(ctx context.Context, c *Call, h Heap, _ None) (Out, error) {
		return run(ctx, c, h)
	})
}

// HandleAction is Handle for a route whose request and response have no body.
func HandleAction(run func(context.Context, *Call, Heap) error) Handler {
	return Handle(NoBody, func(ctx context.Context, c *Call, h Heap, _ None) (None, error) {
		return None{}, run(ctx, c, h)
	})
}

// HandleRaw makes a handler that reads the request and writes the response itself. It is for streams and raw bodies.
func HandleRaw(serve func(*Call) error) Handler { return Handler{serve: serve} }

// respond sends the output of a typed handler.
func (c *Call) respond(out any) error {
	if c.W.Status != 0 { // the handler has already responded, with the 304 of ReadAllowed
		return nil
	}
	// A write to a caller that has left may still succeed. So check for that first, if the handler has something to undo.
	if c.Undo != nil && c.R.Context().Err() != nil {
		return c.R.Context().Err()
	}
	switch out := out.(type) {
	case None:
		c.W.WriteHeader(c.Route.Status)
		return nil
	case []byte:
		return WriteBody(c.W, c.Route.Status, c.Route.ContentType, out)
	}
	return c.WriteJSON(c.Route.Status, out)
}

// NonNil returns a copy of a slice that encodes as [] instead of null if it is empty.
func NonNil[T any](all []T) []T {
	if all == nil {
		return []T{}
	}
	return slices.Clone(all)
}
