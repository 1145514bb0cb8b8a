package node_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport"
	"dmalloc/message"
	"dmalloc/node"
)

// released simulates a node that runs a released program: it announces no format and does not know FORMAT.
type released struct {
	*transport.Transport
	h  *testcluster.Cluster
	me message.Node
}

// askDirectory sends a request without a format to the directory's leader, and returns its answer.
func askDirectory(h *testcluster.Cluster, from *transport.Transport, op message.Op, data any) (a *message.Message) {
	h.T.Helper()
	from.SetDirectory(h.Any().CachedDirectory())
	m := message.New(op)
	m.Data = message.JSON(data)
	h.Wait("an answer to "+op.String(), func() bool {
		ctx, cancel := context.WithTimeout(h.T.Context(), 5*time.Second)
		defer cancel()
		leader, _, known := h.Any().Owners().Replica(0).Leader()
		if !known {
			return false
		}
		var err error
		a, err = from.Call(ctx, leader, m, nil)
		return err == nil && a.Status != message.NotLeader && a.Status != message.Retry && a.Status != message.Unavailable
	})
	return a
}

func newTransport(h *testcluster.Cluster, c transport.Config) *transport.Transport {
	c.Dial = h.Clients.Dial
	tr, err := transport.New(c)
	if err != nil {
		h.T.Fatal(err)
	}
	h.T.Cleanup(func() { _ = tr.Close() })
	return tr
}

func admitReleased(h *testcluster.Cluster) *message.Message {
	return askDirectory(h, newTransport(h, transport.Config{Self: message.NoNode}), message.ADMIT, message.Node{Key: 7})
}

// startReleased returns a node for an admitted ID. Programs of format 5 have a signing key, and older ones have none.
func startReleased(h *testcluster.Cluster, id uint64, signs string) *released {
	l := h.Listen()
	r := &released{h: h, me: message.Node{ID: message.NodeID(id), Address: l.Addr().String(), Signs: signs}}
	r.Transport = newTransport(h, transport.Config{Self: r.me.ID, Cluster: node.ParseClusterID(h.Settings.Cluster), Listener: l,
		Handle: func(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
			reply(m.Answer(message.InvalidArgument, "unknown operation"))
		}})
	h.WaitDirectory("the new node", func(d *message.Directory) bool { return d.Node(r.me.ID) != nil })
	return r
}

func (r *released) boot() *message.Message {
	r.me.Boot++
	return askDirectory(r.h, r.Transport, message.BOOT, r.me)
}

func TestOlderProgramCannotJoin(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		if a := admitReleased(h); a.Status != message.InvalidArgument || !strings.Contains(a.Text, "formats up to 5") {
			t.Errorf("ADMIT without a format: %v", a)
		}
		h.Join(8)
	})
}

// ADMIT does not tell programs of formats 4 and 5 apart, but BOOT does.
func TestProgramOfFormat4IsRefusedAndRemoved(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Format(5))
		old := startReleased(h, admitReleased(h).Value, "")
		if a := old.boot(); a.Status != message.Corrupt || !strings.Contains(a.Text, "formats up to 4") {
			t.Fatalf("BOOT of format 4: %v", a)
		}
		h.WaitDirectory("its removal", func(d *message.Directory) bool { return d.Node(old.me.ID).Gone })
	})
}

func TestUpgradeWaitsForOlderMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Format(5))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Heap()
		old := startReleased(h, admitReleased(h).Value, "key")
		if a := old.boot(); a.Status != message.Done {
			t.Fatalf("a program of format 5 in a cluster of format 5: %v", a)
		}
		refused := func(why string) {
			t.Helper()
			_, raised := heap.Raise(ctx)
			m := message.New(message.UPGRADE) // as sent by a client that does not check first
			m.Value = directory.Latest
			a, err := heap.Forward(ctx, 0, m)
			if err == nil {
				err = a.Err()
			}
			for _, err := range []error{raised, err} {
				if message.CodeOf(err) != message.Unsupported || !strings.Contains(err.Error(), why) {
					t.Fatalf("want %q, got %v", why, err)
				}
			}
		}
		refused("node 3 runs a version that supports formats up to 5")
		_ = old.Close()
		refused("node 3 is unreachable")

		if err := heap.Dismiss(ctx, old.me.ID); err != nil {
			t.Fatal(err)
		}
		h.WaitDirectory("its removal", func(d *message.Directory) bool { return d.Node(old.me.ID).Gone })
		h.Stop(2) // although it last ran this program
		refused("node 2 is unreachable")
		h.Ready(h.Start(2))
		if format, err := heap.Raise(ctx); err != nil || format != directory.Latest {
			t.Fatalf("upgrade: format %d, %v", format, err)
		}

		h.Stop(2)
		back := startReleased(h, 2, "key") // it comes back with the older program
		back.me.Boot = 2
		if a := back.boot(); a.Status != message.Corrupt || !strings.Contains(a.Text, "formats up to 5") {
			t.Errorf("BOOT of format 5 after the upgrade: %v", a)
		}
	})
}

// Owners with a later program would apply such an entry, and the others would not.
func TestUnknownFormatIsRefusedBeforeTheLog(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		m := message.New(message.UPGRADE)
		m.Value = directory.Latest + 1
		if a, err := testcluster.New(t, 1).Heap().Forward(t.Context(), 0, m); err != nil || !strings.Contains(a.Text, "node 0 runs a version") {
			t.Errorf("%v, %v", a, err)
		}
	})
}
