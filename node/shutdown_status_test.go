package node_test

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
)

// Peers can ask for the status until the transport closes, which is after the replicas do. The race detector checks the overlap.
func TestStatusDuringShutdown(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		owners := c.Nodes[0].Owners()
		var stopped atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			for ; !stopped.Load(); time.Sleep(10 * time.Millisecond) {
				for range 1000 { // virtual time does not advance here, so these calls overlap the steps of the shutdown
					owners.Status()
					runtime.Gosched()
				}
			}
		})
		c.Stop(0)
		stopped.Store(true)
		wg.Wait()
		if left := owners.Status(); len(left) != 0 {
			t.Errorf("a stopped node reports replicas: %+v", left)
		}
	})
}
