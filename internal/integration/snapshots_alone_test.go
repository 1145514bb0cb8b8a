package integration_test

import (
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The logs still have the entries that took the snapshot, so the nodes write its cuts again.
func TestSizeOfASnapshotAloneSurvivesARestart(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const size = 256 << 10
		c := &fragile{}
		c.Cluster = testcluster.New(t, 3, testcluster.Companies(1))
		c.block = ok(c.Heap().Malloc(t.Context(), size))(t).Address
		c.overwrite(size)
		c.newSnapshot()

		for _, id := range c.all() {
			c.Kill(id)
		}
		for id := range message.NodeID(3) {
			c.Restart(id)
		}
		c.AwaitStart()
		time.Sleep(5 * time.Second)

		if got := ok(c.Heap().KeptSnapshots(t.Context()))(t)[0].Alone; got < size {
			t.Errorf("the only snapshot has %d bytes alone, want at least %d", got, size)
		}
	})
}
