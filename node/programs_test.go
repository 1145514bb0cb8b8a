package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/directory"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// released stands for a node with a released program: it announces no format and does not know FORMAT.
type released struct {
	*transport.Transport
	h  *herd
	me message.Node
}

// askDirectory sends a request without a format to the directory's leader, and returns its answer.
func (h *herd) askDirectory(from *transport.Transport, op message.Op, data any) (a *message.Message) {
	h.t.Helper()
	from.SetDirectory(h.any().directory.Load())
	m := message.New(op)
	m.Data = message.JSON(data)
	h.wait("an answer to "+op.String(), func() bool {
		ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
		defer cancel()
		leader, _, known := h.any().host.Replica(0).Leader()
		if !known {
			return false
		}
		var err error
		a, err = from.Call(ctx, leader, m, nil)
		return err == nil && a.Status != message.NotLeader && a.Status != message.Retry && a.Status != message.Unavailable
	})
	return a
}

func (h *herd) newTransport(c transport.Config) *transport.Transport {
	tr, err := transport.New(c)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = tr.Close() })
	return tr
}

func (h *herd) admitReleased() *message.Message {
	return h.askDirectory(h.newTransport(transport.Config{Self: message.NoNode}), message.ADMIT, message.Node{Key: 7})
}

// startReleased returns a node for an admitted ID. Programs of format 5 have a signing key, and older ones have none.
func (h *herd) startReleased(id uint64, signs string) *released {
	l := h.listen()
	r := &released{h: h, me: message.Node{ID: message.NodeID(id), Address: l.Addr().String(), Signs: signs}}
	r.Transport = h.newTransport(transport.Config{Self: r.me.ID, Cluster: clusterNumber(h.settings.Cluster), Listener: l,
		Handle: func(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
			reply(m.Answer(message.InvalidArgument, "unknown operation"))
		}})
	h.until("the new node", func(d *message.Directory) bool { return d.Node(r.me.ID) != nil })
	return r
}

func (r *released) boot() *message.Message {
	r.me.Boot++
	return r.h.askDirectory(r.Transport, message.BOOT, r.me)
}

func withFormat(format int) func(*message.Settings) {
	return func(s *message.Settings) { s.Version = format }
}

func TestOlderProgramCannotJoin(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, withFormat(directory.Latest))
	if a := h.admitReleased(); a.Status != message.InvalidArgument || !strings.Contains(a.Text, "formats up to 5") {
		t.Errorf("ADMIT without a format: %v", a)
	}
	h.join(8)
}

// ADMIT does not tell programs of formats 4 and 5 apart, but BOOT does.
func TestProgramOfFormat4IsRefusedAndRemoved(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, withFormat(5))
	old := h.startReleased(h.admitReleased().Value, "")
	if a := old.boot(); a.Status != message.Corrupt || !strings.Contains(a.Text, "formats up to 4") {
		t.Fatalf("BOOT of format 4: %v", a)
	}
	h.until("its removal", func(d *message.Directory) bool { return d.Node(old.me.ID).Gone })
}

func TestUpgradeWaitsForOlderMembers(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, withFormat(5))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.any().heap
	old := h.startReleased(h.admitReleased().Value, "key")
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
	refused("node 3 runs a program that supports formats up to 5")
	_ = old.Close()
	refused("node 3 is unreachable and last ran a program that supports formats up to 5")

	if err := heap.Dismiss(ctx, old.me.ID); err != nil {
		t.Fatal(err)
	}
	h.until("its removal", func(d *message.Directory) bool { return d.Node(old.me.ID).Gone })
	h.stop(2) // a dead member that last ran this program is no obstacle
	if format, err := heap.Raise(ctx); err != nil || format != directory.Latest {
		t.Fatalf("upgrade: format %d, %v", format, err)
	}

	back := h.startReleased(2, "key") // it missed the upgrade, and comes back with the older program
	back.me.Boot = 1
	if a := back.boot(); a.Status != message.Corrupt || !strings.Contains(a.Text, "formats up to 5") {
		t.Errorf("BOOT of format 5 after the upgrade: %v", a)
	}
}
