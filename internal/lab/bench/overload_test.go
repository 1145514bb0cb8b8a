package bench

import (
	"context"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/sys/wait"
)

// serialServer takes 10 ms for each request, one after the other. It refuses a request that would have to wait longer than maxWait.
type serialServer struct {
	maxWait time.Duration

	mu   sync.Mutex
	free time.Time // when its queue will be empty
}

func (s *serialServer) request(ctx context.Context, _ int) error {
	s.mu.Lock()
	backlog := max(0, time.Until(s.free))
	accepted := backlog <= s.maxWait
	if accepted {
		s.free = time.Now().Add(backlog + 10*time.Millisecond)
	}
	done := s.free
	s.mu.Unlock()

	if !accepted {
		<-ctx.Done()
	}
	wait.Sleep(ctx, time.Until(done))
	return ctx.Err()
}

func measureServer(t *testing.T, maxWait time.Duration) OverloadReport {
	server := &serialServer{maxWait: maxWait}
	r, err := Overload(t.Context(), OverloadConfig{Request: server.request, Clients: []int{1, 4}, Length: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if math.Abs(r.Best-100) > 2 || math.Abs(r.Offered-OverloadFactor*r.Best) > 5 {
		t.Errorf("the best rate is %v, and %v were offered; want 100 and 1000", r.Best, r.Offered)
	}
	return r
}

func TestOverloadSeesACollapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The server works on abandoned requests for almost a minute.
		if r := measureServer(t, time.Hour); r.Completed > 60 || r.Recovery < 40 {
			t.Errorf("got %+v, want a low rate and a long recovery", r)
		}
	})
}

func TestOverloadSeesARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if r := measureServer(t, 100*time.Millisecond); r.Completed < 98 || !r.Recovered || r.Recovery > 0.2 {
			t.Errorf("got %+v, want the best rate and a quick recovery", r)
		}
	})
}
