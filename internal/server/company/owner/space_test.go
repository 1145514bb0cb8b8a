package owner

import (
	"testing"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Space returns the cached result until the next scan is allowed, and a new one after that.
func TestSpaceIsCached(t *testing.T) {
	h, err := Open(singleNodeConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	r, err := h.Start(singleAssignment(h), NewHeap(company.Config{ID: 1, Capacity: 1 << 20}))
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	used := func() string {
		s, err := r.Space()
		if err != nil {
			t.Fatal(err)
		}
		return s.Used
	}
	empty := used()
	m := message.New(message.MALLOC)
	m.Company, m.Size = 1, 100_000
	done := make(chan message.Code, 1)
	r.Do(m, func(a *message.Message) { done <- a.Status })
	if code := <-done; code != message.Done {
		t.Fatal(code)
	}
	r.machine.space.next = time.Now().Add(time.Hour)
	if got := used(); got != empty {
		t.Errorf("it was looked at too soon: %s", got)
	}
	r.machine.space.next = time.Time{}
	if used() == empty {
		t.Error("an allocation of 100 kB is not seen")
	}
}
