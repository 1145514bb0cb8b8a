package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/client"
	"dmalloc/internal/core/chain"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/store"
	"dmalloc/message"
)

// proven asks for the receipts of all leaves and checks them with the keys that somebody has kept.
func (h *herd) proven(ctx context.Context, keys []byte, all []client.LeafID) {
	h.t.Helper()
	k := must[*chain.Keys](h.t)(chain.ParseKeys(keys))
	for _, l := range all {
		r := must[client.Receipt](h.t)(h.any().heap.Receipt(ctx, l))
		p := must[*chain.Proof](h.t)(chain.ParseProof(r.File))
		if _, err := p.Check(k); err != nil {
			h.t.Errorf("receipt %s: %v\n%s", l, err, r.File)
		}
	}
}

// signed is the newest tree of a company.
func (h *herd) signed(ctx context.Context, keys []byte, id message.CompanyID) *chain.Signed {
	h.t.Helper()
	k := must[*chain.Keys](h.t)(chain.ParseKeys(keys))
	return must[*chain.Signed](h.t)(k.Check(must[[]byte](h.t)(h.any().heap.Checkpoint(ctx, id))))
}

// What was done can be proved: at once, after all nodes have started again, and by an owner that came later.
func TestReceipts(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 4, 1000, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	asked, got := client.WithReceipts(ctx)
	heap := h.any().heap
	for range 4 {
		a := must[message.Allocation](t)(heap.Malloc(asked, 100))
		for i := range 10 {
			must[uint64](t)(heap.WriteAt(asked, []byte{byte(i)}, a.Address))
			must[uint64](t)(heap.WriteAt(ctx, []byte{byte(i)}, a.Address))
		}
		if err := heap.Free(asked, a.Address); err != nil {
			t.Fatal(err)
		}
	}
	all := got.Leaves()
	if len(all) != 4*12 {
		t.Fatalf("%d changes can be proved", len(all))
	}
	h.until("keys of all nodes", func(d *message.Directory) bool {
		return !slices.ContainsFunc(d.Nodes, func(n message.Node) bool { return n.Signs == "" })
	})
	keys := must[[]byte](t)(heap.Keys(ctx))
	h.proven(ctx, keys, all)
	before := h.signed(ctx, keys, all[0].Company)

	for id := range message.NodeID(4) {
		h.stop(id)
	}
	for id := range message.NodeID(4) {
		h.start(id, false)
	}
	h.tell()
	for _, n := range h.nodes {
		h.ready(n)
	}
	h.proven(ctx, keys, all)
	for range 5 { // some of them in that company
		must[message.Allocation](t)(h.any().heap.Malloc(asked, 100))
	}
	after := h.signed(ctx, keys, all[0].Company)
	path := must[tlog.TreeProof](t)(h.any().heap.Continues(ctx, before.Origin.Company, before.Origin.Generation, after.Size, before.Size))
	if err := tlog.CheckTree(path, after.Size, after.Root, before.Size, before.Root); err != nil {
		t.Errorf("%d leaves after %d: %v", after.Size, before.Size, err)
	}

	h.stop(3)
	h.until("owners in place of the dead node", func(d *message.Directory) bool {
		return !slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() || slices.Contains(c.OwnerNodes(), 3) })
	})
	h.await("the leaves of all companies", func() bool {
		for _, n := range h.nodes {
			s := must[*store.Ledger](t)(n.ledger.store())
			if len(must[[]store.Gap](t)(s.Gaps())) > 0 {
				return false
			}
		}
		return true
	})
	for id, n := range h.nodes {
		for _, l := range all {
			if n.host.Replica(l.Company) != nil {
				m := message.New(message.PROVE)
				m.Company, m.Token, m.Size, m.Value = l.Company, l.Generation, l.Number+1, l.Number
				must[*message.Message](t)(h.any().heap.Ask(ctx, id, m))
			}
		}
	}
}
