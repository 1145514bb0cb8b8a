package client_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/node"
)

// testCluster is one node in this process that owns several companies.
type testCluster struct {
	t       *testing.T
	ctx     context.Context //nolint:containedctx // it lives for one test
	address string
}

func startCluster(t *testing.T, format, companies int, memory uint64) *testCluster {
	t.Helper()
	slow.Skip(t)
	listener := ok(net.Listen("tcp", "127.0.0.1:0"))(t)
	s := message.Settings{Cluster: "00000000000000ac", Version: format, Nodes: 1, Replicas: 1, Companies: companies, Memory: memory, Acks: "majority",
		Tick: 20, Election: 10, Heartbeat: 2, RegisterReplicas: 1, LogShards: 1, Executors: 1, ReplaceAfter: -1}
	n := ok(node.Start(node.Config{Settings: s, Hosts: make([]string, 1), Dir: t.TempDir(), Listener: listener, Log: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { n.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := &testCluster{t, ctx, listener.Addr().String()}
	n.SetPeers([]message.Node{{Address: c.address}}, nil)
	check(t, n.Ready(ctx))
	return c
}

func (c *testCluster) dial() *client.Conn {
	c.t.Helper()
	conn := ok(client.Dial(c.ctx, c.address))(c.t)
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// makeTable makes a table whose values have a type such as "int".
func (c *testCluster) makeTable(h *client.Conn, name, key, value string) {
	c.t.Helper()
	ok(h.MakeTable(c.ctx, message.Table{Name: name, Key: key, Types: []json.RawMessage{json.RawMessage(`"` + value + `"`)}}))(c.t)
}

// ok returns the result of a call, and ends the test if the call failed.
func ok[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
