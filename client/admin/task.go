package admin

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A task is a request whose work grows with the data: SQL or VERIFY. It has no time limit. Until the result is ready, the node
// replies with a report of its progress, and the client sends the same request again. The token identifies the task in all
// copies.

// stallTimeout is how long a task may make no progress, if the caller has set no timeout. It also limits each poll.
const stallTimeout = 20 * time.Second

// errStalled is the error of a task whose node responds, but reports no progress.
var errStalled = message.Errorf(message.Timeout, "the request has stopped making progress")

// newTask returns the request that starts a task.
func newTask(op message.Op) *message.Message {
	m := message.New(op)
	m.Token = rand.Uint64() | 1 // identifies the task; never 0
	return m
}

// finishTask polls for the result of the task m, which was sent to m.Target. reply and err are the outcome of that first request. It
// passes each report of progress to observe, whose error ends the task. The step timeout of ctx limits the time without progress.
func (ac AdminClient) finishTask(
	ctx context.Context, m, reply *message.Message, err error, observe func(*message.Message) error,
) (*message.Message, error) {
	// A successful reply without data is a report of progress.
	unfinished := func() bool { return err == nil && reply.Status == message.Done && len(reply.Data) == 0 }
	interrupted := err != nil && ctx.Err() != nil
	mayBeRunning := unfinished() || interrupted // the node may have started the task, so it must be stopped after an error

	for unfinished() {
		// A new step, with a new timeout, begins whenever the progress counter changes.
		progress := reply.Value // a counter that changes while the work advances
		step, cancel := stallContext(ctx)
		for unfinished() && reply.Value == progress {
			err = observe(reply)
			if err == nil {
				reply, err = ac.rpc.Call(step, m.Target, new(*m), stallTimeout) // with a copy of m, which Call modifies
			}
		}
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			err = errStalled
		}
	}
	if err == nil {
		return reply, reply.Err()
	}

	// Stop the task. Otherwise the node would continue until it notices that the polls have ended.
	if mayBeRunning && !errors.Is(err, rpc.ErrSilent) {
		stop := message.New(m.Op)
		stop.Company = m.Company
		stop.Token = m.Token
		stop.Length = 1 // marks the request as a cancellation
		_, _ = ac.rpc.Call(context.WithoutCancel(ctx), m.Target, stop, rpc.StatusWait)
	}
	return nil, err
}

// stallContext returns the context for one step of a task. Its limit is stallTimeout if the caller has set none.
func stallContext(ctx context.Context) (context.Context, context.CancelFunc) {
	step, cancel := wait.Step(ctx)
	if _, ok := step.Deadline(); ok {
		return step, cancel
	}
	cancel()
	return context.WithTimeout(ctx, stallTimeout)
}
