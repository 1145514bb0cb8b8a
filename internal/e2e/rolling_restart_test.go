//go:build long

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// addresses returns the message addresses of all hosts.
func (f *fleet) addresses() []string { return strings.Split(f.peers(), ",") }

// leadersAreSpread reports whether every node leads a company of the heap.
func leadersAreSpread(t *testing.T, h *client.Heap, nodes int) bool {
	companies, err := h.Companies(within(t, requestLimit))
	leads := map[message.NodeID]int{}
	for _, c := range companies {
		if c.ID != 0 && c.Leader != nil {
			leads[*c.Leader]++
		}
	}
	return err == nil && len(leads) == nodes
}

// beginUpload starts a PUT of 8 bytes, and returns once its handler waits for the body. finish sends that.
func beginUpload(t *testing.T, url string, a message.Addr) (finish func() (status int)) {
	host := strings.TrimPrefix(url, "http://")
	c, err := net.Dial("tcp", host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	fmt.Fprintf(c, "PUT /v1/memory/%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 8\r\nExpect: 100-continue\r\n\r\n", a, host)
	replies := bufio.NewReader(c)
	status := func() int {
		reply, err := http.ReadResponse(replies, nil)
		if err != nil {
			t.Fatal(err)
		}
		return reply.StatusCode
	}
	if got := status(); got != http.StatusContinue {
		t.Fatalf("status %d before the body", got)
	}
	return func() int {
		_, _ = io.WriteString(c, "uploaded") // a failure shows in the reply
		return status()
	}
}

func TestRollingRestart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "--memory", "16MiB")
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	load := startLoad(t, f.addresses(), f.url(0))
	ctx := within(t, 5*time.Minute)
	block, err := load.conns[0].Malloc(ctx, 3*message.PageSize)
	if err != nil {
		t.Fatal(err)
	}

	target, err := load.conns[0].Malloc(ctx, 8)
	if err != nil {
		t.Fatal(err)
	}

	for i := range 3 {
		next := (i + 1) % 3
		load.postTo(f.url(next))
		load.progress(f)
		if _, err := load.conns[i].Lease(ctx, block.Address, "r", 30*time.Second); err != nil {
			t.Fatal(err)
		}
		finish := beginUpload(t, f.url(i), target.Address)
		_ = f.running[i].Process.Signal(syscall.SIGTERM)
		f.await("/readyz to fail", func() bool { return f.probe(i, "/readyz") != http.StatusOK })
		if status := finish(); status/100 != 2 {
			t.Errorf("an upload to the draining host %d ended with status %d", i, status)
		}
		if status := f.wait(i); status != 0 || !strings.Contains(f.log(i), "drained") {
			t.Fatalf("host %d exited with status %d, and should have drained", i, status)
		}
		if leases, err := load.conns[next].Leases(ctx); err != nil || len(leases) > 0 {
			t.Errorf("leases after host %d has stopped: %v, %v", i, leases, err)
		}
		load.progress(f)
		f.start(i)
		f.ready(i)
	}
	f.await("leadership to spread", func() bool { return leadersAreSpread(t, load.conns[0].Heap, 3) })
	load.judge()

	// A second signal ends the wait for a request.
	beginUpload(t, f.url(0), block.Address)
	_ = f.running[0].Process.Signal(syscall.SIGTERM)
	f.awaitLog(0, "draining")
	f.stop(0)
	if !strings.Contains(f.log(0), "second signal") {
		t.Error("host 0 ignored the second signal")
	}

	// The others stop together, although neither has a successor.
	for _, i := range []int{1, 2} {
		_ = f.running[i].Process.Signal(syscall.SIGTERM)
	}
	if one, two := f.wait(1), f.wait(2); one != 0 || two != 0 {
		t.Errorf("exit statuses %d and %d", one, two)
	}
}
