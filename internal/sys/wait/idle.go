package wait

import (
	"context"
	"sync"
	"time"
)

type idleKey struct{}

// idleContext is a context whose deadline Renew can move.
type idleContext struct {
	parent  context.Context
	inner   context.Context // ends when this context does; hidden from Value, so that derived contexts take their error from Err
	cancel  context.CancelFunc
	timeout time.Duration

	mu       sync.Mutex // guards what follows
	deadline time.Time
	timer    *time.Timer
	expired  bool
}

// WithIdleTimeout is context.WithTimeout for work that may have to cross a slow link. The timeout starts again whenever the work
// calls Renew, so it limits only the time without progress.
func WithIdleTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 { // it must have ended on return
		return context.WithTimeout(ctx, timeout)
	}

	c := &idleContext{parent: ctx, timeout: timeout, deadline: time.Now().Add(timeout)}
	c.inner, c.cancel = context.WithCancel(ctx)
	c.timer = time.AfterFunc(timeout, c.expire)
	return c, func() {
		c.cancel()
		c.timer.Stop()
	}
}

// Renew reports progress to all idle timeouts of ctx. They start again after next, which is when the caller will look at its work
// again.
func Renew(ctx context.Context, next time.Duration) {
	for {
		c, ok := ctx.Value(idleKey{}).(*idleContext)
		if !ok {
			return
		}
		c.renew(time.Now().Add(next).Add(c.timeout))
		ctx = c.parent
	}
}

func (c *idleContext) renew(deadline time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner.Err() == nil && deadline.After(c.deadline) {
		c.deadline = deadline
		c.timer.Reset(time.Until(deadline))
	}
}

func (c *idleContext) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	renewed := time.Now().Before(c.deadline) // just as the timer fired
	if !renewed && c.inner.Err() == nil {
		c.expired = true
		c.cancel()
	}
}

func (c *idleContext) Deadline() (time.Time, bool) {
	c.mu.Lock()
	own := c.deadline
	c.mu.Unlock()
	if outer, limited := c.parent.Deadline(); limited && outer.Before(own) {
		return outer, true
	}
	return own, true
}

func (c *idleContext) Done() <-chan struct{} { return c.inner.Done() }

func (c *idleContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expired {
		return context.DeadlineExceeded
	}
	return c.inner.Err()
}

func (c *idleContext) Value(key any) any {
	if key == (idleKey{}) {
		return c
	}
	return c.parent.Value(key)
}

// AfterFunc lets package context follow c without a goroutine for each derived context.
func (c *idleContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }
