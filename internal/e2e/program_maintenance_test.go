//go:build long

package e2e

import (
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/preload/ctlsock"
)

// Programs on host 0 survive a crash of their own node, the removal of one node that stores their pages, and a restart of the other.
func TestProgramsSurviveMaintenance(t *testing.T) {
	needsPaging(t)
	t.Parallel()
	f := newFleet(t, 3, "--memory", "16MiB")
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	ctx := within(t, 5*time.Minute)
	c, err := client.Dial(ctx, f.address(0))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	d, err := c.Directory(ctx)
	if err != nil {
		t.Fatal(err)
	}
	h := hosting{live: &live{t: t}, heap: c.Heap, cluster: d.Settings.Cluster}
	verdict := func(want string) {
		t.Helper()
		f.await("the verdict "+want, func() bool {
			r, _ := c.Status(ctx)
			return strings.Contains(r.Verdict, want)
		})
	}
	session := func() uint64 {
		t.Helper()
		r, err := ctlsock.Report(ctx, h.socket(0), false, 0)
		h.check(err)
		return r.Session
	}
	private := h.paged()
	region, err := c.Map(ctx, "kept", 64<<10)
	h.check(err)
	shared := h.begin(0, compiled(t, "hand"))
	shared.want("open kept 0", region.Address.String())
	shared.want("store 8192 7", "7")

	before := session()
	f.kill(0)
	shared.want("load 8192", "7")
	f.start(0)
	f.ready(0)
	if after := session(); after != before {
		t.Fatalf("the restarted node has the mapd of session %d instead of %d", after, before)
	}

	f.stop(1)
	verdict("have paged out have only one copy")
	f.start(1)
	verdict("healthy")

	f.shell(0, "node remove 2")
	if status := f.wait(2); status != 0 {
		t.Fatalf("the removed node exited with status %d", status)
	}
	shared.want("load 8192", "7")
	f.stop(1) // it has the last copies
	verdict("no copy on another running node")
	f.start(1)
	verdict("healthy")

	shared.kill()
	f.stop(0) // the adopted mapd returns the pages
	f.stop(1)
	private.finishes()
}

// SWAP7: under a launcher, too, a removed node hands over its pages. Both nodes that had them at first are removed.
func TestPrivatePagesSurviveRemovals(t *testing.T) {
	h := host(t, "-n", "4")
	p := h.paged()
	h.must("node remove 2")
	h.must("node remove 1")
	p.finishes()
}
