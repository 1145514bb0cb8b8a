package owner

import (
	"testing"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// A deposed leader forwards no entries to its successor, except for membership changes (OWNER16).
func TestEntriesAreNotForwarded(t *testing.T) {
	now := time.Duration(0)
	b, _ := newTestGuard(&now)
	for kind, want := range map[pb.EntryType]bool{pb.ApplicationEntry: false, pb.EncodedEntry: false, pb.ConfigChangeEntry: true} {
		if got := b.allow(&pb.Message{Type: pb.Propose, Entries: []pb.Entry{{Type: kind}}}); got != want {
			t.Errorf("%v may leave: %v", kind, got)
		}
	}
}

// A batch with a request that was queued during a stall is refused as a whole (OWNER17).
func TestBatchIsRefusedAfterStall(t *testing.T) {
	now := time.Duration(0)
	h := emptyHost(Config{Stalls: stall.New(func() time.Duration { return now })})
	r := newReplica(h, Assignment{Company: 1}, &machine{})
	var answers []message.Code
	ask := func() request {
		return request{m: message.New(message.WRITE), reply: func(a *message.Message) { answers = append(answers, a.Status) }, stallMark: h.cfg.Stalls.Now()}
	}
	old := ask()
	now += stall.Threshold
	if r.refuseIfStalled([]request{old}) || len(answers) > 0 {
		t.Error("a slow process refuses what waits")
	}
	now += time.Second
	fresh := ask()
	if !r.refuseIfStalled([]request{fresh, old}) || len(answers) != 2 || answers[0] != message.Unavailable {
		t.Errorf("answers %v", answers)
	}
	if r.refuseIfStalled([]request{fresh}) {
		t.Error("what came after the gap is late")
	}
}
