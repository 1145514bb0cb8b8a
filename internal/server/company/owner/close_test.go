package owner

import (
	"context"
	"runtime"
	"testing"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// finishes fails the test if f hangs.
func finishes(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		t.Fatalf("%s does not return", what)
	}
}

// A message that wakes an idle replica makes the tick scheduler deliver ticks while that message is still being delivered.
func TestCloseDuringNestedDelivery(t *testing.T) {
	var in Inbox
	tr := &raftTransport{scheduler: emptyHost(Config{}).scheduler, owner: Config{Inbox: &in},
		messages: func(pb.MessageBatch) { t.Error("a tick was delivered after Close had begun") }}
	if err := tr.Start(); err != nil {
		t.Fatal(err)
	}
	outer := in.acquire()
	closed := make(chan error, 1)
	go func() { closed <- tr.Close() }()
	for ; tr.gate.TryRLock(); runtime.Gosched() { // until Close waits for the outer delivery
		tr.gate.RUnlock()
	}
	finishes(t, "the inner delivery", func() { tr.scheduler.deliverLocal([]pb.Message{{Type: pb.LocalTick}}) })
	outer.gate.RUnlock()
	finishes(t, "Close", func() { <-closed })
}

// Dragonboat may report an election while the replica stops.
func TestStoppedReplicaDoesNotLead(t *testing.T) {
	h, r, _, err := openSingleNode(singleNodeConfig(memdir.New(t)))
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	_, term, _ := r.Leader()
	h.Close()
	r.setLeader(0, term+1, true)
	if _, _, known := r.Leader(); known || r.Leads() {
		t.Error("a stopped replica has a leader")
	}
	finishes(t, "CatchUp", func() {
		if err := r.CatchUp(context.Background()); message.CodeOf(err) != message.Unavailable {
			t.Errorf("CatchUp: %v", err)
		}
	})
}
