package node

import (
	"os"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// Status returns this node's own status.
func (n *Node) Status() message.NodeStatus {
	s := message.NodeStatus{
		ID:          n.cfg.ID,
		Pid:         os.Getpid(),
		Address:     n.cfg.Listener.Addr().String(),
		Version:     n.cfg.Version,
		Supports:    n.upgrade.Supports(),
		Boot:        n.identity.Boot,
		Incarnation: n.cfg.Incarnation,
		UptimeMS:    time.Since(n.started).Milliseconds(),
		Control:     n.cfg.Control,
	}

	use := n.memoryUse()
	s.Memory = use.Resident
	s.MemoryUse = &use
	if n.cfg.HTTP != nil {
		s.HTTP = n.cfg.HTTP.Addr().String()
	}
	s.CaughtUp = n.checkLeaders() == nil && !n.starting.Load()
	s.Stopping = n.stopping.Load()
	s.ChangedByOthers = n.changedByOthers.Load()
	s.Cache = n.holder.Status()
	s.Work, _ = n.owners.Progress() // a description of long work, such as loading a snapshot
	s.TimeMS = n.now().UnixMilli()
	s.DiskFree, s.DiskTotal = n.cfg.DiskSpace()
	s.DiskStalledMS = n.resources.DiskStalled().Milliseconds()
	s.SyncUS = n.latency.Sync().Microseconds()
	if timeout := n.owners.ElectionTimeout(); timeout > n.cfg.Settings.ElectionTimeout() { // reported only if it was raised
		s.ElectionMS = timeout.Milliseconds()
	}
	s.Detector = n.detectorView()
	s.Jobs = n.jobs.Running()
	s.Clients = n.transport.ClientConnections()
	for _, other := range n.directory.Load().Nodes {
		if d := n.transport.Delay(other.ID); d > 0 { // from the topology's latency, or an injected fault
			s.Delays = append(s.Delays, message.Delay{Node: other.ID, US: d.Microseconds()})
		}
	}

	if c := n.cfg.Certs; c != nil {
		s.Certificates = &message.CertificateStatus{
			ExpiresMS:          c.Expires().UnixMilli(),
			AuthorityExpiresMS: c.AuthorityExpires().UnixMilli(),
		}
	}

	s.Backup = n.snapshots.Backup()
	s.Paging = ctlsock.Paging(n.cfg.Settings.Cluster, n.cfg.ID)
	s.Replicas = n.owners.Status()
	for i := range s.Replicas {
		x := &s.Replicas[i]
		x.Paused = n.lessor.Paused(x.Company) // a restore has frozen it
		if x.Leader == nil {
			x.Lacking = n.fence.Lacking(x.Company) // the tables whose moved keys this replica may lack
		} else if *x.Leader == n.cfg.ID {
			x.Unheard = n.raftState.Unheard(x, n.notAlive) // the voters that do not answer this leader
			// Announcing: a restored or recovered company is still waiting for all nodes to learn of its new generation.
			x.Announcing = n.recovery.AnnouncementOverdue(x.Company, x.Replica)
		}
	}

	s.Repairs = n.repairs.Cases()
	s.Unstarted = n.recovery.Unstarted(n.directory.Load().Companies...) // the replicas that have failed to start
	// The data that the node still has to fetch. It is listed after the replicas, so that it covers each of them.
	s.Missing = n.services.Missing()
	return s
}

func answerStatus(n *Node, m *message.Message, reply func(*message.Message)) {
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(n.Status())
	reply(a)
}

func answerStats(n *Node, m *message.Message, reply func(*message.Message)) {
	n.registers.Replica().RecordReads(m.ReadCounts()) // the request carries the client's own counts of register reads
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(n.stats.Report(n.cfg.ID, n.counters()))
	reply(a)
}

// answerTest handles TEST, the ping. Nodes also use it to exchange reports of latencies, and to announce a shutdown.
func answerTest(n *Node, m *message.Message, reply func(*message.Message)) {
	a := m.Answer(message.Done, "")
	a.Data = m.Data
	a.Index = uint64(n.latency.Slack().Milliseconds()) // how much longer a write may take than in a fast cluster
	n.latency.Receive(m.Source, m.Data)                // ignores data that is not a report
	q := m.PingRequest()
	if q.AskShutdown { // the sender is shutting down, and asks whether this node is too
		n.documents.NoteShutdown(m.Source, q.Echo) // Echo is then the sender's session
		n.holder.FlushAll()                        // while the sender's replicas can still take the cached writes
	}

	pong := message.PingReply{Echo: q.Echo, ShuttingDown: q.AskShutdown && n.documents.ShuttingDown()}
	if id := n.faults.held.Load(); id != nil {
		pong.Holding = true
		pong.Held = *id
	}
	message.Set(a, pong)
	reply(a)
}
