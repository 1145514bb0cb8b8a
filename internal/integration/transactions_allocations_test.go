package integration_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// heapUsage returns the bytes of all allocations and reservations, and the number of allocations.
func heapUsage(c *testcluster.Cluster) (bytes uint64, allocations int) {
	for _, company := range testcluster.Must[[]client.Company](c.T)(c.Heap().Companies(c.T.Context()))[1:] {
		bytes += company.Stored - company.InTables
		allocations += int(company.Allocations)
	}
	return bytes, allocations
}

func wantHeapUsage(c *testcluster.Cluster, bytes uint64, allocations int) {
	c.T.Helper()
	if gotBytes, got := heapUsage(c); gotBytes != bytes || got != allocations {
		c.T.Errorf("the heap has %d bytes in use, and %d allocations; want %d and %d", gotBytes, got, bytes, allocations)
	}
}

// mallocInTx allocates n blocks, whose sizes repeat those given.
func mallocInTx(tx *client.Tx, n int, sizes ...uint64) (all []message.Addr, err error) {
	for i := range n {
		a, err := tx.Malloc(sizes[i%len(sizes)])
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

func TestLargestTransactionAllocatesWithFewRequests(t *testing.T) {
	slow.Skip(t)
	const n = message.MaxTxItems
	for _, sizes := range [][]uint64{{16}, {1, 200, 40, 5000, 16, 16, 700, 90}} {
		testcluster.Subtest(t, fmt.Sprint(sizes), func(t *testing.T) {
			ctx, c := startNode(t, 2)
			conn := c.Dial(0)
			var needed uint64
			for i := range n {
				needed += sizes[i%len(sizes)]
			}

			before := conn.RPC.RequestsIssued()
			check(t, conn.Atomically(ctx, func(tx *client.Tx) error {
				_, err := mallocInTx(tx, n, sizes...)
				return err
			}))
			if numbers := conn.RPC.RequestsIssued() - before; numbers > n/20 {
				t.Errorf("%d allocations have used %d request numbers", n, numbers)
			}
			wantHeapUsage(c, needed, n)
		})
	}
}

func TestTransactionHoldsLittleMoreThanItNeeds(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		err := c.Dial(0).Atomically(ctx, func(tx *client.Tx) error {
			for n := uint64(1); n <= 200; n++ {
				ok(tx.Malloc(160))(t)
				if held, _ := heapUsage(c); held > (n+n/4)*160 {
					t.Fatalf("%d blocks of 160 bytes hold %d bytes", n, held)
				}
			}
			return io.EOF
		})
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		wantHeapUsage(c, 0, 0)
	})
}

// Spare blocks do not keep a transaction from using all the space, and its commit can involve several companies.
func TestTransactionCanFillTheHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const size = 64 << 10
		ctx, c := startNode(t, 2)
		conn := c.Dial(0)
		n := 0
		for _, company := range ok(conn.Companies(ctx))(t)[1:] {
			n += int(company.Room / size)
		}

		check(t, conn.Atomically(ctx, func(tx *client.Tx) error {
			_, err := mallocInTx(tx, n, size)
			return err
		}))
		wantHeapUsage(c, uint64(n)*size, n)
	})
}

func TestSlowTransactionKeepsItsAllocations(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), testcluster.New(t, 3, testcluster.Companies(1))
		leader := *ok(c.Heap().Companies(ctx))(t)[1].Leader
		conn := c.Dial((leader + 1) % 3)

		var blocks []message.Addr
		check(t, conn.Atomically(ctx, func(tx *client.Tx) error {
			if blocks != nil {
				return errors.New("the function has run again")
			}
			blocks = ok(mallocInTx(tx, 20, 8))(t)
			time.Sleep(message.ReservationTTL + 5*time.Second)
			c.Stop(leader)
			time.Sleep(message.ReservationTTL + 5*time.Second)
			for i, a := range blocks {
				check(t, tx.Store(a, uint64(i+1)))
			}
			return nil
		}))

		for i, a := range blocks {
			if got := wordAt(ctx, t, conn, a); got != byte(i+1) {
				t.Errorf("block %d has %d, want %d", i, got, i+1)
			}
		}
	})
}

func TestTransactionOfADeadClientLeavesNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		conn := c.Dial(0)
		_ = conn.Atomically(ctx, func(tx *client.Tx) error {
			ok(mallocInTx(tx, 5000, 16))(t)
			check(t, conn.Close())
			time.Sleep(message.ReservationTTL + 2*time.Second)
			wantHeapUsage(c, 0, 0)
			return io.EOF
		})
	})
}

func TestTransactionThatPanicsLeavesNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		defer func() {
			if recover() != io.EOF {
				t.Error("Atomically has not passed the panic on")
			}
			wantHeapUsage(c, 0, 0)
		}()
		_ = c.Dial(0).Atomically(ctx, func(tx *client.Tx) error {
			ok(mallocInTx(tx, 20, 16))(t)
			panic(io.EOF)
		})
	})
}

func TestKeyedTransactionAllocatesManyBlocksOnce(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		const n = 16_000
		a := testcluster.NewAPI(t, 3, testcluster.Companies(2))
		changes := slices.Repeat([]string{`{"malloc":{"size":16}}`}, n)
		request := `POST /v1/transactions {"do":[` + strings.Join(changes, ",") + `]}`

		first := a.Send(0, request, "Idempotency-Key: many")
		again := a.Send(1, request, "Idempotency-Key: many")
		if first.Code != http.StatusOK || again.Body.String() != first.Body.String() {
			t.Errorf("the responses are\n%.300s\n%.300s", first.Body, again.Body)
		}
		wantHeapUsage(a.Cluster, 16*n, n)
	})
}

// The first call got no spare blocks, and its repetition after the upgrade must not expect any.
func TestKeyedTransactionIsRepeatedAfterAnUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.Start(t, testcluster.Config{
			Nodes:    1,
			Supports: message.PreviousFormat,
			Options:  []testcluster.Option{testcluster.Companies(2), testcluster.Format(message.PreviousFormat)},
		})
		mallocs := client.Transaction{Do: slices.Repeat([]client.TxChange{{Kind: client.TxMalloc, Size: 16}}, 30)}
		transact := func() (all []message.Addr) {
			_, results, err := c.Dial(0).Idempotent(message.ClientID{1}).Transact(ctx, mallocs)
			check(t, err)
			for _, r := range results {
				all = append(all, *r.Address)
			}
			return all
		}

		first := transact()
		c.Supports = message.LatestFormat
		c.Stop(0)
		c.Ready(c.Start(0))
		c.AwaitFormat(message.LatestFormat)
		if again := transact(); !slices.Equal(again, first) {
			t.Errorf("the repetition returned %v, want %v", again, first)
		}
		wantHeapUsage(c, 30*16, 30)
	})
}

// The blocks of a session share reservations, but each has its own handle, name and fate.
func TestSessionAllocatesManyBlocks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		conn := c.Dial(0)
		s := ok(conn.Begin(ctx))(t)

		var kept []message.Allocation
		for i := range 300 {
			var o client.MallocOptions
			if i%100 == 50 {
				o.Name = fmt.Sprint("block", i)
			}
			b := ok(s.Malloc(ctx, 8, o))(t)
			itself := ok(client.WithHandles(ctx, b.Handle))(t)
			check(t, s.Add(itself, b.Address, uint64(b.Address>>4)))
			if i%3 == 0 || i >= 200 { // the last reservations keep no block at all
				check(t, s.Free(itself, b.Address))
			} else {
				kept = append(kept, b)
			}
		}
		ok(s.Commit(ctx))(t)

		wantHeapUsage(c, 8*uint64(len(kept)), len(kept))
		for _, b := range kept {
			if got := wordAt(ok(client.WithHandles(ctx, b.Handle))(t), t, conn, b.Address); got != byte(b.Address>>4) {
				t.Errorf("%s has %#x, want %#x", b.Address, got, byte(b.Address>>4))
			}
		}
	})
}
