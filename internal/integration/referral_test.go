package integration_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// hookedConn calls a function before each write.
type hookedConn struct {
	net.Conn
	before func()
}

func (c hookedConn) Write(p []byte) (int, error) {
	c.before()
	return c.Conn.Write(p)
}

// A restore discards the referral or refusal of a company, so a retry would not find what the first attempt allocates afterwards.
func TestKeyedAllocationAcrossARestoreHappensOnce(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Packed, func(s *message.Settings) { s.Memory = 3 << 20 })
		ctx, admin := t.Context(), c.Dial(0).Heap
		empty := ok(admin.Snap(ctx, ""))(t)
		for i := range 10 {
			var writes atomic.Int64 // until the restore
			restored := make(chan error, 1)
			options := c.Options()
			dial := options.Dial
			options.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				return hookedConn{conn, func() {
					if writes.Add(-1) == 0 {
						_, err := admin.Restore(t.Context(), empty.ID)
						restored <- err
					}
				}}, err
			}
			first := ok(client.DialWith(ctx, c.Address(0), options))(t)
			filler := []*client.Conn{first, c.Dial(0)}[i%2] // only a client that knows of this block asks for a referral
			ok(filler.Malloc(ctx, 700<<10))(t)
			key := message.ClientID{1, byte(i)}
			writes.Store(int64(1 + i/2))
			if _, err := first.Idempotent(key).Malloc(ctx, 400<<10); err != nil && message.CodeOf(err) != message.Unavailable {
				t.Fatal(err)
			}
			if writes.Swap(0) <= 0 {
				check(t, <-restored)
				a, err := c.Dial(1).Idempotent(key).Malloc(ctx, 400<<10)
				if all := ok(admin.Table(ctx, 0, 10))(t); err != nil || len(all) != 1 {
					t.Errorf("restore before write %d: the retry returned %s, %v, and the heap has %v", 1+i/2, a.Address, err, all)
				}
			}
			check(t, first.Close())
			ok(admin.Restore(ctx, empty.ID))(t)
		}
	})
}

func TestKeyedAllocationAfterARollbackOfARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		rollBack, stale := copyData(t, c), c.Dial(0)
		ok(stale.Restore(ctx, ok(stale.Snap(ctx, ""))(t).ID))(t)
		rollBack()
		for i := range byte(4) {
			ok(stale.Idempotent(message.ClientID{1, i}).Malloc(ctx, 1<<20))(t)
		}
	})
}
