package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/command/scatter"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

func companyNumber(a message.Addr) int {
	id, _ := a.Company()
	return int(id)
}

// Several clients together fill one company after another, and leave each its headroom until all are that full.
func TestPackedAllocationsFillCompaniesInOrder(t *testing.T) {
	slow.Thorough(t)
	const size, perCompany = 64 << 10, 16
	for name, malloc := range map[string]func(context.Context, *client.Heap, int) (message.Addr, error){
		"plain": func(ctx context.Context, h *client.Heap, _ int) (message.Addr, error) {
			a, err := h.Malloc(ctx, size)
			return a.Address, err
		},
		"named": func(ctx context.Context, h *client.Heap, i int) (message.Addr, error) {
			a, err := h.MallocNamed(ctx, size, fmt.Sprint("n", i))
			return a.Address, err
		},
		"batch": func(ctx context.Context, h *client.Heap, _ int) (message.Addr, error) {
			all, err := h.MallocBatch(ctx, []uint64{size / 2, size / 2})
			return all[0], err
		},
		"transaction": func(ctx context.Context, h *client.Heap, _ int) (a message.Addr, err error) {
			err = h.Atomically(ctx, func(tx *client.Tx) (err error) { a, err = tx.Malloc(size); return err })
			return a, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.New(t, 3, testcluster.Packed, func(s *message.Settings) { s.Memory = 3 * perCompany * size })
				heaps := []*client.Heap{c.Dial(0).Heap, c.Dial(1).Heap}
				var order []int
				for i := range 3 * perCompany {
					order = append(order, companyNumber(ok(malloc(t.Context(), heaps[i%2], i))(t)))
				}
				// A client learns what the other has allocated from its own next reply, so it may be one block late.
				const quota = perCompany * 3 / 4
				if second := slices.Index(order, 2); second < quota || second > quota+1 || slices.Index(order, 3) < 2*quota || !slices.IsSorted(order[:3*quota]) {
					t.Errorf("the allocations went to the companies %v", order)
				}
				if _, err := malloc(t.Context(), heaps[0], -1); message.CodeOf(err) != message.OutOfMemory {
					t.Errorf("in a full heap: %v", err)
				}
			})
		})
	}
}

func TestPackedHeapTakesLargeAllocations(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Packed, func(s *message.Settings) { s.Memory = 48 << 20 })
		ctx, h := t.Context(), c.Dial(0).Heap
		ok(h.Malloc(ctx, 4096))(t)
		if a := ok(h.Idempotent(message.ClientID{1}).Malloc(ctx, 16<<20))(t); companyNumber(a.Address) != 2 {
			t.Errorf("a keyed allocation of a whole company is at %s", a.Address)
		}
		if a := ok(h.Malloc(ctx, 32<<20-4096))(t); len(a.Blocks) != 2 {
			t.Errorf("the rest of the heap is in %v", a.Blocks)
		}
	})
}

func TestSpreadOptionIgnoresPacking(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Packed)
		options := c.Options()
		options.Spread = true
		h := ok(client.DialWith(t.Context(), c.Address(0), options))(t)
		defer h.Close()
		for want := 1; want <= 3; want++ {
			if a := ok(h.Malloc(t.Context(), 16))(t); companyNumber(a.Address) != want {
				t.Errorf("allocation %d is at %s", want, a.Address)
			}
		}
		table := ok(h.MakeTable(t.Context(), message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"int"`)}}))(t)
		if got := table.Placement().Companies; len(got) != 3 {
			t.Errorf("the table is in %v", got)
		}
	})
}

func TestPackingOnOneHost(t *testing.T) {
	slow.Thorough(t)
	runOnOneHost(t, "a program packs, and the shell scatters", func(p packedCluster) {
		companies := func(ctx context.Context) string {
			h := p.Dial(0).Heap
			var all []int
			for range 5 {
				all = append(all, companyNumber(ok(h.Malloc(ctx, 16))(p.t).Address))
			}
			return fmt.Sprint(all)
		}
		if got := companies(p.ctx()); got != "[1 1 1 1 1]" {
			p.t.Errorf("a program's allocations are in the companies %s, want all in company 1", got)
		}
		if got := companies(scatter.Allocations(p.ctx())); got != "[1 2 3 4 5]" {
			p.t.Errorf("scattered allocations are in the companies %s, want one in each", got)
		}
		p.create("t")
		if got := p.placement("t"); got != "[{1 256}]" {
			p.t.Errorf("a new table is in %s, want all of it in company 1", got)
		}
	})
	runOnOneHost(t, "the whole heap can be allocated", func(p packedCluster) {
		if got, want := fillWithMiB(p.t, p.conn), 5*packedCapacity>>20; got != want {
			p.t.Errorf("%d MiB could be allocated, want %d", got, want)
		}
	})
	runOnOneHost(t, "the data fits on fewer nodes", func(p packedCluster) {
		const size = packedCapacity / 16
		for range 36 { // three companies are then three quarters full, which is more than an equal share of three nodes
			ok(p.conn.Malloc(p.ctx(), size))(p.t)
		}
		for _, id := range []message.NodeID{4, 0} {
			ok(p.conn.Control.RemoveNode(p.t.Context(), id, func(string) {}))(p.t)
		}
		ok(p.conn.Malloc(p.ctx(), size))(p.t)
	})
}

func TestPackedRunsLeaveHeadroom(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Packed, func(s *message.Settings) { s.Memory, s.Runs = 3<<20, 64 })
		h, count := c.Nodes[0].Heap(), map[int]int{}
		for range 1024 {
			count[companyNumber(ok(h.Malloc(t.Context(), 1024))(t).Address)]++
			time.Sleep(time.Millisecond) // for the next run to arrive
		}
		if count[1] < 640 || count[1] > 832 || count[3] > 0 {
			t.Errorf("blocks by company: %v", count)
		}
	})
}

// A leader that uses all its cores puts a second company to use, but only if the machine has more (PACKING3). A client that
// is already connected follows.
func TestLoadWidensAPackedHeap(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		var idleCores atomic.Int64
		began := time.Now()
		c := testcluster.Start(t, testcluster.Config{Nodes: 3, Options: []testcluster.Option{testcluster.Packed}, Node: func(cfg *node.Config) {
			cfg.Hosts = []string{"one", "one", "one"}
			cfg.ReadCPU = func() cgroup.CPU {
				return cgroup.CPU{Cores: 1, Own: time.Since(began), Idle: time.Duration(idleCores.Load()) * time.Since(began)}
			}
		}})
		ctx, h := t.Context(), c.Dial(0).Heap
		a := ok(h.Malloc(ctx, 16))(t).Address
		load := func(seconds int) (widened int) {
			for end := time.Now().Add(time.Duration(seconds) * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				for range 100 {
					check(t, h.ReadAt(ctx, make([]byte, 1), a))
				}
			}
			time.Sleep(3 * time.Second)
			return ok(c.Heap().Decided(ctx))(t).Widened
		}
		if load(2*packing.Sustained) != 0 {
			t.Fatal("widened although all cores are busy")
		}
		if idleCores.Store(2); load(packing.Sustained-2) != 0 {
			t.Fatal("widened after a burst")
		}
		if got := load(2 * packing.Sustained); got != 1 {
			t.Fatalf("widened %d times under a sustained load", got)
		}
		count := map[int]int{}
		for range 10 {
			count[companyNumber(ok(h.Malloc(ctx, 16))(t).Address)]++
		}
		if count[1] < 4 || count[2] < 4 || count[3] > 0 {
			t.Errorf("allocations by company: %v", count)
		}
		m := message.New(message.WIDEN) // from a second leader that was overloaded at the same time
		m.Value = 1
		if reply := ok(c.Heap().RPC.Forward(ctx, 0, m))(t); reply.Status != message.Stale {
			t.Errorf("a repeated WIDEN: %v", reply)
		}
	})
}

// Each company has a limit on shared memory regions, so packing them would lower the cluster's.
func TestSharedMemoryIsNotPacked(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Packed).Dial(0)
		for want := 1; want <= 3; want++ {
			if m := ok(h.Map(t.Context(), fmt.Sprint("region", want), message.PageSize))(t); companyNumber(m.Address) != want {
				t.Errorf("region %d is at %s", want, m.Address)
			}
		}
	})
}
