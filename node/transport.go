package node

import (
	"strconv"

	"dmalloc/client"
	"dmalloc/internal/transport"
)

// openTransport starts listening. Requests that arrive before the replicas are open get Unavailable and have no effect.
func (n *Node) openTransport() (err error) {
	stored := n.identity.Version // the directory shows an upgrade only after its log is replayed
	n.transport, err = transport.New(transport.Config{
		Self:             n.cfg.ID,
		Cluster:          parseClusterID(n.cfg.Settings.Cluster),
		Incarnation:      n.cfg.Incarnation,
		Listener:         n.cfg.Listener,
		HTTP:             n.cfg.HTTP,
		Handle:           n.receive,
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
		Limits:           transport.Limits{Connections: clientConnections()},
	})
	if err != nil {
		return err
	}

	n.tasks.Go(func() { n.stalls.Run(n.ctx, n.onStall) }) // start now: without the stall detector's heartbeats, every request counts as late
	n.transport.SetTopology(n.topology(n.directory.Load()))
	return nil
}

func parseClusterID(hex string) uint64 {
	n, _ := strconv.ParseUint(hex, 16, 64) // owner.Open rejects an invalid ID
	return n
}
