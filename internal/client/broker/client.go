package broker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/caller"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// replyTimeout is the time after which a silent broker is assumed to have been replaced.
	replyTimeout = paging.MaxWait + time.Second
	backoff      = 20 * time.Millisecond
)

// Client sends requests to the broker, which runs on the leader of message.LockCompany (company 1). It is safe for concurrent
// use.
type Client struct{ RPC *rpc.Client }

// Ask sends a request until it has an outcome or ctx ends. step is the kind of request, such as message.PagerRead. Every step is
// safe to repeat. Stale means that the namespace does not have a custom pager. The reply is never nil.
//
// The broker holds a request only for a limited time. If the pager has not answered by then, the reply is Pending, and Ask sends
// the request again with q.Continue set. If the broker fails or moves, Ask sends the request to its successor.
//
// The error of a write must not say that nothing was changed if an earlier attempt may have been applied. Three flags record what
// is known about the earlier attempts. None is ever cleared:
//
//	flag        set when                               effect on a write
//	sent        any attempt was sent                   the outcome is unknown if ctx ends, or no broker can be found
//	q.Continue  a broker has replied Pending           Stale becomes an error that says that the outcome is unknown
//	lost        an attempt may have been completed,    the same for Stale; the outcome is also unknown if a later broker
//	            but its result did not arrive          replies with a temporary error
func (c Client) Ask(ctx context.Context, step uint64, q paging.Request) (*paging.Reply, error) {
	write := step == message.PagerWrite
	holder := ""  // the pager instance that the request is waiting for, if known
	sent := false // some broker may have received the request
	lost := false // an earlier broker may have completed it, but its reply did not arrive

	if write || step == message.PagerRead {
		// These steps wait for the pager. If a node sends them for an HTTP caller, they count against that caller's limit of
		// waiting requests. If they come from a handler of a pager, q.Parent names the call that the handler is serving.
		from := caller.From(ctx) // on whose behalf the request is made
		if _, err := from.AdmitWaiter(); err != nil {
			return new(paging.Reply), err
		}
		q.Account = from.Account()
		q.Parent = from.PagerCall()
	}

	for ctx.Err() == nil {
		leader, err := c.locate(ctx)
		if err != nil {
			err = fmt.Errorf("cannot reach the pager of namespace %s: %w", q.Namespace, err)
			return new(paging.Reply), withUnknownOutcome(err, write && sent)
		}

		// Use Call, not Do. The broker may hold a request for a second, and Do would conclude that it has failed.
		m := message.New(message.PAGER)
		m.Company = message.LockCompany
		m.Value = step
		m.Data = paging.Encode(&q)
		a, err := c.RPC.Call(ctx, leader, m, replyTimeout)
		sent = true
		q.First = false // First tells the broker that no other request has had this ID, which is no longer true

		switch {
		case err == nil && a.Status == message.Done: // the broker has replied; r has the outcome, or says that it is pending
			r := new(paging.Reply)
			if err := paging.Decode(a.Data, r); err != nil {
				return r, err
			}
			// Stale would make the caller repeat the write without the pager, which is safe only if the pager cannot have seen
			// it.
			mayHaveBegun := lost || q.Continue
			if write && r.Code == message.Stale && mayHaveBegun {
				return r, paging.Replaced(q.Namespace) // an error other than Stale, which the caller does not retry
			}
			if !r.Pending {
				// A temporary error describes only this attempt. The write may have been applied by the one whose reply was lost.
				unknown := write && lost && !idempotency.IsFinal(r.Err())
				return r, withUnknownOutcome(r.Err(), unknown)
			}

			// The pager has not answered yet. Ask again for the outcome of the same request.
			q.Continue = true
			holder = r.Holder
		case err == nil && (a.Status == message.Forbidden || a.Status == message.InvalidArgument):
			return new(paging.Reply), a.Err()
		case ctx.Err() == nil: // the broker has failed or moved
			// The request may have been completed if no reply came, if the broker was stopped while it served the request (Retry),
			// or if a broker had begun it earlier (Continue). Any other refusal means that nothing was done.
			if err != nil || a.Status == message.Retry || q.Continue {
				lost = true
			}
			c.RPC.Leaders.Forget(message.LockCompany, leader)
			wait.Sleep(ctx, backoff)
		}
	}

	err := rpc.Expired(ctx, "waiting for "+paging.Describe(q.Namespace, holder), unchanged+"; check that the pager is working")
	return new(paging.Reply), withUnknownOutcome(err, write && sent)
}

const unchanged = "nothing was changed"

// withUnknownOutcome makes err say that the outcome is unknown, if unknown is set. An error describes only the last attempt, and an
// earlier one may have been applied.
func withUnknownOutcome(err error, unknown bool) error {
	if err == nil || !unknown {
		return err
	}
	// Interrupted rewords only errors with certain codes, so also replace the phrase in any other.
	err = multistep.Interrupted(err, multistep.OutcomeUnknown)
	text := strings.Replace(err.Error(), unchanged, multistep.OutcomeUnknown, 1)
	return message.Errorf(message.CodeOf(err), "%s", text)
}

// locate returns the node on which the broker runs.
func (c Client) locate(ctx context.Context) (message.NodeID, error) {
	if l, ok := c.RPC.Leaders.Get(message.LockCompany); ok {
		return l.Node, nil
	}
	// A PAGER without a step does nothing, and its reply has the leader's ID in Value.
	a, err := c.RPC.Ask(ctx, message.LockCompany, message.New(message.PAGER))
	if err != nil {
		return message.NoNode, err
	}
	return message.NodeID(a.Value), nil
}
