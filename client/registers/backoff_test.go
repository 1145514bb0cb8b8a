package registers

import (
	"testing"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// Requests beyond maxInFlight are abandoned, but a backoff timer never is: without it the replica would not be asked again.
func TestBackoffIsNotAbandoned(t *testing.T) {
	r := offlineClient(3).newCoordinator(message.RegisterID{Address: 7})
	q := registers.Request{Kind: registers.Put, To: message.Member{Node: 1}}
	r.backOff(q)
	retry := r.requests[0]
	defer retry.backoff.Stop()
	for range 2 * maxInFlight {
		r.allocRequest(q)
	}
	abandoned := 0
	for _, k := range r.requests {
		if k.abandoned {
			abandoned++
		}
	}
	if retry.abandoned || abandoned != maxInFlight {
		t.Errorf("%d of %d requests are given up; the pause is: %v", abandoned, 2*maxInFlight, retry.abandoned)
	}
}
