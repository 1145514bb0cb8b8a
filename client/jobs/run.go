package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A job may run a second time only if it has not written anything. So that the client knows, a job takes up to two requests:
//
//	JOB with the flag AskFirst   runs the job. The reply is the result, or has AskFirst if the job waits to write
//	JOB with that reply's Token  permits the writes. The reply is the result
//
// If the first request gets no reply, the client tries another node. If the second may have arrived and gets no reply, the
// outcome is unknown.

const runTimeout = 40 * time.Second // longer than any job may run

// referencesOf returns the name lookups, recorded in ctx, that produced the input addresses of a job. With them, the cluster can
// check that each allocation still has its name.
func referencesOf(ctx context.Context, inputs []message.JobAddress) (all []message.Reference) {
	for _, a := range inputs {
		r, ok := byname.From(ctx).Checkable(message.Addr(a.Number))
		if a.Heap && ok { // a.Number is a heap address only if a.Heap is set
			all = append(all, r)
		}
	}
	return all
}

// RunJob runs a job on the node that stores most of its addresses, and returns the job's result.
//
// NoSuchJob means that no job has the name, and JobFailed that the job itself failed. If a node dies before the job has
// written anything, the job runs again on another node. If it dies later, RunJob returns Unavailable, and some of the job's
// writes may have happened. The same is true after Timeout.
func (jc JobClient) RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error) {
	if err := cmp.Or(scope.Refuse(ctx), idempotency.Refuse(jc.rpc, "running a job")); err != nil {
		return message.JobResult{}, err
	}
	var out message.JobResult
	if len(q.Addresses) > message.MaxJobAddresses {
		return out, message.Errorf(message.InvalidArgument,
			"a job accepts at most %d addresses, but got %d", message.MaxJobAddresses, len(q.Addresses))
	}
	if len(q.Args) > message.MaxJobArgs {
		return out, message.Errorf(message.InvalidArgument,
			"a job accepts at most %d bytes of arguments, but got %d", message.MaxJobArgs, len(q.Args))
	}
	q.References = referencesOf(ctx, q.Addresses)

	// Try one node after another, for as long as the job cannot have written anything. For each node, the outcome of the last
	// request decides:
	//
	//	the job's result, or a refusal other than JobAbandoned    return it
	//	JobAbandoned                                              next node; this one gets a second try at the end
	//	no reply, and ctx has ended                               Timeout
	//	no reply to a permission that may have arrived            Unavailable, because the job may have written
	//	no reply otherwise                                        next node, until MaxJobLost nodes have fallen silent
	d := jc.rpc.Directory()
	order := d.From(jc.rpc.FirstNode()) // all nodes, starting with that one; those that get a second try are appended
	firstTries := len(order)
	lost := 0 // the nodes that stopped responding after they may have received the job
	var lastErr error
	for i := 0; i < len(order); i++ {
		n := order[i].ID
		if time.Since(jc.rpc.LastHeard(n)) > time.Second { // probe first: a dead node would use up the job's whole timeout
			if _, err := jc.rpc.Call(ctx, n, message.New(message.TEST), rpc.StatusWait); err != nil {
				lastErr = err
				continue
			}
		}

		reply, err := jc.callWithGrace(ctx, n, startMessage(ctx, q))
		// A reply with the flag AskFirst means that the job has stopped before its first write, and waits for permission. If so,
		// send the permission. From then on, n, reply and err are those of that second request.
		writes := err == nil && reply.Status == message.Done && reply.Flags&message.AskFirst != 0
		if writes {
			n = reply.Final // the node that runs the job, which may not be the one that was asked
			permission := message.New(message.JOB)
			permission.Token = reply.Token // identifies the paused job
			reply, err = jc.callWithGrace(ctx, n, permission)
		}

		if err == nil {
			if reply.Status == message.Done {
				err = json.Unmarshal(reply.Data, &out)
				return out, err
			}
			// The Value JobAbandoned means that the node is stopping or has stalled, and that the job has written nothing. Any
			// other refusal is final.
			if reply.Value != message.JobAbandoned {
				return out, reply.Err()
			}
			lastErr = reply.Err()
			if i < firstTries {
				order = append(order, order[i]) // the node may only have stalled, so try it once more after all others
			}
			continue
		}

		// There was no reply. The request may have arrived, unless the transport's error says that it was certainly not sent.
		var link interface{ MaybeSent() bool }
		maybeSent := !errors.As(err, &link) || link.MaybeSent()
		switch {
		case ctx.Err() != nil && writes:
			return out, message.Errorf(message.Timeout,
				"job %s timed out; some of its writes may have been applied, or may be applied later; %s", q.Job, rpc.AllowMoreTime)
		case ctx.Err() != nil:
			return out, message.Errorf(message.Timeout, "job %s timed out; nothing was changed; %s", q.Job, rpc.AllowMoreTime)
		case writes && maybeSent:
			return out, message.Errorf(message.Unavailable,
				"node %s stopped responding while job %s was writing (%v); some of its writes may have been applied", n, q.Job, err)
		}

		lastErr = err
		if maybeSent {
			lost++
		}
		if lost == message.MaxJobLost { // the job itself may be what stops the nodes, so do not send it to more of them
			return out, message.Errorf(message.Unavailable,
				"%d nodes stopped responding while running job %s (%v); nothing was changed", lost, q.Job, err)
		}
	}
	return out, message.Errorf(message.Unavailable, "no node is reachable: %v", lastErr)
}

// startMessage returns the request that starts a job. The job must ask before its first write, and ends at the deadline of ctx.
func startMessage(ctx context.Context, q message.JobRequest) *message.Message {
	m := message.New(message.JOB)
	m.Flags = message.AskFirst
	m.Data = message.JSON(q)
	if deadline, ok := ctx.Deadline(); ok {
		m.Value = uint64(max(time.Until(deadline).Milliseconds(), 1)) // the time limit; 0 would mean that the caller has none
	}
	return m
}

// deadlineGrace is how long callWithGrace waits for a reply after its caller's deadline.
const deadlineGrace = 500 * time.Millisecond

// callWithGrace sends a request about a job. The node stops the job at the caller's deadline, and only the node knows whether
// the job was waiting for unavailable data. callWithGrace therefore waits a little longer for that reply, and ignores any
// other late one.
func (jc JobClient) callWithGrace(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			wait.Sleep(extended, deadlineGrace)
		}
		cancel()
	})
	defer stop()

	reply, err := jc.rpc.Call(extended, to, m, runTimeout)
	dataUnavailable := err == nil && reply.Status == message.Unavailable
	if ctx.Err() != nil && !dataUnavailable {
		return nil, ctx.Err()
	}
	return reply, err
}
