package launcher

import (
	"context"
	"path/filepath"
	"testing"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// lackingWitness observes a cluster in which the next reports say that some nodes lack a snapshot.
type lackingWitness struct {
	failingWitness
	l    *Launcher
	next [][]message.NodeID

	verified bool // until then, the nodes do not know that their copies are damaged
}

func (w *lackingWitness) VerifySnapshots(context.Context, string) error {
	w.verified = true
	return nil
}

func (w *lackingWitness) Status(context.Context) (health.Report, error) {
	v := health.View{Directory: w.l.Directory(), Statuses: map[message.NodeID]message.NodeStatus{0: {}, 1: {}}}
	if !w.verified {
		return health.Evaluate(v), nil
	}
	for _, id := range w.next[0] {
		v.Statuses[id] = message.NodeStatus{Missing: []message.MissingCopies{{Items: []string{"snapshot a"}, Companies: []message.CompanyID{1}, Discard: "snap rm ID"}}}
	}
	w.next = w.next[1:]
	return health.Evaluate(v), nil
}

func TestWipeKeepsTheOnlyCopyAndWaitsForItsOwn(t *testing.T) {
	setUpProcesses(t)
	w := &lackingWitness{next: [][]message.NodeID{{0, 1}, {0}, {2}, {}}}
	w.l = start(t, Config{Nodes: 3, Data: filepath.Join(t.TempDir(), "data"), Witness: func() Observer { return w },
		LeaderlessOwners: func(context.Context) []message.NodeID { return nil }})
	ctx := testContext(t)
	if err := w.l.Kill(ctx, 2); err != nil {
		t.Fatal(err)
	}
	wantError(t, w.l.Revive(ctx, 2, true, nil), message.Unavailable, "was not wiped", "only copy of snapshot a")
	if err := w.l.Revive(ctx, 2, true, nil); err != nil || len(w.next) > 0 {
		t.Errorf("the wipe ended %d reports early: %v", len(w.next), err)
	}
}
