package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// A request without a reply is sent again after firstResendInterval, and then at doubling intervals up to rpc.MaxResendInterval.
const firstResendInterval = 500 * time.Millisecond

type callResult struct {
	m   *message.Message
	err error
}

// refuseOversized returns the refusal of a request that does not fit into a message, or nil if it fits. The transport would report
// a failed link instead, and the client would retry on other nodes until its deadline.
func (h *Heap) refuseOversized(m *message.Message) *message.Message {
	limit := message.MaxData
	if m.Company != directoryCompany { // the messages of a transaction may be larger, but never those to the directory
		limit = m.Op.DataLimit()
	}
	if len(m.Data) <= limit {
		return nil
	}
	return m.Answer(message.InvalidArgument, fmt.Sprintf("the request is too large: it is %d bytes, but the limit is %d (%s); nothing was changed; split it into smaller requests",
		len(m.Data), limit, message.SizeText(uint64(limit))))
}

// start sends the request to a node and calls done with the reply.
func (h *Heap) start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func()) {
	id := h.submit(to, m, done)
	return func() { h.cfg.Carrier.Forget(id) }
}

// submit is start, but returns the carrier's ID of the request, or 0 if it has refused the request itself.
func (h *Heap) submit(to message.NodeID, m *message.Message, done func(*message.Message, error)) (id uint64) {
	if a := h.refuseOversized(m); a != nil {
		done(a, nil)
		return 0
	}
	return h.cfg.Carrier.Ask(to, m, transport.Funcs(nil, done), 0)
}

// call sends a request to one node, leader or not, and returns rpc.ErrSilent if there is no reply within limit. It adds the
// slack (the delay of a slow network) to limit, and waits at least for nodeTimeout, so a limit of 0 selects the usual wait. A
// link can lose the request or the reply without any error, so call sends copies of a request that is safe to repeat,
// unless it may still be queued (transit.go).
func (h *Heap) call(ctx context.Context, to message.NodeID, m *message.Message, limit time.Duration) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	if slices.Contains(listing.From(ctx).Outage().Nodes, to) { // this listing has already found the node unreachable
		return nil, rpc.ErrSilent
	}

	begin := time.Now()
	trace := h.tracer()

	// A call that may take long checks on its request at intervals. Otherwise check stays nil and never fires.
	timeout := h.nodeTimeout(to)
	interval := max(firstResendInterval, 2*timeout)
	inNode := h.cfg.Runs != nil
	local := inNode && to == h.cfg.Home // the node is this process, so no link can lose a message
	var check <-chan time.Time
	if limit > interval && !local {
		check = time.After(interval)
	}
	sendsCopies := check != nil && m.Repeatable()
	if sendsCopies {
		m.Client = h.id
		m.Seq = rand.Uint64() | 1 // never 0; the node recognizes the copies by it
	}

	m.Target = to
	m.Final = to
	h.identifyUser(ctx, m)
	if trace != nil {
		m.Flags |= message.Traced
		c := *m
		trace(Event{After: 0, Message: &c})
	}

	// Send the original, and wait for the first reply to it or to a copy.
	done := make(chan callResult, 1)
	deliver := func(a *message.Message, err error) {
		select {
		case done <- callResult{a, err}:
		default: // another copy was answered first
		}
	}
	original := h.submit(to, m, deliver)
	defer h.cfg.Carrier.Forget(original)
	newest := h.beginTransit(to, original, begin)
	forgetCopy := func() { // only the original and the newest copy stay open
		newest.dropBarrier()
		if newest.id != original {
			h.cfg.Carrier.Forget(newest.id)
		}
	}
	defer forgetCopy()

	barrierPassed := make(chan struct{}, 1)
	sendCopy := func() {
		if !sendsCopies || newest.mayBeQueued(func() { wait.Signal(barrierPassed) }) {
			return
		}
		forgetCopy()
		id := h.submit(to, m, func(a *message.Message, err error) {
			// Busy refuses only this copy, because a queue is full. The original may still be answered.
			var status message.Code
			if err == nil {
				status = a.Status
			} else {
				status = message.CodeOf(err)
			}
			if status != message.Busy {
				deliver(a, err)
			}
		})
		newest = h.beginTransit(to, id, time.Now())
	}

	// If limit is the largest duration, adding the slack overflows. max then selects limit itself.
	timer := time.NewTimer(max(limit, timeout, limit+caller{h}.Slack(to)))
	defer timer.Stop()
	checked := begin
	for {
		select {
		case o := <-done:
			if trace != nil && o.m != nil {
				c := *o.m
				trace(Event{After: time.Since(begin), Message: &c})
			}
			return o.m, o.err
		case <-check:
			interval = max(interval, min(2*interval, rpc.MaxResendInterval))
			check = time.After(interval)
			if newest.id == original && newest.movedSince(checked) { // copies must not prolong the call forever
				wait.Renew(ctx, interval)
			}
			checked = time.Now()
			sendCopy()
		case <-barrierPassed:
			if newest.barrierPassed() && !newest.justArrived() {
				sendCopy()
			}
		case <-timer.C:
			return nil, rpc.ErrSilent
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
