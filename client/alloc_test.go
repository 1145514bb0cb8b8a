package client

import (
	"testing"

	"dmalloc/message"
)

// A keyed MALLOC tries the companies in the same order, whatever their capacities. Those change as nodes come and go, and a retry
// in another company would allocate a second time.
func TestKeyedRequestsIgnoreCapacities(t *testing.T) {
	d := threeNodes()
	h := New(Config{Carrier: &scriptedCarrier{}, Directory: d})
	for i := range d.Companies {
		d.Companies[i].Capacity = uint64(i) << 20 // the last has the most free space
	}
	k := h.Idempotent(message.ClientID{1})
	tried := map[message.CompanyID]bool{}
	for want := message.CompanyID(1); int(want) < len(d.Companies); want++ {
		if got, ok := k.Memory.Roomiest(100<<20, tried); !ok || got != want {
			t.Fatalf("company %s comes first, want %s", got, want)
		}
		tried[want] = true
	}
}
