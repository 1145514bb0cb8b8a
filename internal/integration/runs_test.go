package integration_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/leases/holder"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

func allocatorOf(n *node.Node) *holder.Allocator { return testcluster.Private[*holder.Allocator](n) }

func runFile(n *node.Node) *os.File { return *testcluster.Field[*os.File](allocatorOf(n), "file", "f") }

func newRunCluster(t *testing.T) *testcluster.Cluster {
	return testcluster.New(t, 3, testcluster.ReplaceAfter(time.Minute), func(s *message.Settings) { s.Runs = 64 })
}

// preallocated returns how many blocks, in how many runs, the companies have preallocated for a node.
func preallocated(h *testcluster.Cluster, id message.NodeID) (blocks, runs int) {
	for _, n := range h.Nodes {
		for _, r := range testcluster.Private[*owner.Host](n).Replicas() {
			if !r.Leads() {
				continue
			}
			service.View(r, func(c *company.Company) {
				for _, x := range c.Runs() {
					if x.Node == id {
						blocks, runs = blocks+x.Blocks, runs+1
					}
				}
			})
		}
	}
	return blocks, runs
}

// A node returns its unused blocks when it stops, or after a crash when it starts again.
func TestRunsAreSettled(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := newRunCluster(t)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		n := h.Nodes[0]
		all := h.Burst(ctx, n, 50)
		if got := h.Allocated(ctx, n); len(got) != len(all) {
			t.Fatalf("%d are listed of %d: the allocating node must list them exactly", len(got), len(all))
		}
		h.Kill(0)
		if _, err := runFile(n).Stat(); !errors.Is(err, os.ErrClosed) {
			t.Errorf("a stopped node keeps its run file open: %v", err)
		}
		if _, runs := preallocated(h, 0); runs == 0 {
			t.Fatal("nothing was preallocated")
		}
		old := runFile(n).Name()
		n = h.Start(0)
		h.Ready(n)
		h.Wait("the runs to be settled", func() bool { _, runs := preallocated(h, 0); return runs == 0 })
		if got := h.Allocated(ctx, n); len(got) != len(all) {
			t.Fatalf("RUN5: %d are listed of %d", len(got), len(all))
		}
		h.Wait("the old run file to be removed", func() bool { _, err := os.Stat(old); return errors.Is(err, os.ErrNotExist) })

		all = append(all, h.Burst(ctx, n, 20)...)
		allocatorOf(n).EndSession(ctx)
		if blocks, runs := preallocated(h, 0); blocks+runs != 0 {
			t.Fatalf("%d blocks in %d runs are left", blocks, runs)
		}
		if got := h.Allocated(ctx, n); len(got) != len(all) {
			t.Fatalf("%d are listed of %d", len(got), len(all))
		}
		if _, ok := allocatorOf(n).Take(48); ok {
			t.Fatal("RUN4: a block was handed out after the end")
		}
		for _, a := range all {
			if err := n.Heap().Free(ctx, a); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// RUN5: if the run file is lost, blocks that may have been handed out stay allocated, and all others are returned.
func TestStrandedRuns(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := newRunCluster(t)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		n := h.Nodes[0]
		all := h.Burst(ctx, n, 50)
		h.Kill(0)
		if err := os.Remove(runFile(n).Name()); err != nil {
			t.Fatal(err)
		}
		n = h.Start(0)
		h.Ready(n)
		h.Wait("the runs to be settled", func() bool { _, runs := preallocated(h, 0); return runs == 0 })
		got := h.Allocated(ctx, n)
		for _, a := range all {
			if !slices.Contains(got, a) {
				t.Fatalf("RUN5: %s was handed out and is gone", a)
			}
		}
		if more := len(got) - len(all); more > 3*message.MaxOpen {
			t.Fatalf("%d are listed of %d", len(got), len(all))
		}
	})
}
