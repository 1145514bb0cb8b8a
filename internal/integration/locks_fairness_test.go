package integration_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
)

// WEB11: all waiters of a node go through its one client, whose own limit must not undo the reserves for other tokens.
func TestLockWaitersLeaveRoomForOtherTokens(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	testcluster.Run(t, func(t *testing.T) {
		a, _ := newLoggedCluster(t, tokenEntry("a", ""), tokenEntry("b", ""))
		const first, second = "Authorization: Bearer a", "Authorization: Bearer b"
		a.Send(0, `POST /v1/locks/held {"ttl":"1h"}`, first)
		var waiters sync.WaitGroup
		var refused atomic.Int64
		for i := range client.MaxLockWaiters + 1 {
			waiters.Go(func() {
				if fixture.Outcome(a.Send(0, `POST /v1/locks/held {"wait":"2s"}`, first)) == "503 busy" {
					refused.Add(1)
				}
			})
			if i%64 == 0 { // they arrive as open requests, which have a lower limit
				time.Sleep(10 * time.Millisecond)
			}
		}
		if w := a.Send(0, `POST /v1/locks/free {"wait":"1s"}`, second); w.Code != 200 {
			t.Errorf("another token got %d %s", w.Code, w.Body)
		}
		if waiters.Wait(); refused.Load() != 1 {
			t.Errorf("%d waiters were refused, want 1", refused.Load())
		}
	})
}
