package e2e

import (
	"context"
	byteorder "encoding/binary"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// What was acknowledged survives power failures in each store, whichever way they are requested.
func TestPowerFailureKeepsAcknowledgedData(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	l := start(t, "-n", "3", "--data", t.TempDir())
	at := l.must("m 100").Address
	l.must("w " + at + " 5 first")
	l.must("snap")
	l.must("w " + at + " 6 second")
	l.must("reg w 7 kept")
	l.must("kill all --power --for 10ms")
	if b := string(l.must("r " + at + " 6").Data); b != "second" {
		t.Errorf("read %q", b)
	}

	l.must("pause 1")
	l.must("kill 1 --power")
	if a := l.do("kill 1 --power"); a.Error.Code != "already_dead" {
		t.Errorf("a second power failure: %+v", a)
	}
	l.until("the power failure among the events", func() bool {
		_, b := l.http(0, "GET", "/v1/picture", "")
		return strings.Contains(b, "node 1 killed (power failure)")
	})
	l.must("revive 1")
	if status, b := l.http(0, "POST", "/v1/nodes/2/kill?timeout=15s", `{"power":true}`); status != 200 || l.must("nodes").Nodes[2].State != "dead" {
		t.Fatalf("over HTTP: %d %s", status, b)
	}
	l.must("revive 2")

	// A client without the launcher's port sends the order through nodes, which die with it.
	c := l.dial(0)
	remote := client.NewControl("", client.Options{})
	remote.SetNodes(c)
	if err := remote.FailPowerAll(t.Context(), 10*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if status, b := l.http(1, "GET", "/read/7?timeout=15s", ""); status != 200 || !strings.Contains(b, "kept") {
		t.Errorf("the register: %d %s", status, b)
	}
	l.must("snap restore last --yes")
	if b := string(l.must("r " + at + " 5").Data); b != "first" {
		t.Errorf("the snapshot has %q", b)
	}
	if a := l.do("kill all"); a.Error.Code != "invalid_argument" {
		t.Errorf("kill all without --power: %+v", a)
	}
}

// A change whose reply is dropped is done, and repeating it does it no second time.
func TestDroppedReplies(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3")
	at := l.must("m 8").Address
	sum := func() uint64 { return byteorder.LittleEndian.Uint64(l.must("r " + at + " 8").Data) }
	add := func(node int) error {
		req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+l.must("nodes").Nodes[node].HTTP+"/v1/memory/"+at+"/add?timeout=30s", strings.NewReader(`{"delta":1}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Idempotency-Key", "one")
		resp, err := http.DefaultClient.Do(req)
		if err == nil {
			if resp.Body.Close(); resp.StatusCode != 200 {
				t.Fatalf("node %d: status %d", node, resp.StatusCode)
			}
		}
		return err
	}
	if status, b := l.http(0, "POST", "/v1/faults", `{"fault":"drop replies 0 100%"}`); status != 201 || !strings.Contains(b, `"kind":"drop replies"`) {
		t.Fatalf("%d %s", status, b)
	}
	if err := add(0); err == nil || sum() != 1 {
		t.Fatalf("want no response and the sum 1, got %v and %d", err, sum())
	}
	if err := add(1); err != nil || sum() != 1 {
		t.Fatalf("repeated at another node: %v, sum %d", err, sum())
	}
	if status, b := l.http(0, "DELETE", "/v1/faults", ""); status != 200 || add(0) != nil {
		t.Fatalf("healing at the faulty node: %d %s", status, b)
	}

	c := l.dial(0)
	address, err := message.ParseAddr(at)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for node := range 3 {
		l.must(fmt.Sprintf("drop replies %d 100%%", node))
	}
	const adds = 10
	var clients sync.WaitGroup
	returned := make(chan uint64, adds)
	for range adds {
		clients.Go(func() {
			old, err := c.FetchAdd(ctx, address, 1)
			if err != nil {
				t.Error(err)
			}
			returned <- old
		})
	}
	l.until("all adds to be done", func() bool { return sum() >= 1+adds })
	if len(returned) > 0 {
		t.Error("a client got a reply")
	}
	l.must("heal drop")
	clients.Wait()
	olds := map[uint64]bool{}
	for range adds {
		olds[<-returned] = true
	}
	if len(olds) != adds || sum() != 1+adds {
		t.Errorf("%d adds returned %v, and the sum is %d", adds, olds, sum())
	}
}
