package coherence

import (
	"fmt"
	"maps"
	"testing"

	"dmalloc/message"
)

func newSparse(span uint64) *message.Mapping {
	return Create(message.HeapBase, 1, 0, message.FileChange{Reserve: message.PageSize, Span: span, Job: 1})
}

// pendingDiscard is the request of a program in the model to discard pages. The zero value is none.
type pendingDiscard struct {
	pageRun
	node message.NodeID
	id   uint64
}

func (d pendingDiscard) covers(page int) bool { return d.first <= page && page < d.first+d.n }

// discard starts to discard some pages from first on, unless a request is pending.
func (n *machine) discard(first int) {
	if n.discarding.n > 0 {
		return
	}
	pages := pageRun{first, 1 + n.rng.IntN(modelPages-first)}
	n.discarding = pendingDiscard{pageRun: pages, node: n.id, id: n.discarding.id + 1}
	if n.holder.Begun() {
		n.sendDiscard()
	}
}

func (n *machine) sendDiscard() {
	if d := n.discarding; d.n > 0 && d.node == n.id {
		n.holder.SendToHome(Message{Kind: Discard, First: d.first, Pages: d.n, Stamp: d.id})
	}
}

// discarded handles the home's reply. From now on, the pages must read as zeros.
func (n *machine) discarded(id uint64) {
	if d := n.discarding; d.n > 0 && d.id == id {
		clear(n.newest[d.first:][:d.n])
		n.discarding.n = 0
	}
}

// changeQuota checks the home's count of touched pages, and gives it a quota that is often too low.
func (n *machine) changeQuota() {
	if !n.m.Sparse() {
		return
	}
	touched, _ := n.home.Touched()
	held := n.home.pages.countIf(0, modelPages, func(p pageInfo) bool { return p.holders != 0 })
	if touched != held {
		panic(violation(fmt.Sprintf("the home counts %d touched pages, but the members have %d", touched, held)))
	}

	quota := 1 + n.rng.IntN(modelPages+1)
	n.home.SetQuota(quota)
	if after, _ := n.home.Touched(); after > max(quota, touched) {
		panic(violation(fmt.Sprintf("the home has granted %d pages with a quota of %d", after, quota)))
	}
}

// outbox records the messages of a home.
type outbox []Message

func (o *outbox) Send(_ message.NodeID, m Message) { *o = append(*o, m) }

// COHERENCE10. A home that kept a record of every page would need 16 GiB here.
func TestSparseHomeKnowsOnlyTouchedPages(t *testing.T) {
	const last = message.SparseSize/message.PageSize - 1
	m, _ := Step(newSparse(message.SparseSize), message.MapJoin, 0, message.MapStep{Scratch: true, Sparse: true})
	var out outbox
	h := NewHome(*m, nil, &out, nil)
	exchange := func(q Message, want Kind, wantTouched int) {
		t.Helper()
		q.Epoch = m.Epoch
		h.Handle(0, q)
		if touched, _ := h.Touched(); out[len(out)-1].Kind != want || touched != wantTouched {
			t.Fatalf("after %+v, the home has sent %+v and counts %d pages; want kind %d and %d pages",
				q, out, touched, want, wantTouched)
		}
	}

	table := make([]Entry, 8)
	table[5] = entry(Exclusive, 1)
	exchange(Message{Kind: Have, Data: reportOf(table, maps.All(map[int]int{4: 8}))}, Begin, 1)
	h.SetQuota(4)
	exchange(Message{Kind: Want, First: last, Pages: 1}, Zeros, 2)
	exchange(Message{Kind: Done, First: last}, Zeros, 2)
	exchange(Message{Kind: Want, First: 6, Pages: 1}, Zeros, 4) // it follows a touched page, so it gets the rest of the quota
	exchange(Message{Kind: Done, First: 6}, Zeros, 4)
	exchange(Message{Kind: Want, First: 100, Pages: 1}, Zeros, 4)
	if _, starved := h.Touched(); !starved {
		t.Error("the home is not starved, want it to be: a request waits for the quota")
	}

	exchange(Message{Kind: Discard, First: 101, Pages: last - 101}, Flushed, 4) // none of these was touched
	exchange(Message{Kind: Discard, First: 101, Pages: last - 100}, Erase, 4)
	exchange(Message{Kind: Done, First: 101}, Zeros, 4) // the waiting request gets the freed page's share of the quota
	if len(h.pages.chunks) != 2 {
		t.Errorf("the home has %d chunks of records, want 2", len(h.pages.chunks))
	}

	// A discard stops after a limited number of chunks.
	const limit = maxDiscardChunks * chunkPages
	h.pages.create(limit, 3*limit)
	exchange(Message{Kind: Discard, First: chunkPages, Pages: last - chunkPages}, Flushed, 4)
	if end := out[len(out)-1].First; end != 2*limit {
		t.Errorf("the discard ends at page %d, want %d", end, 2*limit)
	}
}
