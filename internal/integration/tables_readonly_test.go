package integration_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// A read-only namespace refuses every change and says what to do, also through nodes with a stale directory. Setting another
// pager makes it writable again, and no document is lost.
func TestReadonlyNamespace(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, b := c.Nodes[0].Heap(), c.Nodes[1].Heap()
		testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "news", message.Pager{}))
		add := func(in string) client.DocumentEdit {
			return client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: fixture.Entry("", in)}}}
		}
		first := add("rain")
		was := testcluster.Must[client.Edited](t)(b.EditDocument(ctx, "news/monday", &first, client.AnyVersion))
		d, _, _ := b.Document(ctx, "news/monday")
		for round := range 2 {
			testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "news", message.Pager{Kind: "readonly"}))
			for what, do := range map[string]func(h *client.Heap) error{
				"edit": func(h *client.Heap) error {
					e := add("sun")
					_, err := h.EditDocument(ctx, "news/monday", &e, client.AnyVersion)
					return err
				},
				"new": func(h *client.Heap) error {
					_, err := h.PutDocument(ctx, "news/tuesday", &client.Document{}, client.AnyVersion)
					return err
				},
				"put": func(h *client.Heap) error {
					_, err := h.PutDocument(ctx, "news/monday", &client.Document{}, client.AnyVersion)
					return err
				},
				"drop": func(h *client.Heap) error { return h.DropDocument(ctx, "news/monday", client.AnyVersion) },
				"rm":   func(h *client.Heap) error { return h.DropNamespace(ctx, "news") },
				"transaction": func(h *client.Heap) error {
					return h.Atomically(ctx, func(tx *client.Tx) error {
						e := add("snow")
						_, err := h.EditDocument(tx, "news/monday", &e, client.AnyVersion)
						return err
					})
				},
			} {
				for i, through := range []*client.Heap{b, a} {
					if err := do(through); message.CodeOf(err) != message.Forbidden || !strings.Contains(err.Error(), "ns add news cluster") {
						t.Errorf("round %d, %s through node %d: %v", round, what, 1-i, err)
					}
				}
			}
			err := b.Atomically(ctx, func(tx *client.Tx) error { // a transaction may still read
				now, _, err := b.Document(tx, "news/monday")
				if err == nil && fixture.Texts(now) != fixture.Texts(d) {
					t.Errorf("%s", fixture.Texts(now))
				}
				return err
			})
			if now, rev, lost := b.Document(ctx, "news/monday"); err != nil || lost != nil || rev != was.Rev || client.DocumentHash(now) != was.Hash {
				t.Errorf("%v, %v at %d, %v", err, now, rev, lost)
			}
			if _, _, err := b.Document(ctx, "news/tuesday"); message.CodeOf(err) != message.Missing {
				t.Error(err)
			}
			testcluster.Must[message.Table](t)(b.MakeNamespace(ctx, "news", message.Pager{}))
			e := add("wind")
			was = testcluster.Must[client.Edited](t)(a.EditDocument(ctx, "news/monday", &e, client.AnyVersion))
			d, _, _ = a.Document(ctx, "news/monday")
		}
		if err := a.DropNamespace(ctx, "news"); err != nil {
			t.Error(err)
		}
	})
}
