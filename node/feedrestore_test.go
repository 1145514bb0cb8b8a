package node

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// A FEED request can look up a replica just before a restore replaces it, and open its feed just after. That feed must not be
// continued with the changes of the new replica, or watchers never learn what the restore has changed.
func TestFeedOfAReplacedReplica(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, -1, func(s *message.Settings) { s.Version, s.Companies = directory.Latest, 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n := h.nodes[0]
	must[message.Table](t)(n.heap.MakeNamespace(ctx, "todo", message.Pager{}))
	snapshot, err := n.heap.Snap(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	setEntry(ctx, t, n.heap, "todo/removed", "a", "text")
	old := n.host.Replica(1)
	must[client.Restored](t)(n.heap.Restore(ctx, snapshot.ID))

	var cursor uint64 // of a watcher that has heard everything up to the restore
	old.View(func(m owner.Machine) { cursor = m.Index() })
	late := &feedQuestion{n: n, m: message.New(message.FEED), r: old, f: n.feeds.ask(old), cursor: cursor}
	setEntry(ctx, t, n.heap, "todo/other", "a", "text")
	if a, _ := late.look(); a != nil && a.Status == message.Done && a.Length != 1 {
		t.Error("the late request continues across the restore")
	}
	if a := <-feedOf(n, cursor, 0, ""); a.Status != message.Done || a.Length != 1 {
		t.Errorf("a cursor from before the restore is not reported as lost: %v", a)
	}
}
