package member

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// protocolVersion is the version of memberlist's protocol that all nodes use.
const protocolVersion = memberlist.ProtocolVersion2Compatible

// Transport is the transport for gossip. Send is one-way and best effort, must not block, and takes ownership of the packet. An
// error means that the packet was not sent; nil does not guarantee delivery. The receiving node passes it to Receive.
type Transport interface {
	Send(to message.NodeID, packet []byte) error
}

// Config configures a failure detector.
type Config struct {
	Self    message.NodeID
	Cluster string // packets of other clusters are refused
	Carrier Transport
	Nodes   []message.NodeID // the directory's nodes; Self is always included
	Log     *slog.Logger     // gets memberlist's log at debug level, rate-limited; nil discards it

	ProbeInterval time.Duration // between two probes by a node; 0 means 500 ms, or 1 s with 32 or more nodes
	ProbeTimeout  time.Duration // before indirect probes start; 0 means two fifths of ProbeInterval

	// StartupGrace is the length of a quiet period at startup. Many nodes that start together on one machine respond slowly, and the
	// resulting gossip would add to their load. So a node neither probes nor gossips until StartupGrace has passed or it receives a
	// packet from a node that does. Once Started is closed, it discovers the others by exchanging tables.
	StartupGrace time.Duration
	Started      <-chan struct{}

	// Far, if not nil, reports whether a node is known to be alive, but too far away to answer a probe in time.
	Far func(message.NodeID) bool

	Load    func() uint16 // returns the number of running jobs, which is gossiped; nil means always 0
	Changed func(Status)  // called for each state change, serially and in order; must not call Close
}

// WithDefaults returns the configuration with defaults filled in, or an error if it is invalid.
func (c Config) WithDefaults() (Config, error) {
	if c.ProbeInterval == 0 {
		c.ProbeInterval = defaultProbeInterval
		if len(c.Nodes) >= largeClusterSize {
			c.ProbeInterval *= 2
		}
	}
	c.ProbeTimeout = cmp.Or(c.ProbeTimeout, c.ProbeInterval*2/5)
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
		// An indirect probe takes a second timeout, and must finish within the interval.
		return c, message.Errorf(message.InvalidArgument, "the probe timeout %v is more than half of the probe interval %v; increase the interval", c.ProbeTimeout, c.ProbeInterval)
	}
	return c, nil
}

// Members is a node's failure detector. It tracks the state of every node in the directory.
type Members struct {
	cfg     Config
	network *network
	list    *memberlist.Memberlist // set by run
	logs    *logWriter

	table atomic.Pointer[table]                   // the published status of every node
	known atomic.Pointer[map[message.NodeID]bool] // the nodes in the directory

	refreshNow     chan struct{} // wakes the watcher, because a state may have changed
	rejoin         chan struct{} // wakes rejoinLoop
	advertisedLoad atomic.Uint32 // the load that was last gossiped
	stalled        atomic.Bool   // tells rejoinLoop to resync
	closing        sync.Once
	done           chan struct{}
	running        sync.WaitGroup // run, watch and rejoinLoop
}

// New starts a failure detector. Close stops it.
func New(cfg Config) (*Members, error) {
	cfg, err := cfg.WithDefaults()
	if err != nil {
		return nil, err
	}

	m := &Members{
		cfg:        cfg,
		logs:       &logWriter{log: cfg.Log},
		refreshNow: make(chan struct{}, 1),
		rejoin:     make(chan struct{}, 1),
		done:       make(chan struct{}),
	}
	m.setKnown(cfg.Nodes)
	// In the first table, this node is alive, and all others are unknown.
	first, _ := newTable(nil).next(m.ids(), cfg.Self, nil, time.Now())
	m.table.Store(first)

	m.network = newNetwork(cfg.Self, cfg.Cluster, cfg.Carrier, m.isKnown)
	m.network.onGossip = m.requestRefresh
	m.network.far = cfg.Far
	m.network.quietUntil.Store(int64(coalesce.Now() + cfg.StartupGrace)) // the end of the quiet period

	m.running.Go(m.run)
	return m, nil
}

// run starts memberlist at a multiple of coalesce.Beat, which aligns its tickers with the machine's other timers. Packets are
// queued until then.
func (m *Members) run() {
	m.sleep(coalesce.Until(coalesce.Beat))
	var err error
	m.list, err = memberlist.Create(m.memberlistConfig())
	if err != nil {
		m.cfg.Log.Error("cannot start the failure detector", "error", err)
		return
	}
	m.running.Go(m.watch)
	m.running.Go(m.rejoinLoop)
	<-m.done
	m.list.Shutdown() // only the network's Shutdown could fail, and it never does
}

// Receive handles a packet from another node. It never blocks and does not retain the packet. It drops and counts packets that
// are malformed, come from an unknown node or exceed a limit.
func (m *Members) Receive(from message.NodeID, packet []byte) { m.network.receive(from, packet) }

// SetNodes replaces the set of nodes in the directory. Removed nodes are forgotten. A new node is Unknown until gossip reports
// it.
func (m *Members) SetNodes(nodes []message.NodeID) {
	m.setKnown(nodes)
	m.requestRefresh()
	signal(m.rejoin)
}

// setKnown publishes the directory's nodes. It omits IDs that do not fit into a synthetic address, so those stay Unknown.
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

// ids returns the known nodes, sorted.
func (m *Members) ids() []message.NodeID {
	known := *m.known.Load()
	return slices.Sorted(maps.Keys(known))
}

// View returns the status of every node in the directory, sorted by ID. This node is always alive.
func (m *Members) View() []Status { return slices.Clone(m.table.Load().sorted) }

// State returns the state of one node. It takes no lock and does not allocate.
func (m *Members) State(id message.NodeID) State { return m.table.Load().byNode[id].State }

// Unheard reports whether a node of the directory has missed three direct probes in a row. A probe is counted when it is sent, so
// the count must reach four: the latest may still be in flight.
func (m *Members) Unheard(id message.NodeID) bool { return m.network.unanswered[id].Load() > 3 }

// Counters returns the packet statistics since the start.
func (m *Members) Counters() []message.Counter {
	c := &m.network.counts
	return []message.Counter{
		{Name: "gossip_packets_sent", Value: c.sent.Load()},
		{Name: "gossip_packets_unsent", Value: c.unsent.Load()}, // the Transport returned an error
		{Name: "gossip_packets_received", Value: c.received.Load()},
		{Name: "gossip_packets_dropped", Value: c.dropped.Load()}, // received, but over a limit
		{Name: "gossip_packets_refused", Value: c.refused.Load()}, // malformed, or from a node that the directory does not have
	}
}

// Close stops the detector. It does not notify the other nodes, which see this one fail.
func (m *Members) Close() {
	m.closing.Do(func() { close(m.done) })
	m.running.Wait()
}

// requestRefresh asks the watcher to read memberlist's table.
func (m *Members) requestRefresh() { signal(m.refreshNow) }

func signal(c chan<- struct{}) {
	wait.Signal(c)
}
