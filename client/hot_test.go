package client

import (
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/allocs"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// instantCarrier is a Carrier whose nodes reply immediately, so that only the client is measured.
type instantCarrier struct{ index atomic.Uint64 }

func (c *instantCarrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	a := m.Answer(message.Done, "")
	a.Size, a.Address, a.Index, a.Term = m.Size, m.Address, c.index.Add(1), 1
	if m.Op == message.MALLOC {
		a.Address = message.HeapBase + message.PageSize
	}
	if m.Op == message.FREE {
		a.Size = 16
	}
	if m.Op == message.READ {
		a.Data = make([]byte, m.Size)
	}
	s.Done(tag, a, nil)
	return 0
}

func (c *instantCarrier) Forget(uint64) {}

func (c *instantCarrier) Heard(message.NodeID) time.Time  { return time.Now() }
func (c *instantCarrier) SetDirectory(*message.Directory) {}

// hot returns the operations that programs call most often. Each message allocates its reply, and a read also its bytes. Everything
// else is recycled.
func hot(tb testing.TB) []allocs.Operation {
	h := New(Config{Carrier: &instantCarrier{}, Directory: threeNodes()})
	p := make([]byte, 16)
	const at = message.HeapBase + message.PageSize
	do := func(f func() error) func() {
		return func() {
			if err := f(); err != nil {
				tb.Fatal(err)
			}
		}
	}
	return []allocs.Operation{
		{Name: "read", MaxAllocs: 2, Do: do(func() error { return h.ReadAt(tb.Context(), p, at) })},
		{Name: "write", MaxAllocs: 1, Do: do(func() error { _, err := h.WriteAt(tb.Context(), p, at); return err })},
		{Name: "a keyed write", MaxAllocs: 7, Do: do(func() error { _, err := h.Idempotent(message.ClientID{1}).WriteAt(tb.Context(), p, at); return err })},
		{Name: "add", MaxAllocs: 1, Do: do(func() error { _, err := h.FetchAdd(tb.Context(), at, 1); return err })},
		{Name: "malloc and free", MaxAllocs: 4, Do: do(func() error {
			a, err := h.Malloc(tb.Context(), 16)
			if err != nil {
				return err
			}
			return h.Free(tb.Context(), a.Address)
		})},
	}
}

// Every user pays for a call's allocations twice: when they are made and when they are collected.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
