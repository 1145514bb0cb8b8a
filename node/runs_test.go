package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// asideOf is how many blocks the companies have aside for a node, and how many runs.
func (h *herd) asideOf(id message.NodeID) (blocks, runs int) {
	for _, n := range h.nodes {
		for _, r := range n.host.Replicas() {
			if !r.Leads() {
				continue
			}
			r.View(func(m owner.Machine) {
				if c, ok := m.(*owner.Heap); ok {
					for _, x := range c.Runs() {
						if x.Node == id {
							blocks, runs = blocks+x.Blocks, runs+1
						}
					}
				}
			})
		}
	}
	return blocks, runs
}

func (h *herd) await(what string, ready func() bool) {
	h.t.Helper()
	for end := time.Now().Add(time.Minute); !ready(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			h.t.Fatalf("%s: it did not come", what)
		}
	}
}

// handedOut returns how many preallocated blocks a node has handed out.
func handedOut(n *Node) uint64 {
	all := n.counters()
	return all[slices.IndexFunc(all, func(c message.Counter) bool { return c.Name == "runs_handed_out" })].Value
}

// runFilesOf returns the paths of a node's run files.
func (h *herd) runFilesOf(n *Node) []string {
	paths, err := filepath.Glob(filepath.Join(n.cfg.Dir, "runs-*"))
	if err != nil {
		h.t.Fatal(err)
	}
	return paths
}

// isOpen reports whether this process has a descriptor for the file.
func isOpen(path string) bool {
	file, _ := os.Stat(path)
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	return slices.ContainsFunc(descriptors, func(fd string) bool {
		info, err := os.Stat(fd)
		return err == nil && os.SameFile(file, info)
	})
}

// burst allocates until the node has handed out so many by itself.
func (h *herd) burst(ctx context.Context, n *Node, handed uint64) (all []message.Addr) {
	h.t.Helper()
	from := handedOut(n)
	h.await("a burst", func() bool {
		for range 10 {
			a, err := n.heap.Malloc(ctx, 48)
			if err != nil {
				h.t.Fatal(err)
			}
			all = append(all, a.Address)
		}
		return handedOut(n)-from >= handed
	})
	return all
}

// vanish ends a node as SIGKILL does, as far as its runs go: nobody settles anything.
func (h *herd) vanish(n *Node) {
	n.open.Store(false) // Close settles only for an open node
	delete(h.nodes, n.cfg.ID)
	n.Close()
}

func (h *herd) listed(ctx context.Context, n *Node) (all []message.Addr) {
	h.t.Helper()
	table, err := n.heap.Table(ctx, 0, 1<<20)
	if err != nil {
		h.t.Fatal(err)
	}
	for _, a := range table {
		all = append(all, a.Address)
	}
	return all
}

func runHerd(t *testing.T) *herd {
	return newHerd(t, 3, 60000, func(s *message.Settings) { s.Runs = 64 })
}

// A node that ends in order gives back what it did not hand out, and so does one that is killed, when it is there again.
func TestRunsAreSettled(t *testing.T) {
	t.Parallel()
	h := runHerd(t)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	n := h.nodes[0]
	all := h.burst(ctx, n, 50)
	if got := h.listed(ctx, n); len(got) != len(all) {
		t.Fatalf("%d are listed of %d: what its own node is asked for is exact", len(got), len(all))
	}
	files := h.runFilesOf(n)
	if len(files) != 1 || !isOpen(files[0]) {
		t.Fatalf("want one open run file, have %v", files)
	}
	h.vanish(n)
	if isOpen(files[0]) {
		t.Error("a stopped node keeps its run file open")
	}
	if _, runs := h.asideOf(0); runs == 0 {
		t.Fatal("nothing was aside")
	}
	n = h.start(0, true)
	h.ready(n)
	h.await("what was aside", func() bool { _, runs := h.asideOf(0); return runs == 0 })
	if got := h.listed(ctx, n); len(got) != len(all) {
		t.Fatalf("RUN5: %d are listed of %d", len(got), len(all))
	}
	h.await("the file's end", func() bool { return len(h.runFilesOf(n)) == 0 })

	all = append(all, h.burst(ctx, n, 20)...)
	n.runs.EndSession(ctx)
	if blocks, runs := h.asideOf(0); blocks+runs != 0 {
		t.Fatalf("%d blocks in %d runs are left", blocks, runs)
	}
	if got := h.listed(ctx, n); len(got) != len(all) {
		t.Fatalf("%d are listed of %d", len(got), len(all))
	}
	if _, ok := n.runs.Take(48); ok {
		t.Fatal("RUN4: a block was handed out after the end")
	}
	for _, a := range all {
		if err := n.heap.Free(ctx, a); err != nil {
			t.Fatal(err)
		}
	}
}

// RUN5: where the file is lost, what may have been handed out stays, and all else comes back.
func TestStrandedRuns(t *testing.T) {
	t.Parallel()
	h := runHerd(t)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	n := h.nodes[0]
	all := h.burst(ctx, n, 50)
	h.vanish(n)
	if err := os.Remove(h.runFilesOf(n)[0]); err != nil {
		t.Fatal(err)
	}
	n = h.start(0, true)
	h.ready(n)
	h.await("what was aside", func() bool { _, runs := h.asideOf(0); return runs == 0 })
	got := h.listed(ctx, n)
	for _, a := range all {
		if !slices.Contains(got, a) {
			t.Fatalf("RUN5: %s was handed out and is gone", a)
		}
	}
	if more := len(got) - len(all); more > 3*message.MaxOpen {
		t.Fatalf("%d are listed of %d", len(got), len(all))
	}
}
