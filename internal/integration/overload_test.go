package integration_test

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Virtual time knows no processor, so the network between the nodes, or a disk, limits what these clusters can serve.

// wantOverloadEndured offers ten times the best rate of a request.
func wantOverloadEndured(t *testing.T, request func(ctx context.Context, n int) error) {
	t.Helper()
	cfg := bench.OverloadConfig{Request: request, Clients: []int{32}, Warmup: time.Second / 2, Length: 3 * time.Second}
	r := ok(bench.Overload(t.Context(), cfg))(t)
	t.Logf("%+v", r)
	if r.Offered < 9*r.Best || r.Completed < 0.8*r.Best || !r.Recovered || r.Recovery > 1 {
		t.Errorf("got %+v; want 80%% of the best rate, and a recovery within a second", r)
	}
}

// The leader's queue could hold several seconds of these writes. They come from its own client, as those over HTTP do.
func TestOverloadWithWrites(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := &slowCluster{t: t, Cluster: testcluster.Start(t, testcluster.Config{
			Nodes:   3,
			Network: memnet.NewWide(20<<20, []time.Duration{time.Millisecond}),
			Options: []testcluster.Option{testcluster.Companies(1)},
		})}
		data := make([]byte, 512<<10)
		block := ok(c.Heap().Malloc(t.Context(), uint64(len(data))))(t).Address
		leader, _ := c.leader()

		wantOverloadEndured(t, func(ctx context.Context, _ int) error {
			_, err := c.Nodes[leader].Heap().WriteAt(ctx, data, block)
			return err
		})
	})
}

// The queue stays short, because the company refuses the edits that exceed the work budget of an entry.
func TestOverloadWithEdits(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := startSlowCluster(t, 0, func(s *message.Settings) { s.Thresholds.EntryWorkBytes = 64 << 10 })
		conns := []*client.Conn{c.Dial(0), c.Dial(1), c.Dial(2)}
		entry := client.DocumentEntry{ID: "large", Body: json.RawMessage(`{"text":"` + strings.Repeat("x", 16<<10) + `"}`)}
		ok(conns[0].MakeNamespace(t.Context(), "n", message.Pager{}))(t)
		ok(conns[0].PutDocument(t.Context(), "n/d", &client.Document{Entries: []client.DocumentEntry{entry}}, client.AnyVersion))(t)
		c.sync.Store(new(func(message.NodeID) time.Duration { return 20 * time.Millisecond }))

		wantOverloadEndured(t, func(ctx context.Context, n int) error {
			small := client.DocumentEntry{ID: "small", Body: json.RawMessage(`{"n":` + strconv.Itoa(n) + `}`)}
			edit := &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: small}}}
			_, err := conns[n%len(conns)].EditDocument(ctx, "n/d", edit, client.AnyVersion)
			return err
		})
	})
}

// The replies wait for the client's connection.
func TestOverloadWithReads(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		const size = 512 << 10
		c := testcluster.Start(t, testcluster.Config{Nodes: 1, Network: memnet.NewWide(20<<20, []time.Duration{time.Millisecond})})
		conn := c.Dial(0)
		block := ok(conn.Malloc(t.Context(), size))(t).Address

		wantOverloadEndured(t, func(ctx context.Context, _ int) error {
			read := message.New(message.READ) // ReadAt would need a buffer for each waiting request
			read.Address = block
			read.Size = size
			company, _ := block.Company()
			_, err := conn.RPC.Ask(ctx, company, read)
			return err
		})
	})
}
