package launcher

import (
	"context"
	"fmt"
	"time"
)

// progressLinger is how long a node's last Advanced event remains current. A node sends one each second while a long-running
// task makes progress.
const progressLinger = 3 * time.Second

// currentWork describes the node's long-running task, such as loading a snapshot, or returns "". m.work and m.advanced are the text
// and the time of its last Advanced event. Launcher.mu is held.
func (m *member) currentWork() string {
	if m.state == Dead || time.Since(m.advanced) >= progressLinger {
		return ""
	}
	return m.work
}

// latestWork returns the last time at which any node's long-running task made progress, and describes the task of the first node
// that has one. It considers all nodes, not just the one that a caller waits for, because a node that catches up may be waiting
// for its leader to save a snapshot. l.mu is held.
func (l *Launcher) latestWork() (advanced time.Time, text string) {
	for _, m := range l.nodes {
		if m.advanced.After(advanced) {
			advanced = m.advanced
		}
		if work := m.currentWork(); text == "" && work != "" {
			text = fmt.Sprintf("node %s is %s", m.id, work)
		}
	}
	return advanced, text
}

// withStallTimeout is like context.WithTimeout, but the timeout restarts whenever a node's long-running task makes progress.
func (l *Launcher) withStallTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // ends with ctx
		for left := timeout; left > 0; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(left):
			}

			l.mu.Lock()
			advanced, _ := l.latestWork()
			l.mu.Unlock()
			left = time.Until(advanced.Add(timeout))
		}
		cancel(context.DeadlineExceeded)
	}()
	return stallContext{ctx}, func() { cancel(nil) }
}

// stallContext reports the cause of its cancellation as its error, so that a stall is a timeout.
type stallContext struct{ context.Context }

func (c stallContext) Err() error { return context.Cause(c.Context) }
