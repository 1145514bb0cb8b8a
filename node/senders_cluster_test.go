package node_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Clients may not send the cluster's internal directory operations, either directly or through another node.
func TestClientsCannotChangePlacement(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.ReplaceAfter(time.Minute))
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		before := h.Any().CachedDirectory()
		owner := before.Company(1).Owners[0]
		planned := message.New(message.REGCHANGE)
		planned.Data, planned.Value = message.JSON([]message.NodeID{0}), 1
		size := message.New(message.CAPACITY)
		size.Company, size.Value = 1, 4096
		dismiss := message.New(message.DISMISS)
		dismiss.Value = 1
		describing := func(op message.Op, v any) *message.Message {
			m := message.New(op)
			m.Data = message.JSON(v)
			return m
		}
		for _, m := range []*message.Message{
			describing(message.REPLACE, message.Move{Company: 1, Node: message.NoNode, Replica: owner.Replica}),
			describing(message.MOVE, message.Move{Company: 1, Node: message.NoNode, From: owner.Replica, Epoch: before.Epoch}),
			describing(message.FOUND, message.Company{ID: 9, Owners: []message.Owner{{Node: 0}}}),
			describing(message.RETIRE, message.Node{ID: 1, Incarnation: 7}),
			describing(message.BOOT, message.Node{ID: 1, Boot: 99, Address: "127.0.0.1:1"}),
			planned, size, dismiss, message.New(message.REGDONE), message.New(message.GONE), message.New(message.GOSSIP),
		} {
			for entry := range message.NodeID(2) {
				c, err := transport.New(transport.Config{Self: message.NoNode, Dial: h.Clients.Dial})
				if err != nil {
					t.Fatal(err)
				}
				c.SetPeers(map[message.NodeID]transport.Peer{entry: {Address: h.Nodes[entry].Status().Address}})
				var a *message.Message
				h.Wait("an answer", func() bool { // after a stall, a node rejects requests without inspecting them
					again := *m
					if a, err = c.Call(ctx, 0, &again, nil); err != nil {
						return message.CodeOf(err) != message.Unavailable
					}
					return a.Status != message.Unavailable
				})
				if err != nil || a.Status != message.Forbidden {
					t.Errorf("%s through node %s: %v, %v", m.Op, entry, a, err)
				}
				_ = c.Close()
			}
		}
		// A peer that identifies itself as the launcher may dismiss nodes. Users may add nodes and choose where registers are
		// stored.
		for _, launcher := range []bool{false, true} {
			c, err := client.Connect(before, 0, nil, nil, client.Options{Launcher: launcher, Dial: h.Clients.Dial})
			if err != nil {
				t.Fatal(err)
			}
			c.SetPeers(h.Peers())
			if err := membership.Dismiss(ctx, c.RPC, 99); message.CodeOf(err) != map[bool]message.Code{false: message.Forbidden, true: message.NoSuchNode}[launcher] {
				t.Errorf("launcher %v: %v", launcher, err)
			}
			_ = c.Close()
		}
		c := h.Dial(1)
		if id, err := membership.Admit(ctx, c.RPC, message.Node{Key: 3}); err != nil || id != 3 {
			t.Errorf("admitted as %s, %v", id, err)
		}
		if err := c.RPC.Change(ctx, message.REGCHANGE, []message.NodeID{0, 1, 2}); err != nil {
			t.Error(err)
		}
	})
}
