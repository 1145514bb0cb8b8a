package member

import (
	"log"

	"github.com/hashicorp/memberlist"

	"dmalloc/message"
)

// memberlistConfig tunes memberlist for up to a few hundred processes on one machine or a local network.
func (m *Members) memberlistConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = name(m.cfg.Self)
	c.Transport = m.network
	c.BindPort = port
	c.AdvertisePort = port
	c.ProtocolVersion = protocolVersion

	c.ProbeInterval = m.cfg.ProbeInterval
	c.ProbeTimeout = m.cfg.ProbeTimeout
	c.IndirectChecks = 3
	// A suspect has 4·log10(n) intervals to refute, and at least 4. It has up to three times that until two others confirm.
	c.SuspicionMult = 4
	c.SuspicionMaxTimeoutMult = 3
	// A node whose probes all fail slows down to a third of its probe rate, because it may be the one that is cut off.
	c.AwarenessMaxMultiplier = 3

	c.GossipInterval = gossipInterval
	c.GossipNodes = 3
	c.GossipToTheDeadTime = gossipToDead
	c.PushPullInterval = pushPullInterval
	c.TCPTimeout = streamTimeout
	if len(m.cfg.Nodes) >= 100 { // retransmissions per digit of the cluster size: 4·2 = 8 below 100 nodes, then 3·3 = 9
		c.RetransmitMult = 3
	}

	c.UDPBufferSize = gossipPacketSize
	c.DisableTcpPings = true
	c.EnableCompression = false
	c.HandoffQueueDepth = maxHandoff
	c.DNSConfigPath = "" // names are never resolved
	c.Logger = log.New(m.logs, "", 0)
	c.Delegate = loadDelegate{m}
	c.Events = eventDelegate{m}
	c.Alive = aliveFilter{m}
	return c
}

// loadDelegate gossips this node's load as its memberlist metadata.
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

// eventDelegate only wakes the watcher, because memberlist holds its lock during the callbacks.
type eventDelegate struct{ m *Members }

func (e eventDelegate) NotifyJoin(*memberlist.Node)   { e.m.requestRefresh() }
func (e eventDelegate) NotifyLeave(*memberlist.Node)  { e.m.requestRefresh() }
func (e eventDelegate) NotifyUpdate(*memberlist.Node) { e.m.requestRefresh() }

// aliveFilter keeps nodes that are not in the directory out of memberlist's table (MEMBER2).
type aliveFilter struct{ m *Members }

func (b aliveFilter) NotifyAlive(n *memberlist.Node) error {
	if id, ok := parseName([]byte(n.Name)); !ok || !b.m.isKnown(id) {
		return message.Errorf(message.NoSuchNode, "node %s is not in the directory", message.Quote(n.Name))
	}
	return nil
}
