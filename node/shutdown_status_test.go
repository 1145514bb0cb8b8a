package node_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"dmalloc/internal/testing/testcluster"
)

// Peers can ask for the status until the transport closes, which is after the replicas do. The race detector checks the overlap.
func TestStatusDuringShutdown(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t, 1, testcluster.Latest)
	owners := c.Nodes[0].Owners()
	var stopped atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !stopped.Load() {
			owners.Status()
		}
	})
	c.Stop(0)
	stopped.Store(true)
	wg.Wait()
	if left := owners.Status(); len(left) != 0 {
		t.Errorf("a stopped node reports replicas: %+v", left)
	}
}
