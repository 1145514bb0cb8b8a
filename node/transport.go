package node

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// openTransport starts listening. Requests that arrive before the replicas are open get Unavailable and have no effect.
func (n *Node) openTransport() (err error) {
	stored := n.identity.Version // the directory shows an upgrade only after its log is replayed
	n.transport, err = transport.New(transport.Config{
		Self:        n.cfg.ID,
		Cluster:     parseClusterID(n.cfg.Settings.Cluster),
		Incarnation: n.cfg.Incarnation,
		Listener:    n.cfg.Listener,
		HTTP:        n.cfg.HTTP,
		Handle: func(_ context.Context, from transport.Peer, m *message.Message, reply func(*message.Message)) {
			if a := n.rejectLate(m, from.Since); a != nil {
				reply(a)
				return
			}
			m.Caller = from.Caller
			n.fence.AddKey(from, m)

			// A reply passes these in reverse order.
			reply = n.withReplyLoss(m, reply)
			reply = n.recorder.Serve(m, reply)
			reply = n.audit.Watch(from, m, reply)
			reply = n.fence.ForClient(from.Release, m, reply)
			reply = n.withDetourConfig(from, m, reply)
			n.handleRemote(from.Role, m, reply)
		},
		Raft:             n.inbox.Batch,
		RaftDisconnected: n.inbox.ConnectionLost,
		Chunk:            n.inbox.Chunk,
		Dropped:          n.recorder.Dropped,
		DroppedRaft:      n.inbox.Dropped,
		Stalls:           n.stalls,
		Format:           func() int { return max(stored, n.directory.Load().Format()) },
		TLS:              client.Options{Certs: n.cfg.Certs}.TLS(),
		Guard:            n.cfg.Guard,
		Refused:          n.audit.RefusedPeer,
		Proxied:          n.audit.Proxied,
		Ready:            func() bool { return n.open.Load() && n.unready() == nil },
		Dial:             n.cfg.Dial,
	})
	if err != nil {
		return err
	}

	n.tasks.Go(func() { n.stalls.Run(n.ctx, n.onStall) }) // start now: without the stall detector's heartbeats, every request counts as late
	n.transport.SetTopology(n.topology(n.directory.Load()))
	return nil
}
