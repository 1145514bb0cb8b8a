package node

import (
	"sync"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// maxInflight bounds the table of running requests. Beyond it, each copy of a request is executed.
const maxInflight = 4096

// inflight holds the repeatable requests that this node has not answered yet. A client resends such a request until it
// gets a reply, and copies of a slow one must not each take a query slot or read the disk again.
type inflight struct {
	mu sync.Mutex
	// copies has an entry for each running request. Its value is the function that answers the newest copy (a resend) of that
	// request, or nil if no copy has arrived.
	copies map[requestID]func(*message.Message)
}

type requestID struct {
	client message.ClientID
	seq    uint64
	op     message.Op // part of the ID, so that a caller cannot receive the reply to an operation that its role forbids
}

// handle passes m to do, unless m is a copy of a running request: then it shares that request's reply.
func (r *inflight) handle(m *message.Message, reply service.Reply, do service.Handler) {
	if m.Seq == 0 || !m.Repeatable() { // without a request number, a copy cannot be recognized
		do(m, reply)
		return
	}

	id := requestID{m.Client, m.Seq, m.Op}
	r.mu.Lock()
	_, isCopy := r.copies[id]
	full := len(r.copies) >= maxInflight
	switch {
	case isCopy: // replaces the reply function of any earlier copy
		r.copies[id] = reply
	case r.copies == nil: // the first request creates the map
		r.copies = map[requestID]func(*message.Message){id: nil}
	case !full: // in a full table, the request runs without an entry
		r.copies[id] = nil
	}
	r.mu.Unlock()
	if isCopy {
		return
	}

	do(m, func(a *message.Message) {
		if a.Op != message.ALIVE { // ALIVE only confirms the arrival, and the final reply follows
			if replyToCopy := r.finish(id); replyToCopy != nil {
				replyToCopy(a)
			}
		}
		reply(a)
	})
}

// finish forgets a request that has been answered, and returns the function that answers its newest copy, or nil.
func (r *inflight) finish(id requestID) (replyToCopy func(*message.Message)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	replyToCopy = r.copies[id]
	delete(r.copies, id)
	return replyToCopy
}
