package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// A change with an unknown outcome is retried under its original sequence number, which the company must remember until then.
func TestAgainAppliesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		done := map[uint64]message.Addr{} // by sequence number, like a company's stored replies
		lose := true
		node := func(m *message.Message) *message.Message {
			if !m.Op.Logged() {
				return m.Answer(message.Done, "")
			}
			for seq := range done {
				if seq < m.Low {
					delete(done, seq)
				}
			}
			if _, ok := done[m.Seq]; !ok {
				done[m.Seq] = message.HeapBase + message.Addr(m.Seq)*message.PageSize
			}
			if lose {
				return nil
			}
			a := m.Answer(message.Done, "")
			a.Address, a.Value = done[m.Seq], 41
			if m.Op == message.MALLOC {
				a.Size = m.Size
			}
			return a
		}
		h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: node, 1: redirectTo(0), 2: redirectTo(0)})
		if _, err := h.Again(t.Context()); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("with no request in doubt: %v", err)
		}
		short := func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			t.Cleanup(cancel)
			return ctx
		}
		if _, err := h.Malloc(short(), 100); err == nil || h.InDoubt() == 0 {
			t.Fatalf("%v, in doubt: %d", err, h.InDoubt())
		}
		seq := h.InDoubt()
		if _, err := h.Again(short()); err == nil || h.InDoubt() != seq {
			t.Fatalf("still without an answer: %v, in doubt: %d, not %d", err, h.InDoubt(), seq)
		}
		lose = false
		if err := h.Free(t.Context(), message.HeapBase+message.PageSize); err != nil { // a request in between does not end the doubt
			t.Fatal(err)
		}
		made := len(done)
		got, err := h.Again(t.Context())
		if want := message.HeapBase + message.Addr(seq)*message.PageSize; err != nil || got.Op != message.MALLOC || got.Allocation.Address != want || got.Allocation.Size != 100 || len(done) != made {
			t.Errorf("%+v, %v; want %s, and %d requests, not %d", got, err, want, made, len(done))
		}
		if h.InDoubt() != 0 {
			t.Errorf("request %d is still in doubt after its reply", h.InDoubt())
		}
		lose = true
		if _, err := h.FetchAdd(short(), message.HeapBase+message.PageSize, 1); err == nil || h.InDoubt() == 0 {
			t.Errorf("%v, in doubt: %d", err, h.InDoubt())
		}
		lose = false
		if got, err := h.Again(t.Context()); err != nil || got.Op != message.ADD || got.Value != 41 {
			t.Errorf("%+v, %v", got, err)
		}
		// A retry that comes too late is not sent, because the company has forgotten the outcome.
		lose = true
		if _, err := h.Malloc(short(), 100); err == nil {
			t.Fatal("Malloc succeeded without a reply")
		}
		lose = false
		for range retainFor + 1 {
			if err := h.Free(t.Context(), message.HeapBase+message.PageSize); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := h.Again(t.Context()); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("too late: %v", err)
		}
		if len(done) > 2 {
			t.Errorf("%d answers are kept", len(done))
		}
	})
}
