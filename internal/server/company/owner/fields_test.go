package owner

import (
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/message"
)

// A company's reading methods leave the check of its counters to their caller.
func TestViewChecksTheCounters(t *testing.T) {
	heap := NewHeap(company.Config{ID: 1, Capacity: 1 << 20})
	for region := range bitflip.Regions(heap.Company) {
		if region.Path == ".used" {
			region.Flip(12)
		}
	}

	c := &machine{id: 1, state: heap}
	err := c.view(message.FoundByRead, func(Machine) { t.Errorf("the company shows %d used bytes", heap.Status().Used) })
	if err == nil || !c.withdrawn() {
		t.Errorf("the view returns %v, and the replica is not withdrawn", err)
	}
}
