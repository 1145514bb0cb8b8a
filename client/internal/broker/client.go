package broker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/caller"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// replyTimeout is the time after which a silent broker is assumed to have been replaced.
	replyTimeout = paging.MaxHold + time.Second
	backoff      = 20 * time.Millisecond
)

// Client sends requests to the broker. It is safe for concurrent use.
type Client struct {
	Caller  rpc.Caller
	Leaders *rpc.LeaderCache
}

// Ask sends a request until it has an outcome or ctx ends. Every step is safe to repeat. Stale means that the namespace does not
// have a custom pager. The reply is never nil.
func (c Client) Ask(ctx context.Context, step uint64, q paging.Request) (*paging.Reply, error) {
	write, holder := step == message.PagerWrite, ""
	sent, lost := false, false // a broker may have the request; an earlier one may have completed it
	if write || step == message.PagerRead {
		from := caller.From(ctx)
		if _, err := from.AdmitWaiter(); err != nil {
			return new(paging.Reply), err
		}
		q.Account, q.Parent = from.Account(), from.PagerCall()
	}
	for ctx.Err() == nil {
		leader, err := c.locate(ctx)
		if err != nil {
			return new(paging.Reply), doubt(fmt.Errorf("cannot reach the pager of namespace %s: %w", q.Namespace, err), write && sent)
		}
		// Do is of no use here: it takes a leader that holds a request for a second for a failed one.
		m := message.New(message.PAGER)
		m.Company, m.Value, m.Data = message.LockCompany, step, paging.Encode(&q)
		a, err := c.Caller.Call(ctx, leader, m, replyTimeout)
		sent, q.First = true, false
		switch {
		case err == nil && a.Status == message.Done:
			r := new(paging.Reply)
			if err := paging.Decode(a.Data, r); err != nil {
				return r, err
			}
			if write && r.Code == message.Stale && (lost || q.Continue) {
				return r, paging.Replaced(q.Namespace)
			}
			if !r.Pending {
				return r, doubt(r.Err(), write && lost && !idempotency.IsFinal(r.Err()))
			}
			q.Continue, holder = true, r.Holder
		case err == nil && (a.Status == message.Forbidden || a.Status == message.InvalidArgument):
			return new(paging.Reply), a.Err()
		case ctx.Err() == nil:
			lost = lost || err != nil || a.Status == message.Retry || q.Continue
			c.Leaders.Forget(message.LockCompany, leader)
			wait.Sleep(ctx, backoff)
		}
	}
	return new(paging.Reply), doubt(rpc.Expired(ctx, "waiting for "+paging.Describe(q.Namespace, holder), unchanged+"; check that the pager is working"), write && sent)
}

const unchanged = "nothing was changed"

// doubt corrects an error that speaks only for the last attempt, if an earlier one may have been applied.
func doubt(err error, unknown bool) error {
	if err == nil || !unknown {
		return err
	}
	err = multistep.Interrupted(err, multistep.OutcomeUnknown)
	return message.Errorf(message.CodeOf(err), "%s", strings.Replace(err.Error(), unchanged, multistep.OutcomeUnknown, 1))
}

func (c Client) locate(ctx context.Context) (message.NodeID, error) {
	if l, ok := c.Leaders.Get(message.LockCompany); ok {
		return l.Node, nil
	}
	a, err := rpc.Ask(ctx, c.Caller, message.LockCompany, message.New(message.PAGER))
	if err != nil {
		return message.NoNode, err
	}
	return message.NodeID(a.Value), nil
}
