package admin

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// stallTimeout is how long a task may make no progress, if the caller has set no timeout. It also limits each poll.
const stallTimeout = 20 * time.Second

// errStalled is the error of a task whose node responds, but reports no progress.
var errStalled = message.Errorf(message.Timeout, "the request has stopped making progress")

// newTask returns a request whose work grows with the data, and which the node therefore answers with its progress until it has
// finished. An older node sends only the result.
func newTask(op message.Op) *message.Message {
	m := message.New(op)
	m.Token = rand.Uint64() | 1
	return m
}

// finishTask polls for the result of the task m, which was sent to m.Target and has got the reply a, or the error err. It passes
// each report of progress to observe, whose error ends the task. The step timeout of ctx limits the time without progress.
func (ac AdminClient) finishTask(ctx context.Context, m, a *message.Message, err error, observe func(*message.Message) error) (*message.Message, error) {
	unfinished := func() bool { return err == nil && a.Status == message.Done && len(a.Data) == 0 }
	running := unfinished() || err != nil && ctx.Err() != nil
	for unfinished() {
		count := a.Value
		step, cancel := stallContext(ctx)
		for unfinished() && a.Value == count {
			if err = observe(a); err == nil {
				a, err = ac.backend.Call(step, m.Target, new(*m), stallTimeout)
			}
		}
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			err = errStalled
		}
	}
	if err == nil {
		return a, a.Err()
	}
	if running && !errors.Is(err, rpc.ErrSilent) { // otherwise the node would continue until it misses the polls
		stop := message.New(m.Op)
		stop.Company, stop.Token, stop.Length = m.Company, m.Token, 1
		_, _ = ac.backend.Call(context.WithoutCancel(ctx), m.Target, stop, rpc.StatusWait)
	}
	return nil, err
}

func stallContext(ctx context.Context) (context.Context, context.CancelFunc) {
	step, cancel := wait.Step(ctx)
	if _, ok := step.Deadline(); ok {
		return step, cancel
	}
	cancel()
	return context.WithTimeout(ctx, stallTimeout)
}
