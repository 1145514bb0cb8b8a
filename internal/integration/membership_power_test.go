package integration_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The removal of a replica can be the last entry of an idle company. The other replica must not wait for its vote after a power failure.
func TestRemovalOfAReplicaSurvivesAPowerFailure(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Companies(6))
		c.Join(1)
		c.Announce()
		time.Sleep(5 * time.Second) // the new node gets its replicas
		testcluster.Must[message.Removal](t)(c.Dial(1).Control.RemoveNode(t.Context(), 0, nil))
		c.Stop(0)
		c.PowerOff(rand.New(rand.NewPCG(0, 1)), 1)
		c.Restart(1)
		c.Wait("a healthy cluster", func() bool {
			return testcluster.Must[health.Report](t)(c.Heap().Status(t.Context())).State == health.Healthy
		})
	})
}
