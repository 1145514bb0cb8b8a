package holder

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// led is a host whose companies have a leader that the test plays.
type led struct {
	nodeZero
	heap *client.Heap
}

func (l led) Heap() *client.Heap            { return l.heap }
func (l led) Directory() *message.Directory { return l.heap.RPC.Directory() }

// holderLedBy returns a holder in virtual time. Its leader grants every lease and serves every fill, and then calls alter.
func holderLedBy(alter func(m, reply *message.Message)) *Holder {
	leader := func(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
		a := m.Answer(message.Done, "")
		a.Address, a.Size, a.Length, a.Token, a.Index = m.Address, m.Size, m.Length, 7, 7
		if m.Op == message.READ {
			a.Data = make([]byte, m.Size)
			a.Blocks = []message.Block{{Address: m.Address, Size: m.Size}}
		}
		alter(m, a)
		return a, nil
	}
	boot := time.Now()
	uptime := func() time.Duration { return time.Since(boot) }
	host := led{heap: &client.Heap{RPC: rpctest.New(rpctest.Directory(), leader)}}
	return New(host, Config{Session: 1, Stall: stall.New(uptime), Uptime: uptime})
}

// onFirstPage returns a request for the first page of company 1.
func onFirstPage(op message.Op) *message.Message {
	m := message.New(op)
	m.Company = 1
	m.Address = m.Company.Base()
	m.Size = message.PageSize
	return m
}

// leaseAndFill takes an exclusive lease for a second, and caches its page.
func leaseAndFill(t *testing.T, h *Holder) {
	m := onFirstPage(message.LEASE)
	m.Length = 1000
	m.Flags = message.Exclusive
	if a := h.flushAndAcquire(t.Context(), m); a.Status != message.Done {
		t.Fatal(a.Err())
	}
	f, _ := h.cache.BeginFill(m.Address, m.Size)
	if code := h.fill(t.Context(), m.Company, f); code != message.Done || !isCached(h) {
		t.Fatalf("the fill gives %s, and the page is not cached", code)
	}
}

func isCached(h *Holder) bool { return h.readCached(onFirstPage(message.READ)) != nil }

// LEASE11: the leader's timer may have started as soon as the request was sent, however late its reply comes.
func TestLeaseIsTimedFromItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := holderLedBy(func(m, _ *message.Message) {
			if m.Op == message.LEASE {
				time.Sleep(300 * time.Millisecond)
			}
		})
		leaseAndFill(t, h)
		time.Sleep(700 * time.Millisecond)
		if isCached(h) {
			t.Error("a lease of a second serves a read a second after its request")
		}
	})
}

// LEASE16: after TooOld, an earlier attempt at the write may have been applied, so the cached bytes may be stale.
func TestWriteOfUnknownOutcomeHidesItsPage(t *testing.T) {
	for code, wantCached := range map[message.Code]bool{message.TooOld: false, message.InvalidArgument: true} {
		synctest.Test(t, func(t *testing.T) {
			h := holderLedBy(func(m, reply *message.Message) {
				if m.Op == message.WRITE {
					reply.Status = code
				}
			})
			leaseAndFill(t, h)
			m := onFirstPage(message.WRITE)
			m.Data = make([]byte, m.Size)
			a := h.writeThrough(t.Context(), m, m.Size, h.cfg.Stall.Now())
			if a.Status != code || isCached(h) != wantCached {
				t.Errorf("after %s, the write gives %s, and the page is cached: %v", code, a.Status, isCached(h))
			}
		})
	}
}
