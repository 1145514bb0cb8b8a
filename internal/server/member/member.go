package member

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// speaks is the version of memberlist's protocol that all nodes speak.
const protocolVersion = memberlist.ProtocolVersion2Compatible

// Carrier sends a packet to a node: one way, best effort, never waiting. The packet is the carrier's from
// then on. An error means that it was not sent; nil promises nothing. What arrives goes to Receive.
type Carrier interface {
	Send(to message.NodeID, packet []byte) error
}

// Config is what a failure detector is made with.
type Config struct {
	Self    message.NodeID
	Cluster string // packets of other clusters are refused
	Carrier Carrier
	Nodes   []message.NodeID // of the directory; self is among them, said or not
	Log     *slog.Logger     // nil is silence. memberlist's words go to it at level debug, so many a second

	ProbeInterval time.Duration // between two probes by a node; 0 means 500 ms, and a second from 32 nodes on
	ProbeTimeout  time.Duration // until others are asked to probe; 0 means two fifths of that

	// Many nodes that start together on one machine answer late, and gossip about each of them would keep them busy. So a node
	// neither probes nor gossips for the time of Rush, or until another one does. Meanwhile it learns of the others by exchanging
	// tables, from when Started is closed.
	Rush    time.Duration
	Started <-chan struct{}

	Load    func() uint16 // jobs running here, told to the others; nil means always 0
	Changed func(Status)  // told of each change of a state, one at a time and in order; must not call Close
}

// WithDefaults is the config filled in and judged.
func (c Config) WithDefaults() (Config, error) {
	if c.ProbeInterval == 0 {
		c.ProbeInterval = defaultProbeInterval
		if len(c.Nodes) >= largeClusterSize {
			c.ProbeInterval *= 2
		}
	}
	if c.ProbeTimeout == 0 {
		c.ProbeTimeout = c.ProbeInterval * 2 / 5
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Load == nil {
		c.Load = func() uint16 { return 0 }
	}
	if c.Changed == nil {
		c.Changed = func(Status) {}
	}
	switch {
	case c.Carrier == nil:
		return c, message.Errorf(message.InvalidArgument, "the failure detector of node %d requires a packet transport (Config.Carrier)", c.Self)
	case c.Self > maxID:
		return c, message.Errorf(message.InvalidArgument, "node %d cannot take part in gossip: the highest node id is %d", c.Self, maxID)
	case c.ProbeTimeout < 0 || c.ProbeInterval < 2*c.ProbeTimeout:
		// An answer through others takes a second timeout, and the verdict is due at the interval's end.
		return c, message.Errorf(message.InvalidArgument, "the probe timeout %v is more than half of the probe interval %v; increase the interval", c.ProbeTimeout, c.ProbeInterval)
	}
	return c, nil
}

// Members is this node's belief about all nodes of the directory.
type Members struct {
	cfg     Config
	network *network
	list    *memberlist.Memberlist
	logs    *logWriter

	table atomic.Pointer[table]
	known atomic.Pointer[map[message.NodeID]bool]

	refreshNow     chan struct{} // one token: something may have changed, look now
	rejoin         chan struct{} // one token: the returner shall start anew
	advertisedLoad atomic.Uint32 // the load that the others were last told
	stalled        atomic.Bool   // the returner shall ask others what was missed
	closing        sync.Once
	done           chan struct{}
	running        sync.WaitGroup // run, watcher, returner
}

// New starts to probe and to be probed. Close ends it.
func New(cfg Config) (*Members, error) {
	cfg, err := cfg.WithDefaults()
	if err != nil {
		return nil, err
	}
	m := &Members{cfg: cfg, logs: &logWriter{log: cfg.Log}, refreshNow: make(chan struct{}, 1), rejoin: make(chan struct{}, 1), done: make(chan struct{})}
	m.setKnown(cfg.Nodes)
	first, _ := newTable(nil).next(m.ids(), cfg.Self, nil, time.Now())
	m.table.Store(first)
	m.network = newNetwork(cfg.Self, cfg.Cluster, cfg.Carrier, m.isKnown)
	m.network.onGossip = m.requestRefresh
	m.network.quietUntil.Store(int64(coalesce.Now() + cfg.Rush))
	m.running.Go(m.run)
	return m, nil
}

// run begins on the grid, for memberlist's tickers count from their start. Packets wait for it.
func (m *Members) run() {
	m.sleep(coalesce.Until(coalesce.Beat))
	var err error
	if m.list, err = memberlist.Create(m.memberlistConfig()); err != nil {
		m.cfg.Log.Error("cannot start the failure detector", "error", err)
		return
	}
	m.running.Go(m.watch)
	m.running.Go(m.rejoinLoop)
	<-m.done
	m.list.Shutdown() // fails only if the network's Shutdown does, which never does
}

// Receive takes a packet that the carrier brought from a node. It never waits, and keeps nothing of the
// packet. What is malformed, of a stranger or too much is dropped and counted.
func (m *Members) Receive(from message.NodeID, packet []byte) { m.network.receive(from, packet) }

// SetNodes says which nodes the directory has. One that is gone is forgotten; a new one is Unknown until it is heard of.
func (m *Members) SetNodes(nodes []message.NodeID) {
	m.setKnown(nodes)
	m.requestRefresh()
	signal(m.rejoin)
}

// know publishes the nodes of the directory. Ids beyond what a made-up address can hold stay Unknown.
func (m *Members) setKnown(nodes []message.NodeID) {
	known := make(map[message.NodeID]bool, len(nodes)+1)
	known[m.cfg.Self] = true
	for _, id := range nodes {
		if id <= maxID {
			known[id] = true
		}
	}
	m.known.Store(&known)
}

func (m *Members) isKnown(id message.NodeID) bool { return (*m.known.Load())[id] }

// ids are the known nodes in order.
func (m *Members) ids() []message.NodeID {
	known := *m.known.Load()
	ids := make([]message.NodeID, 0, len(known))
	for id := range known {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// View is what is believed of each node of the directory, by node; self is always alive.
func (m *Members) View() []Status { return slices.Clone(m.table.Load().sorted) }

// State is what is believed of one node. It takes no lock and allocates nothing.
func (m *Members) State(id message.NodeID) State { return m.table.Load().byNode[id].State }

// Counters are what became of packets since the start.
func (m *Members) Counters() []message.Counter {
	c := &m.network.counts
	return []message.Counter{
		{Name: "gossip_packets_sent", Value: c.sent.Load()},
		{Name: "gossip_packets_unsent", Value: c.unsent.Load()}, // the carrier did not take them
		{Name: "gossip_packets_received", Value: c.received.Load()},
		{Name: "gossip_packets_dropped", Value: c.dropped.Load()}, // received, without room for them
		{Name: "gossip_packets_refused", Value: c.refused.Load()}, // malformed, or from a node that the directory does not have
	}
}

// Close ends probing. The others are not told: to them the node is gone, as any that ends is.
func (m *Members) Close() {
	m.closing.Do(func() { close(m.done) })
	m.running.Wait()
}

// poke has the watcher look now.
func (m *Members) requestRefresh() { signal(m.refreshNow) }

func signal(c chan<- struct{}) {
	wait.Signal(c)
}
