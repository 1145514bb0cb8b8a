package holder

import (
	"testing"

	"dmalloc/message"
)

// A holder drops its leases of a company when it hears of a new generation, and rejects a grant of the old generation
// that arrives later.
func TestNewGenerationDropsLeases(t *testing.T) {
	h := New(nil, Config{Session: 1})
	const c = message.CompanyID(1)
	l := message.Lease{Company: c, Address: c.Base(), Size: message.PageSize, Mode: "w", Token: 7, Session: 1, LengthMS: message.MaxLease}
	now := h.clock.Now()
	if ok, _ := h.cache.Granted(l, now, now); !ok || len(h.cache.Held(now)) != 1 {
		t.Fatal("the lease was not accepted")
	}
	h.DropStale(&message.Directory{Companies: []message.Company{{ID: c, Generation: 1}}})
	if held := h.cache.Held(h.clock.Now()); len(held) != 0 {
		t.Errorf("it still holds %v", held)
	}
	for _, l.Token = range []uint64{7, 8} {
		if ok, _ := h.cache.Granted(l, now, now); ok {
			t.Errorf("token %d of the old generation was accepted", l.Token)
		}
	}
	l.Token += 1 << 40
	if ok, _ := h.cache.Granted(l, now, now); !ok {
		t.Error("a lease of the new generation was rejected")
	}
}
