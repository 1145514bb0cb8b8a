package integration_test

import (
	"bytes"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

// damageLiveDocument flips a bit of a text in the leader's cached copy of cursors/ann.
func damageLiveDocument(h *testcluster.Cluster, leader *node.Node, key []byte, text string) {
	h.T.Helper()
	m := message.New(message.GET)
	m.Company = companyOf(h, "cursors/ann")
	m.Data = key

	answer := make(chan *message.Message, 1)
	leader.Handle(m, func(a *message.Message) { answer <- a })
	cached := (<-answer).Data // within a process, the reply shares its data with the cache
	at := bytes.Index(cached, []byte(text))
	if at < 0 {
		h.T.Fatalf("the document is %q", cached)
	}
	h.ExpectDamage(leader.Status().ID)
	bitflip.Live(&cached[at], 1)
}

// DOCUMENTS6: a damaged document that the log has is loaded again, and the leader stays.
func TestDamagedCleanDocumentIsLoadedAgain(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		leader, heap := heldDocument(ctx, t, h)
		damageLiveDocument(h, leader, keyOf(h, "cursors/ann"), "kept")
		if got := fixture.Texts(firstEvent(ctx, t, heap, "cursors/ann").Document); got != "kept" {
			t.Errorf("read %q", got)
		}
		if repairs := leader.Status().Repairs; len(repairs) > 0 {
			t.Errorf("the replica was withdrawn: %+v", repairs)
		}
	})
}

// DOCUMENTS6: a damaged document that the log lacks is lost, whether a read or the write-back meets it first. Watchers are told.
func TestDamagedDirtyDocumentIsLost(t *testing.T) {
	for _, finder := range []string{"read", "write-back"} {
		t.Run(finder, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				const name = "cursors/ann"
				h, ctx := testcluster.NewLive(t)
				leader, heap := heldDocument(ctx, t, h)
				key := keyOf(h, name)
				w := fixture.NewWatcher(ctx, t, heap, name)
				lost := fixture.SetEntry(ctx, t, heap, name, "at", "lost")
				w.Until(ctx, "the edit", func() bool { return w.Revs[name] == lost.Rev })

				damageLiveDocument(h, leader, key, "lost")
				if finder == "write-back" {
					flushLive(h, name)
				}
				if got := fixture.Texts(firstEvent(ctx, t, leader.Heap(), name).Document); got != "kept" {
					t.Fatalf("read %q", got)
				}
				w.Until(ctx, "the logged version", func() bool { return fixture.Texts(w.Docs[name]) == "kept" })
				if w.Events[client.DocumentRolledBack] != 1 {
					t.Errorf("the watcher's events are %v, want one rollback", w.Events)
				}
			})
		})
	}
}

// A leader that has lost a dirty document must not open its cache again while it resigns, or watchers would not learn of the loss.
func TestWithdrawnLeaderRefusesLiveReads(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const name = "cursors/ann"
		h, ctx := testcluster.NewLive(t)
		leader, heap := heldDocument(ctx, t, h)
		m := message.New(message.GET)
		m.Company = companyOf(h, name)
		m.Data = keyOf(h, name)
		fixture.SetEntry(ctx, t, heap, name, "at", "lost")
		damageLiveDocument(h, leader, m.Data, "lost")

		for _, read := range []string{"the read that finds the damage", "the next read"} {
			var refused atomic.Bool
			leader.Handle(new(*m), func(a *message.Message) { refused.Store(a.Status != message.Done) })
			if !refused.Load() {
				t.Errorf("%s was not refused at once", read)
			}
		}
	})
}
