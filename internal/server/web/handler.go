package web

import "context"

// handler serves a route. Make one with handle, handleSimple, handleAction or handleRaw.
type handler struct {
	serve    func(*call) error
	response any // a value of the JSON response's type; nil if there is none, or the handler is raw
}

// none is the input of a handler without arguments, and the output of one whose response has no body.
type none struct{}

// handle makes a handler from two typed functions. decode validates the request. If it finds no error, run gets its result, a
// context with the request's timeout, and the heap as the feature's interface H.
//
// On a keyed route, that heap is bound to the Idempotency-Key and to the input as fmt.Sprint prints it, unless decode has called
// bindKey. The output is sent with the route's status: a []byte as it is, none without a body, and anything else as JSON.
func handle[H, In, Out any](decode func(*decoder) In, run func(context.Context, *call, H, In) (Out, error)) handler {
	h := handler{response: *new(Out)}
	switch h.response.(type) {
	case none, []byte:
		h.response = nil
	}
	h.serve = func(c *call) error {
		d := &decoder{call: c, backend: c.s.cfg.Heap}
		in := decode(d)
		if c.route.maxBody == 0 { // see decoder
			c.releaseMemory()
		}
		if c.route.keyed && !d.bound {
			if _, empty := any(in).(none); empty {
				d.bindKey()
			} else {
				d.bindKey(in)
			}
		}
		if d.err != nil {
			return d.err
		}
		ctx, cancel := c.context()
		defer cancel()
		out, err := run(ctx, c, d.backend.(H), in)
		if err != nil {
			return err
		}
		if err = c.respond(out); err != nil && c.undo != nil {
			c.undo()
		}
		return err
	}
	return h
}

// handleSimple is handle for a route that has nothing to decode. It does not read the body.
func handleSimple[H, Out any](run func(context.Context, *call, H) (Out, error)) handler {
	return handle(func(*decoder) none { return none{} }, func(ctx context.Context, c *call, h H, _ none) (Out, error) { return run(ctx, c, h) })
}

// handleAction is handle for a route whose request and response have no body.
func handleAction[H any](run func(context.Context, *call, H) error) handler {
	return handle(noBody, func(ctx context.Context, c *call, h H, _ none) (none, error) { return none{}, run(ctx, c, h) })
}

// handleRaw makes a handler that reads the request and writes the response itself. It is for streams and raw bodies.
func handleRaw(serve func(*call) error) handler { return handler{serve: serve} }

// respond sends the output of a typed handler.
func (c *call) respond(out any) error {
	if c.w.status != 0 { // readAllowed has sent 304
		return nil
	}
	if c.undo != nil && c.r.Context().Err() != nil {
		return c.r.Context().Err()
	}
	switch out := out.(type) {
	case none:
		c.w.WriteHeader(c.route.status)
		return nil
	case []byte:
		return writeBody(c.w, c.route.status, c.route.contentType, out)
	}
	return c.writeJSON(c.route.status, out)
}
