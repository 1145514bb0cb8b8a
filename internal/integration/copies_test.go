package integration_test

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// maintained is a cluster with snapshots, whose disks and nodes a test replaces.
type maintained struct {
	*testcluster.Cluster
	snapshots []string // oldest first
}

func newMaintained(t *testing.T, nodes, count int) *maintained {
	slow.Skip(t)
	c := &maintained{}
	c.Cluster = testcluster.Start(t, testcluster.Config{Nodes: nodes, HTTP: true, Options: []testcluster.Option{testcluster.Companies(1)}, Node: func(cfg *node.Config) {
		if cfg.Join || int(cfg.ID) >= nodes {
			cfg.Faults = slowLinks()
		}
	}})
	a := testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 100))
	for range count {
		testcluster.Must[uint64](t)(c.Heap().WriteAt(t.Context(), []byte(rand.Text()), a.Address))
		c.snap()
	}
	return c
}

func (c *maintained) snap() {
	c.snapshots = append(c.snapshots, testcluster.Must[snapshots.CreateResult](c.T)(c.Heap().Snap(c.T.Context(), "")).ID)
}

// slowLinks makes fetching the snapshots take much longer than catching up with Raft.
func slowLinks() faults.View {
	links := map[message.NodeID]faults.Link{}
	for other := range message.NodeID(6) {
		links[other] = faults.Link{Delay: 80 * time.Millisecond}
	}
	return faults.View{Links: links}
}

func (c *maintained) replaceDisk(id message.NodeID) {
	c.Stop(id)
	c.must(c.Wipe(c.T.Context(), id))
	c.Restart(id)
}

func (c *maintained) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *maintained) status() health.Report {
	return testcluster.Must[health.Report](c.T)(c.Heap().Status(c.T.Context()))
}

func (c *maintained) awaitVerdict(text string) (r health.Report) {
	c.T.Helper()
	c.Wait("the verdict "+text, func() bool {
		time.Sleep(200 * time.Millisecond)
		r = c.status()
		return strings.Contains(r.Verdict, text)
	})
	return r
}

func (c *maintained) awaitReady(id message.NodeID) {
	c.T.Helper()
	api := c.API()
	c.Wait("/readyz", func() bool { return api.Send(int(id), "GET /readyz").Code == http.StatusOK })
}

// remove does what `node remove` does.
func (c *maintained) remove(id message.NodeID) error {
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	conn := c.Dial(id + 1)
	return control.WhileAvailable(wait.WithStepTimeout(ctx, 5*time.Second), conn.Status, id, func(ctx context.Context) error {
		_, err := conn.Control.RemoveNode(ctx, id, nil)
		return err
	})
}

// wantCopies checks the number of copies of every snapshot, without waiting for more.
func (c *maintained) wantCopies(want int) {
	c.T.Helper()
	for _, k := range testcluster.Must[[]snapshots.Status](c.T)(c.Heap().KeptSnapshots(c.T.Context())) {
		if k.Copies < want {
			c.T.Fatalf("snapshot %.8s has %d copies, want %d", k.ID, k.Copies, want)
		}
	}
}

func (c *maintained) readAll() {
	for _, id := range c.snapshots {
		testcluster.Must[snapshots.File](c.T)(c.Heap().SaveSnapshot(c.T.Context(), io.Discard, id, "", nil))
	}
}

func TestCopiesSurviveNewDisks(t *testing.T) {
	slow.Thorough(t)
	for name, await := range map[string]func(*maintained, message.NodeID){
		"status": func(c *maintained, _ message.NodeID) { c.awaitVerdict("healthy") },
		"readyz": (*maintained).awaitReady,
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c := newMaintained(t, 3, 16)
			for id := range message.NodeID(3) {
				c.replaceDisk(id)
				await(c, id)
				c.wantCopies(3)
				c.Nodes[id].SetFaults(faults.View{})
			}
			c.readAll()
		})
	}
}

func TestCopiesArriveNewestFirst(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 3, 8)
		c.replaceDisk(2)
		var all []snapshots.Status
		c.Wait("the first copy", func() bool {
			all, _ = c.Heap().KeptSnapshots(t.Context())
			return slices.ContainsFunc(all, func(k snapshots.Status) bool { return k.Copies == 3 })
		})
		if all[0].Copies != 2 || all[7].Copies != 3 {
			t.Errorf("the oldest has %d copies, and the newest %d", all[0].Copies, all[7].Copies)
		}
	})
}

func TestCopiesSurviveNewNodes(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 3, 16)
		for id := range message.NodeID(3) {
			c.Join(uint64(id) + 1)
			c.must(c.remove(id))
			c.Stop(id)
			c.wantCopies(3)
			c.Nodes[id+3].SetFaults(faults.View{})
		}
		c.readAll()
	})
}

func TestCopiesOfEarlierReceiptsSurviveNewDisks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 3, 1)
		asked, got := client.WithReceipts(t.Context())
		for range 2 {
			testcluster.Must[message.Allocation](t)(c.Heap().Malloc(asked, 100))
			testcluster.Must[snapshots.RestoreResult](t)(c.Heap().Restore(t.Context(), c.snapshots[0]))
		}
		for id := range message.NodeID(3) {
			c.replaceDisk(id)
			c.awaitVerdict("healthy")
			c.Nodes[id].SetFaults(faults.View{})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		proven(ctx, c.Cluster, testcluster.Must[[]byte](t)(c.Heap().Keys(t.Context())), got.Leaves())
	})
}

func TestCopiesThatAreLostBlockNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 3, 1)
		for id := range message.NodeID(3) {
			c.Stop(id)
			c.ExpectDamage(id)
			c.must(os.RemoveAll(filepath.Join(c.Dir(id), "snapshots")))
		}
		for id := range message.NodeID(3) {
			c.Restart(id)
		}
		c.AwaitStart()
		r := c.awaitVerdict("no complete copy is left of snapshot " + c.snapshots[0][:8])
		if r.State != health.Degraded || !strings.Contains(strings.Join(r.Warnings, "\n"), "`snap rm ID`") {
			t.Errorf("%s: %q", r.Verdict, r.Warnings)
		}
		c.awaitReady(1)
		c.Join(1)
		c.must(c.remove(0))
		c.Stop(0)
		c.must(c.Heap().DropSnapshot(t.Context(), c.snapshots[0]))
		c.awaitVerdict("healthy")
	})
}

// The former owner keeps the only copy, and stays, until the new one has space for it.
func TestCopiesThatDoNotFitStopARemoval(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 1, 2)
		c.LowDisks.Store(message.NodeID(1), true)
		c.Join(1)
		if err := c.remove(0); message.CodeOf(err) != message.Unavailable || !strings.Contains(err.Error(), "disk space") {
			t.Fatalf("the removal ended with %v; %s", err, c.status().Verdict)
		}
		c.awaitVerdict("node 1 cannot copy snapshot")
		c.Stop(1)
		c.Restart(1)
		c.awaitReady(1)
		c.LowDisks.Clear()
		c.WaitDirectory("node 0 to leave", func(d *message.Directory) bool { return d.Node(0).Gone })
		c.Stop(0)
		c.readAll()
	})
}

// The client cannot reach node 2, which therefore has to fetch each manifest after the snapshot is listed.
func TestCopiesOfNewSnapshotsDoNotDegrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 3, 0)
		// Unlike Dial, Connect has no address through which it could relay to node 2.
		d := testcluster.Must[*message.Directory](t)(c.Heap().Directory(t.Context()))
		conn := testcluster.Must[*client.Conn](t)(client.Connect(d, 0, nil, nil, c.Options()))
		defer conn.Close()
		conn.SetPeers(c.Peers())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for id := range message.CompanyID(2) {
			c.must(conn.Lead(ctx, id, 0))
		}
		c.Nodes[2].SetFaults(slowLinks())
		for range 3 {
			c.Network.Block(c.Clients, c.Host(2), true)
			testcluster.Must[snapshots.CreateResult](t)(conn.Snap(ctx, ""))
			c.Wait("node 2 to lack the snapshot", func() bool { return len(c.Nodes[2].Status().Missing) > 0 })
			if r := c.status(); r.State != health.Healthy || r.Cluster.Tolerates != 1 {
				t.Fatalf("%s; %s", r.Verdict, r.Cluster.ToleranceText())
			}
			c.Network.Block(c.Clients, c.Host(2), false)
			if w := c.API().Send(2, "GET /readyz"); w.Code != http.StatusOK {
				t.Fatal(w.Body)
			}
		}
	})
}

// SERVICE4: a new service, or a new file in the data directory, fails this test until somebody has decided who reports its copies.
func TestCopiesAreReportedByEveryService(t *testing.T) {
	// Their state is in Raft or in registers, which "core" reports, or means nothing on another node.
	storeNothing := []string{
		"balancer", "compare", "controlplane", "discovery", "documents", "earlier runs", "fence", "holder", "injector", "jobs",
		"key views", "lessor", "lockqueue", "mappings", "master", "names", "packer", "pagers", "paths", "placement",
		"raft state", "rebalance", "recorder", "registers", "repair", "resources", "runs", "status watch", "transfers", "upgrade",
	}
	reportedBy := map[string]string{"raft": "core", "journal": "core", "registers": "core", "snapshots": "snapshots", "receipts": "receipts"}
	private := []string{"elections.json", "identity.json", "lock", "receipts.syncs", "signing.key", "snapshots.syncs", "starts.json", "unflushed.json"}
	testcluster.Run(t, func(t *testing.T) {
		c := newMaintained(t, 1, 1)
		asked, _ := client.WithReceipts(t.Context())
		testcluster.Must[message.Allocation](t)(c.Heap().Malloc(asked, 100))
		reports := map[string]bool{}
		for _, s := range *testcluster.Field[[]service.Service](c.Any(), "services", "all") {
			if reports[s.Name] = s.Missing != nil; reports[s.Name] == slices.Contains(storeNothing, s.Name) {
				t.Errorf("service %q must either have a Missing hook, or be listed as storing nothing", s.Name)
			}
		}
		c.Stop(0)
		for _, f := range testcluster.Must[[]os.DirEntry](t)(os.ReadDir(c.Dir(0))) {
			if !reports[reportedBy[f.Name()]] && !slices.Contains(private, f.Name()) {
				t.Errorf("no service reports the missing copies of %q", f.Name())
			}
		}
	})
}
