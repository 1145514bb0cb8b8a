package node_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// An invalid request is refused before it costs a log entry, and before it is applied to a leased copy.
func TestInvalidWritesAreRejectedEarly(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, func(s *message.Settings) { s.WriteBack = true })
		n := h.Any()
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		x, err := n.Heap().Malloc(ctx, message.PageSize)
		if err != nil {
			t.Fatal(err)
		}
		seq := uint64(0)
		ask := func(op message.Op, at message.Addr, size uint64, data string) message.Code {
			m := message.New(op)
			m.Company, _ = x.Address.Company()
			m.Address, m.Size, m.Data = at, size, []byte(data)
			seq++
			m.Client, m.Seq, m.Low = message.ClientID{9}, seq, seq
			if op == message.WRITE {
				m.Flags, m.Value = message.WriteBack, n.Session()
			}
			got := make(chan *message.Message, 1)
			n.Handle(m, func(a *message.Message) { got <- a })
			return (<-got).Status
		}
		for _, leased := range []bool{false, true} {
			if leased {
				if _, err := n.Heap().Lease(ctx, x.Address, "w", 30*time.Second); err != nil {
					t.Fatal(err)
				}
			}
			before, refused := n.Owners().Replica(1).Status().Applied, n.Stats().Refused.Load()
			for _, c := range []struct {
				op   message.Op
				at   message.Addr
				size uint64
				data string
				want message.Code
			}{
				{message.WRITE, x.Address, 5, "four", message.InvalidArgument},
				{message.WRITE, x.Address, 0, "", message.InvalidArgument},
				{message.ADD, x.Address + 1, 0, "", message.InvalidArgument},
				{message.MALLOC, 0, 0, "", message.InvalidArgument},
				{message.MALLOC, 0, message.WindowSize + 1, "", message.InvalidArgument},
				{message.FREE, 4096, 0, "", message.NotAllocated},
			} {
				if got := ask(c.op, c.at, c.size, c.data); got != c.want {
					t.Errorf("%s at %s of %d, leased %v: %s, want %s", c.op, c.at, c.size, leased, got, c.want)
				}
			}
			if after := n.Owners().Replica(1).Status().Applied; after != before || n.Stats().Refused.Load() != refused+6 || n.Holder().Status().Dirty != 0 {
				t.Errorf("leased %v: index %d became %d, %d were refused, %d bytes are dirty", leased, before, after, n.Stats().Refused.Load()-refused, n.Holder().Status().Dirty)
			}
		}
	})
}
