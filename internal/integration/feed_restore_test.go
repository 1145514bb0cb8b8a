package documents_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// A FEED request can look up a replica just before a restore replaces it, and open its feed just after. That feed must not be
// continued with the changes of the new replica, or watchers never learn what the restore has changed.
func TestFeedOfAReplacedReplica(t *testing.T) {
	t.Parallel()
	h := testcluster.Smoke(t, 1, func(s *message.Settings) { s.Version, s.Companies = directory.Latest, 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n := h.Nodes[0]
	testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "todo", message.Pager{}))
	snapshot, err := n.Heap().Snap(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	fixture.SetEntry(ctx, t, n.Heap(), "todo/removed", "a", "text")
	old := serviceOf(n).Host().Replica(1)
	testcluster.Must[client.Restored](t)(n.Heap().Restore(ctx, snapshot.ID))

	var cursor uint64 // of a watcher that has heard everything up to the restore
	old.View(func(m owner.Machine) { cursor = m.Index() })
	pollLate := serviceOf(n).OpenFeed(old, cursor)
	fixture.SetEntry(ctx, t, n.Heap(), "todo/other", "a", "text")
	if a := pollLate(); a != nil && a.Status == message.Done && a.Length != 1 {
		t.Error("the late request continues across the restore")
	}
	if a := <-pollFeed(n, cursor, 0, ""); a.Status != message.Done || a.Length != 1 {
		t.Errorf("a cursor from before the restore is not reported as lost: %v", a)
	}
}
