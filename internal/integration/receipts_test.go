package integration_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/client"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// proven asks for the receipts of all leaves and checks them with the keys that somebody has kept.
func proven(ctx context.Context, h *testcluster.Cluster, keys []byte, all []client.LeafID) {
	h.T.Helper()
	k := testcluster.Must[*translog.Keys](h.T)(translog.ParseKeys(keys))
	for _, l := range all {
		r := testcluster.Must[client.Receipt](h.T)(h.Heap().Receipt(ctx, l))
		p := testcluster.Must[*translog.Proof](h.T)(translog.ParseProof(r.File))
		if _, err := p.Check(k); err != nil {
			h.T.Errorf("receipt %s: %v\n%s", l, err, r.File)
		}
	}
}

// signedTree is the newest tree of a company.
func signedTree(ctx context.Context, h *testcluster.Cluster, keys []byte, id message.CompanyID) *translog.Signed {
	h.T.Helper()
	k := testcluster.Must[*translog.Keys](h.T)(translog.ParseKeys(keys))
	return testcluster.Must[*translog.Signed](h.T)(k.Check(testcluster.Must[[]byte](h.T)(h.Heap().Checkpoint(ctx, id))))
}

// What was done can be proved: at once, after all nodes have started again, and by an owner that came later.
func TestReceipts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4, testcluster.ReplaceAfter(time.Second))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		asked, got := client.WithReceipts(ctx)
		heap := h.Heap()
		for range 4 {
			a := testcluster.Must[message.Allocation](t)(heap.Malloc(asked, 100))
			for i := range 10 {
				testcluster.Must[uint64](t)(heap.WriteAt(asked, []byte{byte(i)}, a.Address))
				testcluster.Must[uint64](t)(heap.WriteAt(ctx, []byte{byte(i)}, a.Address))
			}
			if err := heap.Free(asked, a.Address); err != nil {
				t.Fatal(err)
			}
		}
		all := got.Leaves()
		if len(all) != 4*12 {
			t.Fatalf("%d changes can be proved", len(all))
		}
		h.WaitDirectory("keys of all nodes", func(d *message.Directory) bool {
			return !slices.ContainsFunc(d.Nodes, func(n message.Node) bool { return n.Signs == "" })
		})
		keys := testcluster.Must[[]byte](t)(heap.Keys(ctx))
		proven(ctx, h, keys, all)
		before := signedTree(ctx, h, keys, all[0].Company)

		for id := range message.NodeID(4) {
			h.Stop(id)
		}
		for id := range message.NodeID(4) {
			h.StartOn(id, h.Listen())
		}
		h.Announce()
		for _, n := range h.Nodes {
			h.Ready(n)
		}
		proven(ctx, h, keys, all)
		for range 5 { // some of them in that company
			testcluster.Must[message.Allocation](t)(h.Heap().Malloc(asked, 100))
		}
		after := signedTree(ctx, h, keys, all[0].Company)
		path := testcluster.Must[tlog.TreeProof](t)(h.Heap().Continues(ctx, before.Origin.Company, before.Origin.Generation, after.Size, before.Size))
		if err := tlog.CheckTree(path, after.Size, after.Root, before.Size, before.Root); err != nil {
			t.Errorf("%d leaves after %d: %v", after.Size, before.Size, err)
		}

		h.Stop(3)
		d := h.WaitDirectory("owners in place of the dead node", func(d *message.Directory) bool {
			return !slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() || slices.Contains(c.OwnerNodes(), 3) })
		})
		all = got.Leaves()
		for id, n := range h.Nodes {
			for _, l := range all {
				if slices.Contains(d.Company(l.Company).OwnerNodes(), id) {
					h.Wait(fmt.Sprintf("node %s to prove %s", id, l), func() bool {
						m := message.New(message.PROVE)
						m.Company, m.Token, m.Size, m.Value = l.Company, l.Generation, l.Number+1, l.Number
						_, err := n.Heap().Ask(ctx, id, m)
						return err == nil
					})
				}
			}
		}
	})
}

func TestUnknownReceiptIsMissingBeforeTheDeadline(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		c.WaitDirectory("keys of all nodes", func(d *message.Directory) bool {
			return !slices.ContainsFunc(d.Nodes, func(n message.Node) bool { return n.Signs == "" })
		})
		heap := c.Heap()
		expectMissing := func(id client.LeafID) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if _, err := heap.Receipt(ctx, id); message.CodeOf(err) != message.Missing || ctx.Err() != nil {
				t.Errorf("Receipt(%s) = %v (context: %v), want Missing before the deadline", id, err, ctx.Err())
			}
		}
		expectMissing(client.LeafID{Company: 1}) // the company has no receipts at all

		asked, got := client.WithReceipts(t.Context())
		ok(heap.Malloc(asked, 100))(t)
		last := got.Leaves()[0]
		ok(heap.Receipt(t.Context(), last))(t)
		expectMissing(client.LeafID{Company: last.Company, Number: last.Number + 1})
		expectMissing(client.LeafID{Company: last.Company, Generation: 1})
	})
}
