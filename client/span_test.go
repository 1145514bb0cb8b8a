package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/core/company"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// companies is a Carrier over real companies, without Raft: each request is one log entry. It can simulate the death of the client:
// starting with logged message number dies, nothing is answered.
type companies struct {
	mu    sync.Mutex
	all   map[message.CompanyID]*company.Company
	index uint64
	sent  int
	dies  int  // 0: never
	after bool // the message at which the client dies is still applied

	loses message.Op // its replies are lost until an OUTCOME arrives
	mutes message.Op // its replies are always lost
}

func newCompanies(dies int, after bool) *companies {
	c := &companies{all: map[message.CompanyID]*company.Company{}, dies: dies, after: after}
	for id := message.CompanyID(1); id <= 3; id++ {
		c.all[id] = company.New(company.Config{ID: id, Capacity: 8 * message.PageSize})
	}
	return c
}

func (c *companies) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := *m
	own.Data = bytes.Clone(m.Data)
	if own.Op.Logged() {
		c.sent++
	}
	dead := c.dies > 0 && c.sent >= c.dies
	if dead && !(c.after && c.sent == c.dies && own.Op.Logged()) {
		return 0
	}
	if m.Op == message.TEST { // a request that waits asks whether its company is held
		s.Done(tag, m.Answer(message.Done, ""), nil)
		return 0
	}
	a := c.answer(&own)
	if m.Op == message.OUTCOME {
		c.loses = 0
	}
	if !dead && m.Op != c.loses && m.Op != c.mutes {
		go s.Done(tag, a, nil)
	}
	return 0
}

func (c *companies) Forget(uint64) {}

func (c *companies) answer(m *message.Message) *message.Message {
	switch {
	case m.Op == message.STATUS:
		s := message.NodeStatus{}
		node := message.NodeID(0)
		for id := message.CompanyID(1); id <= 3; id++ {
			st := c.all[id].Status()
			s.Replicas = append(s.Replicas, message.ReplicaStatus{Company: id, Replica: 1, Leader: &node, Term: 1, Room: st.LargestFree, Used: st.Used, Capacity: st.Capacity})
		}
		a := m.Answer(message.Done, "")
		a.Data = message.JSON(s)
		return a
	case m.Op.Logged():
		c.index++
		r := c.all[m.Company].Apply(c.index, &message.Batch{Messages: []*message.Message{m}}).Results[0]
		return r.Answer(m)
	case m.Op == message.DIRECTORY:
		return m.Answer(message.Done, "")
	}
	return c.all[m.Company].Read(m)
}

func (c *companies) Heard(message.NodeID) time.Time  { return time.Now() }
func (c *companies) SetDirectory(*message.Directory) {}

func (c *companies) heap(t *testing.T) *Heap {
	d := &message.Directory{Epoch: 1, Nodes: []message.Node{{ID: 0}}}
	for id := range message.CompanyID(4) {
		d.Companies = append(d.Companies, message.Company{ID: id, Base: id.Base(), Limit: id.Limit(), Capacity: 8 * message.PageSize,
			Owners: []message.Owner{{Node: 0, Replica: 1}}})
	}
	h := New(Config{Carrier: c, Directory: d, Attempt: 5 * time.Millisecond})
	return h
}

// settle resolves unfinished transactions, as the owners would.
func (c *companies) settle(ctx context.Context, t *testing.T, h *Heap) {
	for range 5 {
		for id := message.CompanyID(1); id <= 3; id++ {
			for _, p := range c.all[id].Pending() {
				var err error
				if p.State == message.Reserved {
					err = commit.Settle(ctx, h.RPC, id, p.HomeCompany, p.Txn)
				} else {
					err = h.Memory.ReleaseParts(ctx, id, p.Address, p.Txn, p.Blocks[1:])
				}
				if err != nil {
					t.Fatalf("settle %+v: %v", p, err)
				}
			}
		}
	}
}

const spanSize = 20*message.PageSize + 100 // over three companies of 8 pages

// The client that coordinates a spanning allocation may die at any message, before or after it is applied. The owners then resolve
// the transaction, and either the whole allocation exists or none of it.
func TestCoordinatorDies(t *testing.T) {
	for dies := 1; dies <= 9; dies++ {
		for _, after := range []bool{false, true} {
			t.Run(fmt.Sprintf("at %d after=%v", dies, after), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCompanies(dies, after)
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					h := c.heap(t)
					if a, err := h.Malloc(ctx, spanSize); err == nil {
						_ = h.Free(ctx, a.Address) // it dies here instead
					}
					cancel()
					c.mu.Lock()
					c.dies = 0
					c.mu.Unlock()
					other := c.heap(t)
					c.settle(t.Context(), t, other)
					var live []message.Allocation
					for _, x := range c.all {
						if err := x.Verify(); err != nil {
							t.Fatal(err)
						}
						if len(x.Pending()) != 0 {
							t.Fatalf("%+v is left", x.Pending())
						}
					}
					live, err := other.Table(t.Context(), 0, 10)
					if err != nil || len(live) > 1 {
						t.Fatalf("%v %+v", err, live)
					}
					for _, a := range live {
						want := bytes.Repeat([]byte{7}, spanSize)
						if _, err := other.WriteAt(t.Context(), want, a.Address); err != nil {
							t.Fatal(err)
						}
						got := make([]byte, spanSize)
						if err := other.ReadAt(t.Context(), got, a.Address); err != nil || !bytes.Equal(got, want) {
							t.Fatalf("what was written to all of it is not what is read: %v", err)
						}
						if err := other.Free(t.Context(), a.Address); err != nil {
							t.Fatal(err)
						}
					}
					for id, x := range c.all {
						if s := x.Status(); s.Used != 0 || s.LargestFree != 8*message.PageSize {
							t.Errorf("company %s leaks: %+v", id, s)
						}
					}
				})
			})
		}
	}
}

// A transfer past the end of a spanning allocation is refused as a whole, even if its block list is cached.
func TestSpanningAllocationBounds(t *testing.T) {
	c := newCompanies(0, false)
	h := c.heap(t)
	a, err := h.Malloc(t.Context(), spanSize)
	if err != nil || len(a.Blocks) != 3 {
		t.Fatalf("%+v %v", a, err)
	}
	end := a.Address + message.Addr(spanSize)
	for range 2 {
		if _, err := h.WriteAt(t.Context(), make([]byte, 200), end-100); message.CodeOf(err) != message.OutOfBounds {
			t.Errorf("a write over the end: %v", err)
		}
		if err := h.ReadAt(t.Context(), make([]byte, spanSize+1), a.Address); message.CodeOf(err) != message.OutOfBounds {
			t.Errorf("a read over the end: %v", err)
		}
	}
	data := bytes.Repeat([]byte("dmalloc "), 100)
	for _, b := range a.Blocks { // across each block boundary
		at := b.Address + message.Addr(b.Size) - 400
		if b.Address+message.Addr(b.Size) == end {
			at = end - 800
		}
		if _, err := h.WriteAt(t.Context(), data, at); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len(data))
		if err := h.ReadAt(t.Context(), got, at); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("across the block boundary at %s: %v", at, err)
		}
	}
	if x, err := h.Lookup(t.Context(), end-1); err != nil || x.Address != a.Address || x.Size != spanSize {
		t.Errorf("%+v %v", x, err)
	}
	// Another client frees it, which makes this client's block list stale.
	if err := c.heap(t).Free(t.Context(), a.Address); err != nil {
		t.Fatal(err)
	}
	if err := h.ReadAt(t.Context(), make([]byte, 8), end-8); message.CodeOf(err) != message.NotAllocated {
		t.Errorf("a read of what was freed: %v", err)
	}
}

// RECEIPT1: a client that learns of its commit from OUTCOME still gets the receipt, and no second leaf is made.
func TestReceiptAfterLostCommitReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompanies(0, false)
		h := c.heap(t)
		asked, got := WithReceipts(t.Context())
		losing := func(op message.Op) context.Context {
			c.loses = op
			ctx, cancel := context.WithTimeout(asked, time.Second)
			t.Cleanup(cancel)
			return ctx
		}
		a, err := h.Malloc(losing(message.COMMIT), spanSize)
		if l := got.Leaves(); err != nil || len(l) != 1 || l[0].Number != 0 {
			t.Fatalf("allocation: %v, %v", l, err)
		}
		c.settle(t.Context(), t, h)
		parts := map[message.CompanyID][]byte{}
		for _, at := range []message.Addr{a.Address, a.Address + spanSize - 1} {
			p, _ := h.Memory.Locate(at)
			parts[p.Company] = message.AppendItem(nil, &message.Item{Kind: message.SetBytes, Address: p.Backing, Of: p.Txn, Data: []byte{1}})
		}
		err = commit.Transaction{Client: h.RPC, Parts: parts, Logged: true}.Commit(losing(message.CHANGE))
		synctest.Wait()
		var leaves int64
		for _, x := range c.all {
			_, edge := x.ReceiptCheckpoint()
			leaves += edge.Size()
		}
		if err != nil || len(got.Leaves()) != 2 || leaves != 2 {
			t.Errorf("transaction: %v of %d leaves, %v", got.Leaves(), leaves, err)
		}
	})
}

func TestCommitFinishesWithoutItsReceipt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompanies(0, false)
		h := c.heap(t)
		asked, _ := WithReceipts(t.Context())
		ctx, cancel := context.WithTimeout(asked, time.Second)
		defer cancel()
		c.mutes = message.COMMIT
		a, err := h.Malloc(ctx, spanSize)
		if message.CodeOf(err) != message.Timeout || a.Size != spanSize {
			t.Fatalf("allocation: %+v, %v", a, err)
		}
		c.settle(t.Context(), t, h)
		ctx, cancel = context.WithTimeout(asked, time.Second)
		defer cancel()
		c.mutes = message.CHANGE
		err = h.Atomically(ctx, func(tx *Tx) error { return tx.WriteAt(make([]byte, spanSize), a.Address) })
		time.Sleep(time.Second)
		synctest.Wait()
		for id, x := range c.all {
			if message.CodeOf(err) != message.Timeout || len(x.Pending()) > 0 {
				t.Errorf("transaction: %v; pending in company %s: %v", err, id, x.Pending())
			}
		}
	})
}

func TestUnvalidatedErrorIsNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := errors.New("insufficient funds")
		err := newCompanies(0, false).heap(t).Atomically(t.Context(), func(tx *Tx) error {
			tx.add(message.Item{Kind: message.CheckBytes, Size: 1, Data: []byte{0}}, 0) // no company can validate this address
			return own
		})
		if err == nil || errors.Is(err, own) {
			t.Errorf("got %v, want the error of the validation", err)
		}
	})
}

// A commit that first has to learn an allocation's blocks must not read what the transaction has only reserved.
func TestTxAllocatesAndWritesUnknownSpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompanies(0, false)
		span, err := c.heap(t).Malloc(t.Context(), spanSize)
		if err != nil {
			t.Fatal(err)
		}
		far := span.Address + spanSize - 8 // not in the home company

		h := c.heap(t) // does not know the blocks
		var fresh message.Addr
		err = h.Atomically(t.Context(), func(tx *Tx) (err error) {
			fresh, err = tx.Malloc(16)
			if err != nil {
				return err
			}
			return errors.Join(tx.Store(fresh, 1), tx.Store(far, 2))
		})
		if err != nil {
			t.Fatalf("Atomically = %v, want success", err)
		}
		for a, want := range map[message.Addr]byte{fresh: 1, far: 2} {
			var got [1]byte
			if err := h.ReadAt(t.Context(), got[:], a); err != nil || got[0] != want {
				t.Errorf("ReadAt(%s) = %d, %v, want %d", a, got[0], err, want)
			}
		}
	})
}
