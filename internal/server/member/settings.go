package member

import (
	"log"

	"github.com/hashicorp/memberlist"

	"dmalloc/message"
)

// settings make a memberlist that suits up to some hundred processes on one machine or in one room.
func (m *Members) memberlistConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = name(m.cfg.Self)
	c.Transport = m.network
	c.BindPort, c.AdvertisePort = port, port
	c.ProtocolVersion = protocolVersion
	c.ProbeInterval, c.ProbeTimeout = m.cfg.ProbeInterval, m.cfg.ProbeTimeout
	c.IndirectChecks = 3
	// A suspect has 4·log10(n) intervals to refute, at least 4; three times that while fewer than two others confirm it.
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = 4, 3
	// A node that gets no answers at all slows its probes down to a third: it may be the one that is cut off.
	c.AwarenessMaxMultiplier = 3
	c.GossipInterval, c.GossipNodes, c.GossipToTheDeadTime = gossipInterval, 3, gossipToDead
	c.PushPullInterval, c.TCPTimeout = pushPullInterval, streamTimeout
	if len(m.cfg.Nodes) >= 100 { // news is passed on this often for each digit of the number of nodes: 8 times below, and 9 from here on
		c.RetransmitMult = 3
	}
	c.UDPBufferSize = gossipPacketSize
	c.DisableTcpPings = true
	c.EnableCompression = false
	c.HandoffQueueDepth = maxHandoff
	c.DNSConfigPath = "" // names are never resolved
	c.Logger = log.New(m.logs, "", 0)
	c.Delegate, c.Events, c.Alive = loadDelegate{m}, eventDelegate{m}, aliveFilter{m}
	return c
}

// meta tells the others this node's load.
type loadDelegate struct{ m *Members }

func (d loadDelegate) NodeMeta(int) []byte {
	load := d.m.cfg.Load()
	d.m.advertisedLoad.Store(uint32(load))
	return writeMeta(load)
}

func (loadDelegate) NotifyMsg([]byte)                {}
func (loadDelegate) GetBroadcasts(int, int) [][]byte { return nil }
func (loadDelegate) LocalState(bool) []byte          { return nil }
func (loadDelegate) MergeRemoteState([]byte, bool)   {}

// events only wake the watcher: memberlist holds its lock while it tells them.
type eventDelegate struct{ m *Members }

func (e eventDelegate) NotifyJoin(*memberlist.Node)   { e.m.requestRefresh() }
func (e eventDelegate) NotifyLeave(*memberlist.Node)  { e.m.requestRefresh() }
func (e eventDelegate) NotifyUpdate(*memberlist.Node) { e.m.requestRefresh() }

// bouncer keeps nodes out of memberlist's table that the directory does not have (MEMBER2).
type aliveFilter struct{ m *Members }

func (b aliveFilter) NotifyAlive(n *memberlist.Node) error {
	if id, ok := parseName([]byte(n.Name)); !ok || !b.m.isKnown(id) {
		return message.Errorf(message.NoSuchNode, "node %s is not in the directory", message.Quote(n.Name))
	}
	return nil
}
