package transport

import (
	"context"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Peer describes the other side. It has two uses. SetPeers takes one for each node, with only Address and Incarnation.
// Config.Handle gets one for the sender of each request, and only there are the other exported fields set.
type Peer struct {
	Address     string // host:port
	Incarnation uint64

	Role Role // the role of the original sender, even if a node relayed the request
	// Since is the earliest time at which the request can have arrived (TRANSPORT9). After a stall of this process, a request may
	// have waited in its socket since before the stall, and so be much older than it seems.
	Since stall.Moment
	// Credential names the token or certificate of the peer at Address, and contains no secret.
	Credential string
	// Caller is the user for whom the request is sent. It replaces the one that the request states (TRANSPORT17).
	Caller message.Caller

	seed bool // Address was given to Enter (fallback.go), so it may be a load balancer's instead of the node's own
}

// Config configures a Transport.
type Config struct {
	Self        message.NodeID // NoNode for a client
	Cluster     uint64         // the cluster's ID; 0 in a client matches any; without TLS, a client that sets it is the launcher
	Incarnation uint64
	Listener    net.Listener // nil for a client; the Transport closes it
	HTTP        net.Listener // the node's other port, which is only named in errors; may be nil
	// Handle is called for each request, in order, on the connection's reader goroutine. It must not block. reply may be called
	// from any goroutine: any number of times with an ALIVE (a sign that the request is still in progress), and then once with
	// the final reply, or with nil to end the request without one. ctx is canceled when the connection closes. m.Source is the
	// sending node, or NoNode for a client's request, even if a node relayed it.
	Handle func(ctx context.Context, from Peer, m *message.Message, reply func(*message.Message))

	// Raft is called for each incoming Raft batch. It must not block or retain the payload.
	Raft func(from message.NodeID, fromIncarnation uint64, payload []byte)

	// RaftDisconnected, if not nil, is called when a Raft connection to or from a node closes, unless Close caused that. It must not block.
	RaftDisconnected func(node message.NodeID)

	// Chunk is called for each incoming snapshot chunk. It may block, and owns the payload. Returning false aborts the sender's
	// stream.
	Chunk func(from message.NodeID, fromIncarnation uint64, payload []byte) bool

	// Dropped and DroppedRaft, if not nil, are called for each message and Raft batch that an injected fault drops on this node, which
	// may be relaying it. They must not block or retain their arguments.
	Dropped     func(from, to message.NodeID, m *message.Message)
	DroppedRaft func(from, to message.NodeID, parts [][]byte)

	// Dial opens a connection. If it is nil, TCP is used.
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	TLS    *TLS         // applies to accepted and dialed connections; nil means plaintext
	Stalls *stall.Watch // detects stalls of this process (TRANSPORT9); may be nil
	Limits Limits

	// Format returns the cluster's format. It must not block. If it is nil, any version of the program may receive Raft traffic
	// (TRANSPORT10).
	Format func() int

	// Guard restricts who may connect, and whom this side accepts as a listener (TRANSPORT11). A nil Guard admits everyone. It is
	// ignored if TLS is set.
	Guard *auth.Guard

	// Ready answers the health checks of load balancers (TRANSPORT16). nil means that the node is not ready.
	Ready func() bool

	// Proxied, if not nil, is called for each client's request that this node sends on. It must not block or retain m.
	Proxied func(from Peer, to message.NodeID, m *message.Message)

	// Refused, if not nil, is called when a peer's credentials are not accepted, or do not permit a request. It must not block.
	Refused func(from Peer, request string, why error)

	Keys []auth.Key // used, with the keys of Guard, to answer a listener's challenge
	// Realm is part of what a proof of a key covers, so both sides must agree on it. It tells the launcher's port
	// (LauncherRealm) from node 0, which has the same ID.
	Realm string
}

// Limits bounds the resources and waiting times of a Transport. A zero field selects the default, given in parentheses.
type Limits struct {
	Messages         int           // bytes queued on a message connection (32 MiB); further requests get Busy
	Raft             int           // bytes queued on a Raft or bulk connection (64 MiB); further batches are dropped, chunks get Busy
	Pending          int           // requests in flight (65536); further ones get Busy
	Proxied          int           // proxied requests in flight per client (4096); further ones get Busy
	Handshakes       int           // handshakes in progress, including TLS (256); a further one evicts the oldest
	Connections      int           // connections from clients (4096); a further one evicts an idle one, or is refused
	HandshakeTimeout time.Duration // timeout of the handshake, including TLS (3 s)
	Dial             time.Duration // timeout for connecting, including the handshake (3 s)
	WriteTimeout     time.Duration // how long the peer may read nothing while a write waits (10 s); it is then disconnected
}

func (l Limits) withDefaults() Limits {
	setDefault(&l.Messages, 32<<20)
	setDefault(&l.Raft, MaxRaft)
	setDefault(&l.Pending, 1<<16)
	setDefault(&l.Proxied, 4096)
	setDefault(&l.Handshakes, 256)
	setDefault(&l.Connections, MaxClientConnections)
	setDefault(&l.HandshakeTimeout, 3*time.Second)
	setDefault(&l.Dial, 3*time.Second)
	setDefault(&l.WriteTimeout, 10*time.Second)
	return l
}

// setDefault sets a limit to value, unless it is already positive.
func setDefault[T int | time.Duration](limit *T, value T) {
	if *limit <= 0 {
		*limit = value
	}
}

func (l *Limits) queueSize(c class) int {
	if c == classMessage {
		return l.Messages
	}
	return l.Raft
}

// Transport sends frames to other nodes and receives theirs. It is safe for concurrent use.
type Transport struct {
	cfg        Config
	epoch      time.Time       // timestamps in this package are monotonic nanoseconds since epoch
	ctx        context.Context // ends at Close
	cancel     context.CancelFunc
	pending    *pendingTable              // this side's requests that wait for a reply, by ID
	handshakes auth.Pending               // accepted connections whose handshake is in progress
	keys       atomic.Pointer[[]auth.Key] // the keys that this side can prove, besides those of the Guard

	// Only a client uses these.
	onlyCluster atomic.Uint64            // the only cluster that it connects to; 0 means any
	clusterUser atomic.Uint64            // the message.Caller who runs a cluster that admits only its owner (owner.go)
	seeds       atomic.Pointer[[]string] // see SetSeeds; nil if there are none
	inside      atomic.Bool              // some node has been reached at its own address, rather than through a seed

	batch      replyBatch  // see BatchReplies
	admissions admissions  // accepted connections past the handshake
	replies    replyBudget // what waits in the queues of clients
	large      largeBudget // the large requests that clients are sending, or that are being served
	counters   counterValues
	links      [message.MaxNodes]atomic.Pointer[link] // by node ID; nil until first used
	routes     atomic.Pointer[routes]                 // reroute computes them from nodes, edges and down

	replyBuilders chan struct{} // has an element for each handler that may be building a long reply (large.go)

	mu      sync.Mutex              // guards what follows
	inbound map[*conn]struct{}      // accepted message connections
	nodes   int                     // see SetTopology
	edges   []message.Edge          // see SetTopology
	down    map[message.NodeID]bool // see SetDown

	closeMu sync.RWMutex // guards closed; held for reading while a goroutine is started
	closed  bool
	tasks   sync.WaitGroup // the goroutines of spawn
}

// New returns a Transport. If cfg has a listener, it starts accepting connections.
func New(cfg Config) (*Transport, error) {
	if cfg.Self != message.NoNode && !isNode(cfg.Self) {
		return nil, message.Errorf(message.InvalidArgument, "invalid node id %d: expected 0 to %d", uint32(cfg.Self), message.MaxNodes-1)
	}
	if cfg.Listener != nil && cfg.Self == message.NoNode {
		return nil, message.Errorf(message.InvalidArgument, "a client cannot listen: set a node id or remove the listener")
	}
	if err := cfg.TLS.check(cfg.Listener != nil); err != nil {
		return nil, err
	}

	if cfg.TLS != nil {
		cfg.Guard = nil
	}
	cfg.Limits = cfg.Limits.withDefaults()
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}

	t := &Transport{
		replyBuilders: make(chan struct{}, maxReplyBuilders),

		cfg:     cfg,
		epoch:   time.Now(),
		pending: newPendingTable(cfg.Limits.Pending),
		inbound: map[*conn]struct{}{},
	}
	t.epoch = t.epoch.Add(-1) // timestamp 0 is reserved for "never"
	t.admissions.clients = map[*conn]struct{}{}
	t.handshakes.Max = cfg.Limits.Handshakes
	t.keys.Store(&cfg.Keys)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.routes.Store(newRoutes(cfg.Self, 0, nil, nil)) // a full mesh, until SetTopology is called

	if cfg.Listener != nil {
		t.spawn(t.acceptLoop)
	}
	return t, nil
}

// now returns the current timestamp.
func (t *Transport) now() int64 { return int64(time.Since(t.epoch)) }

// spawn runs f in a goroutine that Close waits for. It returns false, without running f, once Close has begun.
func (t *Transport) spawn(f func()) bool {
	t.closeMu.RLock()
	defer t.closeMu.RUnlock()
	if t.closed {
		return false
	}
	t.tasks.Go(f)
	return true
}

// Close closes all connections, fails the requests in flight and waits for all goroutines. It must not be called from Handle,
// Raft, Chunk or a Sink.
func (t *Transport) Close() error {
	t.closeMu.Lock()
	t.closed = true
	t.closeMu.Unlock()
	t.cancel()
	var err error
	if t.cfg.Listener != nil {
		err = t.cfg.Listener.Close()
	}
	t.tasks.Wait()
	return err
}

// SetPeers replaces the addresses of the nodes. Connections to a node that has moved or is missing from peers are closed.
// SetPeers also resets the redial backoff of every node, so the next send dials at once.
func (t *Transport) SetPeers(peers map[message.NodeID]Peer) {
	for i := range t.links {
		n := message.NodeID(i)
		p, known := peers[n]
		l := t.links[i].Load()
		if l == nil && !known {
			continue
		}

		l = t.link(n)
		var old *Peer
		if known {
			old = l.peer.Swap(&p)
		} else {
			old = l.peer.Swap(nil)
		}

		// Decide whether the node has moved. If the old address was a seed (see Enter), it need not have been the node's own, so
		// a different address is no move. If the seed turns out to be the node's own address, that address is known to work.
		moved := false
		if old != nil {
			sameAddress := old.Address == p.Address
			moved = !known || (!sameAddress && !old.seed)
			if sameAddress && old.seed && !p.seed { // p is the seed itself if SetDirectory had no address for the node
				l.dialers[classMessage].noteDirect()
			}
		}

		for c := range l.dialers {
			l.dialers[c].reset(moved) // clears the backoff and, if the node has moved, closes the connection
		}
	}
}

// SetTopology sets the direct links between n nodes, and their latencies. No edges means a full mesh. The topology does not apply
// to clients.
func (t *Transport) SetTopology(n int, edges []message.Edge) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.nodes = n
	t.edges = append([]message.Edge(nil), edges...)

	latency := map[message.NodeID]time.Duration{}
	for _, e := range edges {
		d := time.Duration(e.LatencyUS) * time.Microsecond
		if e.A == t.cfg.Self && isNode(e.B) {
			latency[e.B] = d
		}
		if e.B == t.cfg.Self && isNode(e.A) {
			latency[e.A] = d
		}
	}

	// Set the latency of the links to neighbors, and reset that of the other existing links.
	for i := range t.links {
		n := message.NodeID(i)
		d, isNeighbor := latency[n]
		if isNeighbor || t.links[i].Load() != nil {
			l := t.link(n)
			l.updateConditions(func() { l.latency = d })
		}
	}
	t.reroute()
}

// SetDown sets the nodes that are believed to be down. No frame is routed through them.
func (t *Transport) SetDown(down map[message.NodeID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.down = make(map[message.NodeID]bool, len(down))
	maps.Copy(t.down, down)
	t.reroute()
}

// Down reports whether the last call of SetDown marked n as down.
func (t *Transport) Down(n message.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.down[n]
}

// reroute recomputes the routes. t.mu must be held.
func (t *Transport) reroute() {
	t.routes.Store(newRoutes(t.cfg.Self, t.nodes, t.edges, t.down))
}

// SetDirectory sets the peers and the topology from d. A node that has no address in d keeps its current one.
func (t *Transport) SetDirectory(d *message.Directory) {
	if d == nil {
		return
	}

	peers := map[message.NodeID]Peer{}
	for i := range d.Nodes {
		n := &d.Nodes[i]
		if n.ID == t.cfg.Self || !isNode(n.ID) || n.Gone {
			continue
		}
		if n.Address != "" {
			peers[n.ID] = Peer{Address: n.Address, Incarnation: n.Incarnation}
		} else if old := t.link(n.ID).peer.Load(); old != nil {
			peers[n.ID] = *old
		}
	}

	t.SetPeers(peers)
	t.SetTopology(len(d.Nodes), d.Links())
}

// Path returns the current route to a node, from the next hop to the node itself. It returns nil if there is no route. A client
// has no routing table, so its path has only the node, after the one that proxies for it, if any.
func (t *Transport) Path(to message.NodeID) []message.NodeID {
	if t.cfg.Self != message.NoNode {
		return t.routes.Load().path(to)
	}
	l, err := t.nextLink(to)
	if err != nil {
		return nil
	}
	if l.node == to {
		return []message.NodeID{to}
	}
	return []message.NodeID{l.node, to}
}

// nextLink returns the link to the next hop toward a node.
func (t *Transport) nextLink(to message.NodeID) (*link, *LinkError) {
	if !isNode(to) {
		return nil, unsent(to, message.NoSuchNode, "no such node: ids range from 0 to %d", message.MaxNodes-1)
	}
	if to == t.cfg.Self {
		return nil, unsent(to, message.InvalidArgument, "a node cannot send to itself")
	}
	if t.cfg.Self == message.NoNode {
		return t.clientLink(to)
	}
	next, ok := t.routes.Load().nextHop(to)
	if !ok {
		return nil, unsent(to, message.Unavailable, "no route: a relaying node is down, or the topology has no path")
	}
	return t.link(next), nil
}

// clientLink returns the link for a client's request: the link to the destination if its address is known, and otherwise the link
// to the lowest node with a known address, which proxies the request.
func (t *Transport) clientLink(to message.NodeID) (*link, *LinkError) {
	if l := t.link(to); l.hasAddress() {
		return l, nil
	}
	for i := range t.links {
		if l := t.links[i].Load(); l.hasAddress() {
			return l, nil
		}
	}
	return nil, unsent(to, message.Unavailable, "no node addresses are known")
}

// hasAddress reports whether the node's address is known. l may be nil.
func (l *link) hasAddress() bool {
	if l == nil {
		return false
	}
	p := l.peer.Load()
	return p != nil && p.Address != ""
}
