package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// A request without a reply is sent again after firstResendInterval, and then at doubling intervals up to MaxResendInterval.
const firstResendInterval = 500 * time.Millisecond

// MaxResendInterval caps the exponential backoff between copies of a request that has no reply yet.
const MaxResendInterval = 2 * time.Second

// Timeouts that several features share.
const (
	// StatusWait is how long one node may take to answer a question about itself.
	StatusWait = 400 * time.Millisecond
	// StatusRetry is the time after which a survey of all nodes asks the silent ones again.
	StatusRetry = 450 * time.Millisecond
	// StatusTimeout limits a survey of all nodes, however many are down.
	StatusTimeout = 900 * time.Millisecond
	// CleanupTimeout limits a client's work after a commit or a failure. The cluster finishes what is left.
	CleanupTimeout = 2 * time.Second
)

type callResult struct {
	m   *message.Message
	err error
}

// refuseOversized returns the refusal of a request that does not fit into a message, or nil if it fits. The transport would report
// a failed link instead, and the client would retry on other nodes until its deadline.
func (cl *Client) refuseOversized(m *message.Message) *message.Message {
	limit := message.MaxData
	if m.Company != DirectoryCompany { // the messages of a transaction may be larger, but never those to the directory
		limit = m.Op.DataLimit()
	}
	if len(m.Data) <= limit {
		return nil
	}
	return m.Answer(message.InvalidArgument, fmt.Sprintf("the request is too large: it is %d bytes, but the limit is %d (%s); nothing was changed; split it into smaller requests",
		len(m.Data), limit, message.SizeText(uint64(limit))))
}

// Start sends the request to a node and calls done with the reply.
func (cl *Client) Start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func()) {
	id := cl.submit(to, m, done)
	return func() { cl.Config.Carrier.Forget(id) }
}

// submit is start, but returns the carrier's ID of the request, or 0 if it has refused the request itself.
func (cl *Client) submit(to message.NodeID, m *message.Message, done func(*message.Message, error)) (id uint64) {
	if a := cl.refuseOversized(m); a != nil {
		done(a, nil)
		return 0
	}
	return cl.Config.Carrier.Ask(to, m, transport.Funcs(nil, done), 0)
}

// Call sends a request to one node, leader or not, and returns ErrSilent if there is no reply within limit. It adds the
// slack (the delay of a slow network) to limit, and waits at least for LivenessTimeout, so a limit of 0 selects the usual wait. A
// link can lose the request or the reply without any error, so call sends copies of a request that is safe to repeat,
// unless it may still be queued (transit.go).
func (cl *Client) Call(ctx context.Context, to message.NodeID, m *message.Message, limit time.Duration) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	if slices.Contains(listing.From(ctx).Outage().Nodes, to) { // this listing has already found the node unreachable
		return nil, ErrSilent
	}

	begin := time.Now()
	trace := cl.Tracer()

	// A call that may take long checks on its request at intervals. Otherwise check stays nil and never fires.
	timeout := cl.LivenessTimeout(to)
	interval := max(firstResendInterval, 2*timeout)
	local := cl.Config.InNode && to == cl.Config.Home // the node is this process, so no link can lose a message
	var check <-chan time.Time
	if limit > interval && !local {
		check = time.After(interval)
	}
	sendsCopies := check != nil && m.Repeatable()
	if sendsCopies {
		m.Client = cl.id
		m.Seq = rand.Uint64() | 1 // never 0; the node recognizes the copies by it
	}

	m.Target = to
	m.Final = to
	cl.identifyUser(ctx, m)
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
	original := cl.submit(to, m, deliver)
	defer cl.Config.Carrier.Forget(original)
	newest := cl.beginTransit(to, original, begin)
	forgetCopy := func() { // only the original and the newest copy stay open
		newest.dropBarrier()
		if newest.id != original {
			cl.Config.Carrier.Forget(newest.id)
		}
	}
	defer forgetCopy()

	barrierPassed := make(chan struct{}, 1)
	sendCopy := func() {
		if !sendsCopies || newest.mayBeQueued(func() { wait.Signal(barrierPassed) }) {
			return
		}
		forgetCopy()
		id := cl.submit(to, m, func(a *message.Message, err error) {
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
		newest = cl.beginTransit(to, id, time.Now())
	}

	// If limit is the largest duration, adding the slack overflows. max then selects limit itself.
	timer := time.NewTimer(max(limit, timeout, limit+cl.slackOf(to)))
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
			interval = max(interval, min(2*interval, MaxResendInterval))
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
			return nil, ErrSilent
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// AskNode sends m to one node and waits until ctx ends. It returns a refusal as an error, and Unavailable if there is no reply.
func (cl *Client) AskNode(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	ctx, cancel := wait.Step(ctx)
	defer cancel()
	a, err := cl.Call(ctx, n, m, 24*time.Hour) // in effect, only ctx limits the wait, and its deadline may move (wait.Renew)
	if errors.Is(err, ErrSilent) || errors.Is(err, context.DeadlineExceeded) {
		return nil, message.Errorf(message.Unavailable, "node %s is unreachable", n)
	}
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// CallTwice sends a node the message that ask builds. If the node is silent, it sends a second one, because the first may have
// been lost with its connection. It returns a refusal as an error.
func (cl *Client) CallTwice(ctx context.Context, n message.NodeID, ask func() *message.Message) (*message.Message, error) {
	a, err := cl.Call(ctx, n, ask(), StatusRetry)
	if err != nil && ctx.Err() == nil {
		a, err = cl.Call(ctx, n, ask(), StatusTimeout)
	}
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// Broadcast sends op to all nodes in parallel, and calls f with each successful reply that arrives within [StatusWait]. Calls
// of f do not overlap.
func (cl *Client) Broadcast(ctx context.Context, op message.Op, f func(n message.NodeID, a *message.Message)) {
	cl.BroadcastMessage(ctx, message.New(op), f)
}

// BroadcastMessage is Broadcast for a request with arguments. With a fixed node in ctx, both ask only that node.
func (cl *Client) BroadcastMessage(ctx context.Context, m *message.Message, f func(n message.NodeID, a *message.Message)) {
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	only, fixed := FixedNode(ctx)
	for _, n := range cl.Directory().Present() {
		if fixed && n.ID != only {
			continue
		}
		wg.Go(func() {
			a, err := cl.Call(ctx, n.ID, new(*m), StatusWait)
			if err == nil && a.Status == message.Done {
				mu.Lock()
				defer mu.Unlock()
				f(n.ID, a)
			}
		})
	}
	wg.Wait()
}

// NodeStatus returns a node's report on itself, or the zero value if the node does not answer.
func (cl *Client) NodeStatus(ctx context.Context, n message.NodeID) (s message.NodeStatus) {
	a, err := cl.Call(ctx, n, message.New(message.STATUS), StatusWait)
	if err == nil && a.Status == message.Done {
		_ = json.Unmarshal(a.Data, &s)
	}
	return s
}
