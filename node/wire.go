package node

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// openTransport begins to listen. Requests that come before the owners are open are
// answered Unavailable: nothing was done.
func (n *Node) openTransport() (err error) {
	stored := n.identity.Version // the directory shows an upgrade only after its log is replayed
	n.transport, err = transport.New(transport.Config{
		Self: n.cfg.ID, Cluster: clusterNumber(n.cfg.Settings.Cluster), Incarnation: n.cfg.Incarnation, Listener: n.cfg.Listener,
		Handle: func(_ context.Context, from transport.Peer, m *message.Message, reply func(*message.Message)) {
			if a := n.tooLate(m, from.Since); a != nil {
				reply(a)
				return
			}
			n.fence.AddKey(from, m)
			n.take(from.Role, m, n.fence.ForClient(from.Release, m, n.lossy(m, reply)))
		},
		Raft:   n.inbox.Batch,
		HungUp: n.inbox.HungUp,
		Chunk:  n.inbox.Chunk,
		Gap:    n.gap,
		Format: func() int { return max(stored, n.directory.Load().Format()) },
		TLS:    client.Options{Certs: n.cfg.Certs}.TLS(),
		Guard:  n.cfg.Guard,
		Dial:   n.cfg.Dial,
	})
	if err != nil {
		return err
	}
	n.tasks.Go(func() { n.gap.Run(n.ctx, n.stood) }) // at once: without beats all is late
	n.transport.SetTopology(n.links(n.directory.Load()))
	return nil
}
