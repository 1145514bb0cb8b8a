package integration_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/batches"
	"dmalloc/client/tables"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

// ramNoticed is how long it takes until the capacities follow a change of Cluster.RAM.
const ramNoticed = 10 * time.Second

// startInCgroups starts a cluster whose nodes have 64 MiB of --memory each, and run in cgroups of the given size. cgroupOf returns the
// ID of a node's cgroup.
func startInCgroups(t *testing.T, nodes int, bytes uint64, cgroupOf func(message.NodeID) uint64) *testcluster.Cluster {
	slow.Skip(t)
	return testcluster.Start(t, testcluster.Config{Nodes: nodes, Node: func(cfg *node.Config) {
		limit := message.MemoryLimit{ID: cgroupOf(cfg.ID), Bytes: bytes, Cgroup: true}
		cfg.Machine = func() *message.Machine { return &message.Machine{Limits: []message.MemoryLimit{limit}} }
	}})
}

func oneCgroup(message.NodeID) uint64    { return 1 }
func ownCgroup(id message.NodeID) uint64 { return uint64(id) }

// allocateMiBs allocates blocks of 1 MiB until one is refused, and returns them with that refusal.
func allocateMiBs(t *testing.T, h *client.Conn) (all []message.Addr, refusal error) {
	for {
		x, err := h.Malloc(t.Context(), 1<<20)
		if err != nil {
			return all, err
		}
		all = append(all, x.Address)
	}
}

func memoryWarnings(c *testcluster.Cluster) []string {
	r := testcluster.Must[health.Report](c.T)(c.Heap().Status(c.T.Context()))
	return slices.DeleteFunc(r.Warnings, func(w string) bool { return !strings.HasPrefix(w, "--memory does not fit") })
}

// RESOURCES6. Nothing is written, so only the promise can count.
func TestSharedCgroupLimitsTheHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const cause = "has 320 MiB of memory for 5 nodes, which holds only 60 MiB of their total --memory of 320 MiB"
		c := startInCgroups(t, 5, 320<<20, oneCgroup)
		ctx, h := t.Context(), c.Dial(0)
		_, err := h.Malloc(ctx, 30<<20)
		expectRefusal(t, err, message.OutOfMemory, cause)
		expectRefusal(t, err, message.OutOfMemory, message.MachineFullAdvice)
		if got := memoryWarnings(c); len(got) != 1 || !strings.Contains(got[0], cause) {
			t.Errorf("status warns %q, want one warning with %q", got, cause)
		}

		table := message.Table{Name: "t", Key: "text", Types: []json.RawMessage{message.JSON("text")}}
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, table))
		blocks, err := allocateMiBs(t, h)
		expectRefusal(t, err, message.OutOfMemory, cause)
		if len(blocks) < 19 || len(blocks) > 20 {
			t.Errorf("%d MiB were allocated, want a third of 60 MiB", len(blocks))
		}

		warnings := ok(h.Status(ctx))(t).Warnings
		if !slices.ContainsFunc(warnings, func(w string) bool { return strings.HasSuffix(w, "or provide more memory") }) {
			t.Errorf("status warns %q, want the advice to provide more memory", warnings)
		}

		// Every way to grow names the cause.
		large := strings.Repeat("x", 900<<10)
		growth := map[string]func() error{
			"put": func() error { return client.TableOf[string, string](h.Heap, "t").Put(ctx, "k", large) },
			"batch of puts": func() error {
				_, err := h.TablePutBatch(ctx, "t", []tables.Put{{Key: "k", Value: message.JSON(large[:400<<10])}})
				return err
			},
			"batch of allocations": func() error {
				_, err := h.MallocBatch(ctx, []uint64{900 << 10})
				return err
			},
			"transaction": func() error {
				return h.Atomically(ctx, func(tx *client.Tx) error {
					_, err := tx.Malloc(1 << 20)
					return err
				})
			},
			"keyed allocation": func() error {
				_, err := h.Idempotent(message.ClientID{1}).Malloc(ctx, 1<<20)
				return err
			},
		}
		for name, grow := range growth {
			err := grow()
			if batch, ok := errors.AsType[*batches.Error](err); ok {
				err = batch.Errors[0]
			}
			if message.CodeOf(err) != message.OutOfMemory || !strings.Contains(fmt.Sprint(err), cause) {
				t.Errorf("%s = %v, want OutOfMemory with %q", name, err, cause)
			}
		}

		// A full heap still serves writes, reads and frees.
		if _, err := h.Write(ctx, []byte("hello"), blocks[0]); err != nil {
			t.Fatal(err)
		}
		if got := fixture.TextAt(ctx, t, h.Heap, blocks[0], 5); got != "hello" {
			t.Errorf("read %q, want hello", got)
		}
		if err := h.Free(ctx, blocks[0]); err != nil {
			t.Fatal(err)
		}
		testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 1<<20))
	})
}

// The manual's size is --memory, plus 256 MiB, plus a third of --memory.
func TestContainersOfTheManualsSizeHoldAFullHeapAndARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startInCgroups(t, 3, (64+256+21)<<20, ownCgroup)
		ctx, h := t.Context(), c.Dial(0)
		if got := memoryWarnings(c); len(got) > 0 {
			t.Errorf("status warns %q", got)
		}
		if blocks, err := allocateMiBs(t, h); len(blocks) < 63 || message.IsNodeFull(err) {
			t.Errorf("%d MiB were allocated until %v, want the whole --memory", len(blocks), err)
		}

		snapshot, err := h.Snap(ctx, "")
		if err == nil {
			_, err = h.Restore(ctx, snapshot.ID)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}

// RESOURCES6: the data stays, and the companies that are still empty do not get the memory that it takes.
func TestMachineShrinksBelowTheStoredData(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, h := t.Context(), c.Dial(0)
		x := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 15<<20))
		snapshot, err := h.Snap(ctx, "")
		if err != nil {
			t.Fatal(err)
		}

		c.RAM.Store(192 << 20) // 12 MiB for each node
		time.Sleep(ramNoticed)
		_, err = h.Malloc(ctx, 1<<20)
		expectRefusal(t, err, message.OutOfMemory, "the machine of node 0 has 192 MiB of memory for 3 nodes")

		if err := h.Free(ctx, x.Address); err != nil {
			t.Fatal(err)
		}
		time.Sleep(ramNoticed)
		if blocks, _ := allocateMiBs(t, h); len(blocks) < 11 || len(blocks) > 12 {
			t.Errorf("%d MiB were allocated after the data was freed, want 12", len(blocks))
		}
		_, err = h.Restore(ctx, snapshot.ID)
		expectRefusal(t, err, message.OutOfMemory, "has 192 MiB of memory for 3 nodes")

		c.RAM.Store(8 << 30)
		time.Sleep(ramNoticed)
		if got := memoryWarnings(c); len(got) > 0 {
			t.Errorf("status still warns %q", got)
		}
		if _, err := h.Restore(ctx, snapshot.ID); err != nil {
			t.Fatal(err)
		}
	})
}

// A company's stored capacity is from the larger machine, and must not be used even for the first request.
func TestRestartOnASmallerMachine(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		c.Stop(0)
		c.RAM.Store(64 << 20)
		n := c.Start(0)
		_, err := n.Heap().Malloc(t.Context(), 20<<20)
		expectRefusal(t, err, message.OutOfMemory, "which holds only 8 MiB of the node's --memory of 64 MiB")
	})
}
