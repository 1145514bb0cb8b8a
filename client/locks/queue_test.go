package locks

import (
	"fmt"
	"testing"

	"dmalloc/message"
)

func TestWaitersAreBounded(t *testing.T) {
	s := New(Config{}).shared
	var leave []func()
	for i := range MaxWaiters {
		a := &acquisition{shared: s, name: fmt.Sprint(i % 7)}
		q, w, err := a.join(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leave = append(leave, func() {
			if !isClosed(w.first) {
				t.Fatalf("waiter %d is not first after those before it have left", i)
			}
			a.leave(t.Context(), q, w)
		})
	}
	if _, _, err := (&acquisition{shared: s, name: "other"}).join(t.Context()); message.CodeOf(err) != message.Busy {
		t.Errorf("one waiter too many: %v", err)
	}
	for _, f := range leave {
		f()
	}
	if s.waiters != 0 || len(s.queues) != 0 {
		t.Errorf("%d waiters and %d queues are left", s.waiters, len(s.queues))
	}
}
