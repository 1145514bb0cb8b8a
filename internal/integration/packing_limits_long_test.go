//go:build long

package integration_test

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Twenty nodes are the default. Their companies took up to 80 MiB, which is more than one Raft entry can have.
func TestPackedCompaniesTakeTheBytesOfTwentyTransactions(t *testing.T) {
	slow.Skip(t)
	onLocalNodes(t, 20, func(t *testing.T, c *testcluster.Cluster, h *client.Conn) {
		ctx := t.Context()
		data := bytes.Repeat([]byte("x"), 1_000_000)
		var writes client.Transaction
		for range 80 {
			a := ok(h.Malloc(ctx, uint64(len(data))))(t).Address
			writes.Do = append(writes.Do, client.TxChange{Address: a, Data: data})
		}
		_, _, err := h.Transact(ctx, writes)
		check(t, err)

		putMegabytes(t, h, 75)
	})
}

// A node may use fewer leases in a company than the company can have. Package company tests that higher limit.
func TestPackedCompanyTakesTheLeasesOfFive(t *testing.T) {
	slow.Skip(t)
	onFiveLocalNodes(t, func(t *testing.T, c *testcluster.Cluster, h *client.Conn) {
		const workers = 128
		var all sync.WaitGroup
		for range workers {
			all.Go(func() {
				for range cache.MaxLeases/workers + 1 {
					x, err := h.Malloc(t.Context(), message.PageSize)
					if err == nil {
						_, err = h.Lease(t.Context(), x.Address, "r", 30*time.Second)
					}
					if err != nil {
						t.Errorf("want a block and a lease on it: %v", err)
						return
					}
				}
			})
		}
		all.Wait()

		if held := len(ok(h.Leases(t.Context()))(t)); held <= cache.MaxLeases {
			t.Errorf("%d leases exist, want more than %d", held, cache.MaxLeases)
		}
	})
}
