package integration_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// keepEditing adds entries to a document until stop is called, which returns the texts of the acknowledged ones.
func keepEditing(ctx context.Context, heap *client.Heap, name string) (stop func() []string) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan []string, 1)
	go func() {
		var acknowledged []string
		for i := 0; ctx.Err() == nil; i++ {
			text := fmt.Sprintf("e%04d", i)
			if _, err := heap.EditDocument(ctx, name, fixture.Insertion(text, text), client.AnyVersion); err == nil {
				acknowledged = append(acknowledged, text)
			}
			time.Sleep(20 * time.Millisecond)
		}
		done <- acknowledged
	}()
	return func() []string { cancel(); return <-done }
}

// DOCUMENTS4, DOCUMENTS5
func TestLiveEditsSurviveLeavingOwners(t *testing.T) {
	slow.Thorough(t)
	const name = "cursors/ann"
	for what, c := range map[string]struct {
		replicas           int
		acks               string
		kill, stop, remove []int // owners; 0 is the leader
	}{
		"stop the only owner":       {replicas: 1, stop: []int{0}},
		"stop the leader of two":    {replicas: 2, stop: []int{0}},
		"stop the only follower":    {replicas: 2, stop: []int{1}},
		"stop both followers":       {replicas: 3, stop: []int{1, 2}},
		"stop the last follower":    {replicas: 3, kill: []int{1}, stop: []int{2}},
		"stop one of two, acks all": {replicas: 2, acks: "all", stop: []int{1}},
		"remove the only owner":     {replicas: 1, remove: []int{0}},
		"remove the leader of two":  {replicas: 2, remove: []int{0}},
		"remove the only follower":  {replicas: 2, remove: []int{1}},
	} {
		testcluster.Subtest(t, what, func(t *testing.T) {
			h := testcluster.New(t, 3+len(c.remove), testcluster.Companies(1), func(s *message.Settings) {
				s.Replicas, s.Acks = c.replicas, cmp.Or(c.acks, s.Acks)
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			conn := h.Dial(0)
			testcluster.Must[message.Table](t)(conn.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
			fixture.SetEntry(ctx, t, conn.Heap, name, "first", "first")
			time.Sleep(time.Second) // until every node knows the namespace
			var owners []message.NodeID
			for id, n := range h.Nodes {
				if r := testcluster.Private[*owner.Host](n).Replica(1); r != nil && r.Leads() {
					owners = slices.Insert(owners, 0, id)
				} else if r != nil {
					owners = append(owners, id)
				}
			}
			for _, i := range c.kill {
				h.Kill(owners[i])
				time.Sleep(5 * time.Second) // until the leader has noticed
			}
			stopEditing := keepEditing(ctx, conn.Heap, name)
			time.Sleep(100 * time.Millisecond)
			for _, i := range c.stop {
				if err := h.Nodes[owners[i]].Drain(ctx); err != nil {
					t.Error(err)
				}
				h.Stop(owners[i])
			}
			for _, i := range c.remove {
				if _, err := conn.Control.RemoveNode(ctx, owners[i], nil); err != nil {
					t.Error(err)
				}
				h.Stop(owners[i])
			}
			time.Sleep(2 * time.Second) // a leader without a majority steps down
			acknowledged := stopEditing()
			for _, i := range c.stop {
				h.Restart(owners[i])
			}
			d, _, err := conn.Document(ctx, name)
			if err != nil || len(acknowledged) == 0 {
				t.Fatalf("%d edits were acknowledged; reading them: %v", len(acknowledged), err)
			}
			for _, text := range acknowledged {
				if !strings.Contains(fixture.Texts(d), text) {
					t.Fatalf("edit %s of %d is lost", text, len(acknowledged))
				}
			}
		})
	}
}

// Each client learns of the removal only during its call.
func TestLeasesAfterTheDialedNodeIsRemoved(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4, testcluster.Companies(1), func(s *message.Settings) { s.WriteBack = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		writer, syncer := h.Dial(3), h.Dial(3)
		a := testcluster.Must[message.Allocation](t)(writer.Malloc(ctx, 8)).Address
		if _, err := h.Dial(0).Control.RemoveNode(ctx, 3, nil); err != nil {
			t.Fatal(err)
		}
		h.Stop(3)
		testcluster.Must[message.Lease](t)(writer.Lease(ctx, a, "w", 30*time.Second))
		if _, err := writer.Write(ctx, []byte("buffered"), a); err != nil {
			t.Fatal(err)
		}
		if n, err := syncer.Sync(ctx, 0); n == 0 || err != nil {
			t.Errorf("Sync wrote back %d bytes, error %v; want the buffered write", n, err)
		}
		testcluster.Must[message.Lease](t)(writer.Release(ctx, a))
	})
}
