package integration_test

import (
	"cmp"
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// allocateSomehow allocates in one of the ways that accept an idempotency key.
func allocateSomehow(ctx context.Context, h *client.Heap, way int, size uint64) (message.Addr, error) {
	switch way % 3 {
	case 0:
		a, err := h.Malloc(ctx, size)
		return a.Address, err
	case 1:
		all, err := h.MallocBatch(ctx, []uint64{size})
		return cmp.Or(all...), err
	}
	_, results, err := h.Transact(ctx, client.Transaction{Do: []client.TxChange{{Kind: client.TxMalloc, Size: size}}})
	if err != nil {
		return 0, err
	}
	return *results[0].Address, nil
}

func TestKeyedAllocationsUseTheWholeHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Packed, testcluster.Companies(3), func(s *message.Settings) { s.Memory = 24 << 20 })
		ctx, h, other := t.Context(), c.Dial(0), c.Dial(1)
		allocate := func(h *client.Conn, n int) (message.Addr, error) {
			return allocateSomehow(ctx, h.Idempotent(message.ClientID{1, byte(n)}), n, 1<<20)
		}
		var all []message.Addr
		count := map[message.CompanyID]int{}
		for n := range 24 {
			if n == 18 && (count[1] != 6 || count[2] != 6) {
				t.Errorf("three quarters of the heap are spread as %v", count)
			}
			a := testcluster.Must[message.Addr](t)(allocate(h, n))
			id, _ := a.Company()
			all, count[id] = append(all, a), count[id]+1
		}
		if _, err := h.AcquireLock(ctx, "first", client.LockOptions{}); err != nil {
			t.Error(err)
		}
		for n := 23; n >= 0; n-- { // this client would choose other companies
			if a, err := allocate(other, n); a != all[n] {
				t.Fatalf("the retry of allocation %d returned %s, not %s: %v", n, a, all[n], err)
			}
		}
		// h believes that only company 3 has space, but only company 1 has.
		if err := h.Free(ctx, all[12]); err != nil {
			t.Fatal(err)
		}
		testcluster.Must[message.Addr](t)(allocate(other, 27))
		if err := cmp.Or(other.Free(ctx, all[0]), other.Free(ctx, all[1])); err != nil {
			t.Fatal(err)
		}
		testcluster.Must[message.Addr](t)(allocate(h, 30))
	})
}

func TestDiskAlarmSparesLocksAndIsNamed(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		ctx, h := t.Context(), c.Dial(0)
		c.LowDisks.Store(message.NodeID(0), true)
		time.Sleep(3 * time.Second)
		const disk = "the disk of node 0 is nearly full"
		for way := range 3 {
			_, err := allocateSomehow(ctx, h.Idempotent(message.ClientID{1, byte(way)}), way, 1<<20)
			expectRefusal(t, err, message.OutOfMemory, disk)
		}
		err := h.Atomically(ctx, func(tx *client.Tx) error { _, err := tx.Malloc(1 << 20); return err })
		expectRefusal(t, err, message.OutOfMemory, disk)
		testcluster.Must[client.LockInfo](t)(h.AcquireLock(ctx, "leader", client.LockOptions{}))
	})
}

func TestKeyedAllocationsAvoidAnOutage(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 2, testcluster.Companies(2), func(s *message.Settings) { s.Replicas = 1 })
		d := testcluster.Must[*message.Directory](t)(c.Heap().Directory(t.Context()))
		h := c.Dial(d.Companies[1].Owners[0].Node)
		c.Stop(d.Companies[2].Owners[0].Node)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for n := range byte(10) {
			testcluster.Must[message.Allocation](t)(h.Idempotent(message.ClientID{1, n}).Malloc(ctx, 4096))
		}
	})
}
