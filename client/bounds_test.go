package client

import (
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// oneAllocation is a Carrier to a heap with a single allocation. It counts the lookups.
type oneAllocation struct {
	mu      sync.Mutex
	x       message.Allocation
	lookups int
}

func (c *oneAllocation) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := m.Answer(message.Done, "")
	a.Term = 1
	if m.Op == message.DUMP {
		c.lookups++
		a.Address, a.Size = c.x.Address, c.x.Size
	} else if err := c.x.Fits("write", m.Address, m.Size); err != nil {
		a.Status = message.CodeOf(err)
	}
	s.Done(tag, a, nil)
	return 0
}

func (c *oneAllocation) Forget(uint64)                   {}
func (c *oneAllocation) Heard(message.NodeID) time.Time  { return time.Now() }
func (c *oneAllocation) SetDirectory(*message.Directory) {}

// A transfer in many calls looks its allocation up once, and again when the allocation has changed.
func TestTransferLooksUpAllocationOnce(t *testing.T) {
	const part = message.MaxAtomic + message.MaxData
	c := &oneAllocation{x: message.Allocation{Address: message.HeapBase + message.PageSize, Size: 10 * part}}
	h := New(Config{Carrier: c, Directory: threeNodes()})
	p := make([]byte, part)
	write := func(i int, want message.Code, lookups int) {
		t.Helper()
		c.lookups = 0
		if _, err := h.WriteAt(t.Context(), p, c.x.Address+message.Addr(i*part)); message.CodeOf(err) != want || c.lookups != lookups {
			t.Errorf("part %d: %v after %d lookups, want %s after %d", i, err, c.lookups, want, lookups)
		}
	}
	write(0, message.Done, 1)
	for i := 1; i < 6; i++ {
		write(i, message.Done, 0)
	}
	write(0, message.Done, 1) // another transfer
	write(1, message.Done, 0)
	write(6, message.Done, 0) // continues the first
	c.x.Size = 8*part - 1
	write(7, message.OutOfBounds, 0) // the cached lookup is stale, so the company refuses
	write(7, message.OutOfBounds, 1)
	c.x.Size = 10 * part
	write(7, message.Done, 1)
	write(8, message.Done, 0)
	write(9, message.Done, 0)
	write(10, message.NotAllocated, 1)
}

func TestFits(t *testing.T) {
	x := message.Allocation{Address: message.HeapBase + 64, Size: 100}
	for _, c := range []struct {
		at   message.Addr
		n    uint64
		want message.Code
	}{
		{0, 100, message.Done},
		{99, 1, message.Done},
		{0, 101, message.OutOfBounds},
		{99, 2, message.OutOfBounds},
		{1, 1<<64 - 1, message.OutOfBounds},
		{100, 1, message.NotAllocated},
		{^message.Addr(0), 1, message.NotAllocated}, // the byte before it
	} {
		if err := x.Fits("read", x.Address+c.at, c.n); message.CodeOf(err) != c.want {
			t.Errorf("%d bytes at %d: %v, want %s", c.n, c.at, err, c.want)
		}
	}
	if err := x.Fits("read", x.Address+90, 20); !strings.Contains(err.Error(), "cannot read 20 bytes at "+(x.Address+90).String()+": the allocation of 100 bytes at "+x.Address.String()+" has only 10 bytes left") {
		t.Error(err)
	}
}
