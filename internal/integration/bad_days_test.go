package integration_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// awaitVerdict waits until the first line of `status` contains text, and returns the report.
func awaitVerdict(c *testcluster.Cluster, text string) (r health.Report) {
	c.T.Helper()
	defer func() { c.T.Log(r.Verdict) }()
	c.Wait("the verdict "+text, func() bool {
		r = testcluster.Must[health.Report](c.T)(c.Heap().Status(c.T.Context()))
		return strings.Contains(r.Verdict, text)
	})
	return r
}

// awaitFailure waits until a node asks to be stopped for a reason that contains text, and stops it.
func awaitFailure(c *testcluster.Cluster, id message.NodeID, text string) {
	c.T.Helper()
	select {
	case err := <-c.Nodes[id].Failed():
		if !strings.Contains(err.Error(), text) {
			c.T.Fatalf("node %s failed with %q, want %q", id, err, text)
		}
	case <-time.After(10 * time.Second):
		c.T.Fatalf("node %s keeps running, want the failure %q", id, text)
	}
	c.Stop(id)
}

func expectRefusal(t *testing.T, err error, code message.Code, text string) {
	t.Helper()
	if message.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %s with %q", err, code, text)
	}
}

func mallocMany(c *testcluster.Cluster, n int, size uint64) {
	c.T.Helper()
	for range n {
		testcluster.Must[message.Allocation](c.T)(c.Heap().Malloc(c.T.Context(), size))
	}
}

func TestHungDiskOfAnIdleNodeIsReported(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5)
		if r := awaitVerdict(c, "healthy: "); r.Cluster.Tolerates != 1 {
			t.Errorf("five nodes with three replicas tolerate %d failures", r.Cluster.Tolerates)
		}
		time.Sleep(time.Minute)
		c.Nodes[4].SetFaults(faults.View{DiskSlow: time.Hour})
		time.Sleep(10 * time.Second)
		r := testcluster.Must[health.Report](t)(c.Heap().Status(t.Context()))
		if r.State != health.Degraded || r.Cluster.Tolerates != 0 || !strings.Contains(r.Verdict, "the disk of node 4 has not responded") {
			t.Errorf("%s; tolerates %d", r.Verdict, r.Cluster.Tolerates)
		}
		c.Nodes[4].SetFaults(faults.View{})
		awaitVerdict(c, "healthy: ")
	})
}

func TestReplicaThatLacksOneEntryForLongIsReported(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		if err := c.Heap().Lead(t.Context(), 1, 0); err != nil {
			t.Fatal(err)
		}
		c.Nodes[2].SetFaults(faults.View{DiskSlow: 4 * time.Second}) // too short for the probe
		mallocMany(c, 3, 64)
		time.Sleep(message.HealthyLag + time.Second)
		if r := testcluster.Must[health.Report](t)(c.Heap().Status(t.Context())); r.State != health.Degraded || r.Cluster.Tolerates != 0 || r.Companies[1].Why != "node 2 catching up" {
			t.Errorf("%s; tolerates %d", r.Verdict, r.Cluster.Tolerates)
		}
		c.Nodes[2].SetFaults(faults.View{})
		awaitVerdict(c, "healthy: ")
	})
}

func TestDeletedDataDirectoryStopsTheNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		time.Sleep(time.Minute)
		if err := os.Rename(c.Dir(2), c.Dir(2)+".moved"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if err := os.Rename(c.Dir(2)+".moved", c.Dir(2)); err != nil { // so that it can shut down in this process
			t.Fatal(err)
		}
		awaitFailure(c, 2, "were deleted or moved while it was running")
	})
}

func TestNearlyFullDiskRefusesGrowth(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, h := t.Context(), c.Dial(0)
		table := client.TableOf[string, string](h.Heap, "t")
		if _, err := h.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}); err != nil {
			t.Fatal(err)
		}
		a := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 1<<20))
		if err := table.Put(ctx, "old", "value"); err != nil {
			t.Fatal(err)
		}

		c.LowDisks.Store(message.NodeID(2), true)
		awaitVerdict(c, "degraded: the disk of node 2 is nearly full")
		time.Sleep(time.Second)
		err := table.Put(ctx, "new", strings.Repeat("x", 200<<10))
		expectRefusal(t, err, message.OutOfMemory, "the disk of node 2 is nearly full")
		_, err = h.Malloc(ctx, 1<<20)
		expectRefusal(t, err, message.OutOfMemory, "the disk of node 2 is nearly full")
		if err := table.Put(ctx, "old", "other"); err != nil {
			t.Fatal(err)
		}
		if err := cmp.Or(table.Remove(ctx, "old"), h.Free(ctx, a.Address)); err != nil {
			t.Fatal(err)
		}

		c.Stop(2) // a dead node cannot end its alarm
		c.Wait("space without node 2", func() bool { _, err := h.Malloc(ctx, 1<<20); return err == nil })
		c.LowDisks.Clear()
		c.Start(2)
		awaitVerdict(c, "healthy: ")
		time.Sleep(time.Second)
		if err := table.Put(ctx, "new", strings.Repeat("x", 200<<10)); err != nil {
			t.Fatal(err)
		}
	})
}

// withMemory returns a cluster of three nodes, and a function that restarts a node with another --memory.
func withMemory(t *testing.T, options ...testcluster.Option) (*testcluster.Cluster, func(message.NodeID, uint64)) {
	c := testcluster.New(t, 3, options...)
	return c, func(id message.NodeID, size uint64) {
		if c.Nodes[id] != nil {
			c.Stop(id)
		}
		c.Memory = size
		c.Start(id)
	}
}

func TestMemoryCanBeChanged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, restart := withMemory(t)
		mallocMany(c, 1, 60<<20)
		_, err := c.Heap().Malloc(t.Context(), 100<<20)
		expectRefusal(t, err, message.OutOfMemory, "cannot allocate")
		for id := range message.NodeID(3) {
			restart(id, 256<<20)
			c.Ready(c.Nodes[id])
		}
		time.Sleep(time.Second)
		mallocMany(c, 1, 100<<20)

		restart(1, 64<<20)
		awaitFailure(c, 1, "cannot reduce the --memory of node 1 to 64MiB: company ")
		restart(1, 0)
		if r := awaitVerdict(c, "healthy: "); r.Cluster.Memory != 256<<20 || r.Cluster.MaxMemory != 0 {
			t.Errorf("after a refused change: %+v", r.Cluster)
		}
		restart(1, 255<<20)
		c.WaitDirectory("the smaller memory", func(d *message.Directory) bool { return d.Memory(1) == 255<<20 && d.Companies[1].Capacity == 85<<20 })
	})
}

func TestRemovalIsRefusedIfTheDataWouldNotFit(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h := c.Dial(0)
		a := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 72<<20)) // of 85 MiB with four nodes, and 64 MiB with three
		_, err := h.Control.RemoveNode(ctx, 3, func(string) {})
		expectRefusal(t, err, message.OutOfMemory, "but its capacity would be 16")
		if err := h.Free(ctx, a.Address); err != nil {
			t.Fatal(err)
		}
		testcluster.Must[message.Removal](t)(h.Control.RemoveNode(ctx, 3, func(string) {}))
	})
}

func TestRevokedClientLearnsWhy(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		entry := func(token string) []byte { sum := sha256.Sum256([]byte(token)); return sum[:] }
		guard := auth.NewGuard([][]byte{entry("stays"), entry("revoked")})
		c := testcluster.Start(t, testcluster.Config{Nodes: 1, Node: func(cfg *node.Config) { cfg.Guard = guard }})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		options := c.Options()
		options.Token = "revoked"
		h := testcluster.Must[*client.Conn](t)(client.DialWith(ctx, c.Address(0), options))
		defer h.Close()
		guard.Replace([][]byte{entry("stays")})
		time.Sleep(time.Second)
		_, err := h.Decided(ctx)
		expectRefusal(t, err, message.Unavailable, "node 0 refuses this client's connection")
		t.Log(err)
	})
}
