package owner

import (
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// A request times out by the tick scheduler's ticks, neither at once nor after days of Dragonboat's own ticker.
func TestDragonboatCountsTimeoutsInTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newTestNetwork(t)
		var owners []testOwner
		for id := range message.NodeID(3) {
			owners = append(owners, startOwner(t, net.config(id, t.TempDir()), founderAssignment(3)))
		}
		leader := commitAtLeader(t, owners, 1, 0)
		net.isolated[leader.host.cfg.Node].Store(true)
		leader.beginRequest()
		defer leader.endRequest(false)

		const timeout = 2 * time.Second
		began := time.Now()
		request, err := leader.host.nh.Propose(leader.session, []byte("never committed"), leader.host.scheduler.timeout(timeout))
		if err != nil {
			t.Fatal(err)
		}
		select {
		case result := <-request.ResultC():
			if took := time.Since(began); !result.Timeout() || took < timeout/2 {
				t.Errorf("the request ended after %v with %+v, want a timeout after %v", took, result, timeout)
			}
		case <-time.After(2 * timeout):
			t.Error("the request did not time out")
		}
	})
}
