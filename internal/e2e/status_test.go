//go:build long

package e2e

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
)

// expectRun runs the program, and checks its exit status and output.
func expectRun(t *testing.T, status int, text string, args ...string) string {
	t.Helper()
	said, got := command(t, args...)
	if got != status || !strings.Contains(said, text) {
		t.Fatalf("dmalloc %s: got status %d, want %d and %q:\n%s", strings.Join(args, " "), got, status, text, said)
	}
	return said
}

// One client stays open while the cluster degrades, stops, and returns at other addresses.
func TestStatusAndAddressLists(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	f := newFleet(t, 3, "--replace-after", "never")
	oldNetwork, oldPeers := f.network, f.peers()
	f.renumber()
	newNetwork, newPeers := f.network, f.peers()
	f.network = oldNetwork

	said := expectRun(t, exitNoCluster, `"code":"unavailable"`, "status", "--connect", oldPeers, "-o", "json")
	for i := range 3 {
		if !strings.Contains(said, f.address(i)) {
			t.Errorf("the error omits %s: %s", f.address(i), said)
		}
	}
	f.start(0, 1, 2)
	expectRun(t, exitOK, "3 of 3 nodes reachable", "status", "--connect", silent.Addr().String()+","+oldPeers, "--wait", "2m")

	expectRun(t, exitOK, "3 of 3 nodes reachable", "status", "--data", f.data(1), "--wait", "2m")
	expectRun(t, exitUsage, "standalone node", "down", "--data", f.data(1))

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := client.Dial(ctx, oldPeers+","+newPeers)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	a, err := c.Malloc(ctx, 8)
	if err != nil {
		t.Fatal(err)
	}
	write := func(when string) {
		t.Helper()
		if _, err := c.Write(ctx, []byte("x"), a.Address); err != nil {
			t.Fatalf("write %s: %v", when, err)
		}
	}
	awaitStatus := func(want int, text string) {
		t.Helper()
		f.await(text, func() bool {
			said, status := command(t, "status", "--connect", oldPeers, "-o", "json")
			return status == want && strings.Contains(said, text)
		})
	}
	home := int(c.Home())
	f.kill(home)
	write("without the first node")
	awaitStatus(exitDegraded, `"state":"degraded"`)
	f.kill((home + 1) % 3)
	awaitStatus(exitUnavailable, `"state":"unavailable"`)
	expectRun(t, exitOK, "unavailable", "shell", "--connect", oldPeers, "-c", "status")
	f.kill((home + 2) % 3)

	f.network = newNetwork
	f.start(0, 1, 2)
	write("after all addresses changed")
}

func TestStatusRefusesTwoClusters(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	a, b := newFleet(t, 1), newFleet(t, 1)
	a.start(0)
	b.start(0)
	for _, f := range []*fleet{a, b} {
		expectRun(t, exitOK, "reachable", "status", "--connect", f.peers(), "--wait", "2m")
	}
	a.await("the refusal", func() bool { // a node that is slow to answer counts as unreachable
		said, status := command(t, "status", "--connect", a.peers()+","+b.peers())
		return status == exitUsage && strings.Contains(said, "different clusters: "+a.peers())
	})
}
