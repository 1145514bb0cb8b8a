package integration_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// lateWait is the timeout, in milliseconds, that marks a request for lateHost.
const lateWait = 4321

// lateHost routes one request to a replica that has been replaced.
type lateHost struct {
	service.Host
	old *owner.Replica
}

func (h lateHost) Route(m *message.Message, reply service.Reply) *owner.Replica {
	if m.Op == message.FEED && m.Size == lateWait {
		return h.old
	}
	return h.Host.Route(m, reply)
}

// A FEED request can look up a replica just before a restore replaces it, and open its feed just after. That feed must not be
// continued with the changes of the new replica, or watchers never learn what the restore has changed.
func TestFeedOfAReplacedReplica(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.Smoke(t, 1, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n := h.Nodes[0]
		testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "todo", message.Pager{}))
		snapshot, err := n.Heap().Snap(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		fixture.SetEntry(ctx, t, n.Heap(), "todo/removed", "a", "text")
		old := testcluster.Private[*owner.Host](n).Replica(1)
		testcluster.Must[client.Restored](t)(n.Heap().Restore(ctx, snapshot.ID))

		var cursor uint64 // of a watcher that has heard everything up to the restore
		old.View(func(m owner.Machine) { cursor = m.Index() })
		synctest.Wait()
		host := testcluster.Field[service.Host](documentsOf(n), "host")
		*host = lateHost{*host, old}
		late := pollFeed(n, cursor, lateWait, "")
		fixture.SetEntry(ctx, t, n.Heap(), "todo/other", "a", "text")
		if synctest.Wait(); len(late) > 0 {
			if a := <-late; a.Status == message.Done && a.Length != 1 {
				t.Error("the late request continues across the restore")
			}
		}
		if a := <-pollFeed(n, cursor, 0, ""); a.Status != message.Done || a.Length != 1 {
			t.Errorf("a cursor from before the restore is not reported as lost: %v", a)
		}
	})
}
