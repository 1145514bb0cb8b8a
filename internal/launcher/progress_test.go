package launcher

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// loadFor makes the launcher's only node report progress each second, and then say nothing more.
func loadFor(d time.Duration) *Launcher {
	m := &member{state: Starting}
	l := &Launcher{nodes: []*member{m}, changed: make(chan struct{})}
	go func() {
		for range d / time.Second {
			time.Sleep(time.Second)
			l.mu.Lock()
			l.handleNodeLine(nil, m, string(message.JSON(Event{Event: Advanced, Message: "loading"})))
			close(l.changed)
			l.changed = make(chan struct{})
			l.mu.Unlock()
		}
	}()
	return l
}

func TestStartWaitsWhileANodeAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin, l, shown := time.Now(), loadFor(10*time.Minute), ""
		l.cfg = Config{StartTimeout: DefaultStartTimeout, Progress: func(p Progress) { shown = p.String() }}
		err := l.awaitAll(t.Context(), Ready, l.handleStalledStart, func(*member) bool { return false })
		if took := time.Since(begin); message.CodeOf(err) != message.Timeout || took != 10*time.Minute+DefaultStartTimeout {
			t.Errorf("after %v: %v", took, err)
		}
		if shown != "ready 0/1; node 0 is loading" || l.nodes[0].currentWork() != "" {
			t.Errorf("it showed %q, and the node is now %q", shown, l.nodes[0].currentWork())
		}
	})
}

func TestRequestWaitsWhileANodeAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		ctx, cancel := loadFor(10*time.Minute).withStallTimeout(t.Context(), requestTimeout)
		defer cancel()
		<-ctx.Done()
		if took := time.Since(begin); ctx.Err() != context.DeadlineExceeded || took != 10*time.Minute+requestTimeout {
			t.Errorf("after %v: %v", took, ctx.Err())
		}
	})
}
