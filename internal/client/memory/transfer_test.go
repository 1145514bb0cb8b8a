package memory

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

const leasedPage = message.Addr(message.HeapBase + message.PageSize)

// Leased promises that nothing was changed. A write in pieces keeps that code only if the lease has stopped every piece.
func TestLargeWriteMeetsALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := make([]byte, 40*message.MaxData) // more pieces than are sent at once
		for firstLeased, want := range map[message.Addr]message.Code{
			leasedPage:     message.Leased,
			leasedPage + 1: message.Timeout, // the first piece is written
		} {
			leader := func(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
				if m.Op == message.WRITE && m.Address >= firstLeased {
					return m.Answer(message.Leased, "leased"), nil
				}
				return m.Answer(message.Done, ""), nil
			}
			mc := New(rpctest.New(rpctest.Directory(), leader), Config{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)

			_, err := mc.writePieces(ctx, data, leasedPage)
			cancel()
			if message.CodeOf(err) != want {
				t.Errorf("with a lease from %s on, the write failed with %s (%v), want %s", firstLeased, message.CodeOf(err), err, want)
			}
		}
	})
}
