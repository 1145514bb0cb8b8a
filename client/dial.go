package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/client/locks"
	"dmalloc/client/registers"
	"dmalloc/internal/core/cluster/timing"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

// Conn is a Heap with the connections that it uses.
type Conn struct {
	*Heap
	Control      *Control // reaches the launcher; nil for a Conn that Connect made
	carrier      *connCarrier
	options      Options
	nodeStarting bool // the dialed node was still starting, so the addresses that it gave may be out of date
}

// Close releases the locks that were acquired with Lock, and closes the connections.
func (c *Conn) Close() error {
	locks.Close(c.LockClient)
	c.carrier.seeker.close()
	registers.Close(c.RegisterClient)
	c.background.tasks.Wait() // each task is limited to rpc.CleanupTimeout
	c.background.stop()
	if c.Control != nil {
		c.Control.Close()
	}
	return c.carrier.Transport.Close()
}

// Dial connects to a cluster. The address is HOST:PORT of any of its nodes, or a comma-separated list, of which the first
// node that answers is used. The Conn learns the addresses of the other nodes and follows their changes. If all of them
// stop answering, it resolves and dials the given addresses again. It never uses a node of another cluster: if one has taken over
// these addresses, requests fail with Unavailable and say so.
//
// The address may also be that of a port forward or a TCP load balancer. Requests for nodes that cannot be reached at their own
// addresses are relayed through it.
//
// Unsupported means that the cluster's data format is older than message.PreviousFormat. If its nodes are raising the format, Dial
// waits for that.
func Dial(ctx context.Context, address string) (*Conn, error) {
	return DialWith(ctx, address, Options{})
}

// DialWith is Dial for a cluster that requires certificates or a token.
func DialWith(ctx context.Context, address string, o Options) (*Conn, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	addresses, err := seeds.Split(address)
	if err != nil {
		return nil, err
	}

	o.seeds = addresses
	c, err := seeds.First(ctx, addresses, func(ctx context.Context, address string) (*Conn, error) {
		return dialOne(ctx, address, o)
	})
	if err != nil {
		return nil, err
	}

	// The seeker dials the given addresses again when the nodes' addresses may be out of date.
	c.carrier.seeker = newSeeker(c)
	if c.nodeStarting {
		c.carrier.seeker.start()
	}

	if err := c.awaitFormat(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// dialOne connects to the cluster through the node at one address, over a new transport.
func dialOne(ctx context.Context, address string, o Options) (*Conn, error) {
	t, err := transport.New(transport.Config{Self: message.NoNode, TLS: o.TLS(), Keys: o.keys(), Dial: o.Dial})
	if err != nil {
		return nil, err
	}
	c, err := dial(ctx, t, address, o)
	if err != nil {
		_ = t.Close()
		if message.CodeOf(err) == message.Forbidden {
			return nil, err
		}
		return nil, message.Errorf(message.Unavailable, "cannot connect to a node at %s: %v", address, err)
	}
	return c, nil
}

// dial asks the node at address for the directory and for its status, and builds a Conn from them.
func dial(ctx context.Context, t *transport.Transport, address string, o Options) (*Conn, error) {
	begin := time.Now()
	identity, err := t.Enter(ctx, address) // connects, and learns the IDs of the node and its cluster
	if err != nil {
		return nil, err
	}
	entered := time.Now()
	home := identity.Node

	// Fetch the directory and the node's status in parallel.
	var d message.Directory
	var s message.NodeStatus
	into := map[message.Op]any{message.DIRECTORY: &d, message.STATUS: &s}
	err = wait.Each([]message.Op{message.DIRECTORY, message.STATUS}, func(op message.Op) error {
		a, err := t.Call(ctx, home, message.New(op), nil)
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}
		if err := json.Unmarshal(a.Data, into[op]); err != nil {
			return fmt.Errorf("invalid reply from the node: %w", err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	// Estimate the round trip to the farthest node: ours to the home node, plus the longest that the home node has measured.
	// Two exchanges with the home node have been timed. Use the shorter, because a pause may have lengthened the other.
	toHome := min(entered.Sub(begin), time.Since(entered))
	o.roundTrip = toHome
	for _, peer := range s.Detector { // the home node's failure detector has an entry for each peer
		o.roundTrip = max(o.roundTrip, toHome+time.Duration(peer.RoundTripUS)*time.Microsecond)
	}

	// Complete the options, and make the client of the launcher.
	o.seeds = seeds.Prefer(o.seeds, address)      // the address that has worked comes first
	launcherAddress := ""                         // empty unless the launcher can be reached from here
	if o.Dial == nil && isLocalAddress(address) { // the launcher listens only on loopback
		launcherAddress = s.Control
	}
	o.learned = t.Keys() // the credentials that the node has given this client
	given := o           // what Conn.Options returns: the options without this Conn's own Chronicle
	control := newControl(launcherAddress, identity.Cluster, o)
	o.Chronicle = control.Chronicle // reads the launcher's event log

	c, err := connect(t, &d, home, control, control.States, control.Faults, o)
	if err != nil {
		return nil, err
	}

	c.options = given
	c.nodeStarting = !s.CaughtUp
	electionTimeout := time.Duration(s.ElectionMS) * time.Millisecond
	c.latency.slack.Store(int64(timing.Slack(electionTimeout))) // a long election timeout shows that the cluster is slow
	control.SetNodes(c.Heap)                                    // nodes can relay requests to the launcher
	return c, nil
}

// isLocalAddress reports whether an address belongs to this machine. It sends nothing: connecting a UDP socket only selects a
// route.
func isLocalAddress(address string) bool {
	c, err := net.Dial("udp", address)
	if err != nil {
		return false
	}
	defer c.Close()
	local, _ := c.LocalAddr().(*net.UDPAddr)
	remote, _ := c.RemoteAddr().(*net.UDPAddr)
	return local != nil && remote != nil && (remote.IP.IsLoopback() || local.IP.Equal(remote.IP))
}

// Connect makes a client for a program that already has the cluster's directory, as the launcher does. home is the node
// that the user is on. states and faults ask the launcher; they may be nil.
func Connect(
	d *message.Directory,
	home message.NodeID,
	states func(context.Context) ([]Node, error),
	faults func(context.Context) ([]Fault, error),
	o Options,
) (*Conn, error) {
	// cluster is the cluster's ID, or 0 if the directory has none. Only the launcher presents it as its own. If it is 0, even
	// the launcher connects as an ordinary client.
	cluster, _ := strconv.ParseUint(d.Settings.Cluster, 16, 64)
	cfg := transport.Config{Self: message.NoNode, TLS: o.TLS(), Keys: o.keys(), Dial: o.Dial}
	if o.Launcher {
		cfg.Cluster = cluster
	}
	t, err := transport.New(cfg)
	if err != nil {
		return nil, err
	}
	t.RequireCluster(cluster)
	return connect(t, d, home, nil, states, faults, o)
}

// connect builds a Conn on a transport, which it closes if it fails.
func connect(
	t *transport.Transport,
	d *message.Directory,
	home message.NodeID,
	control *Control,
	states func(context.Context) ([]Node, error),
	faults func(context.Context) ([]Fault, error),
	o Options,
) (*Conn, error) {
	t.SetSeeds(o.seeds) // the addresses that were given to Dial
	w := &connCarrier{Transport: t, home: home, roundTrip: o.roundTrip}
	// With a topology, the routes to all other nodes lead through the home node, so HomeFirst makes the client prefer that one.
	h, err := New(Config{
		Carrier:   w,
		Home:      home,
		HomeFirst: len(d.Settings.Topology) > 0,
		Directory: d,
		States:    states,
		Faults:    faults,
		Chronicle: o.Chronicle,
		Confirm:   o.Confirm,
		Spread:    o.Spread,
		Uptime:    o.Uptime,
	})
	if err != nil {
		_ = t.Close()
		return nil, err
	}
	return &Conn{Heap: h, Control: control, carrier: w, options: o}, nil
}

// SetPeers gives the client the current addresses of the nodes. Only the launcher needs it.
func (c *Conn) SetPeers(nodes []message.Node) {
	d := c.directory().Clone()
	for _, n := range nodes {
		if have := d.Node(n.ID); have != nil && n.Address != "" {
			have.Address = n.Address
			have.HTTP = n.HTTP
		}
	}
	c.setDirectory(d)
}

// connCarrier is the Carrier of a Conn: it delivers the Heap's messages over a transport. Normally it connects to each node
// directly. If the cluster has a topology (a list of the only links that its nodes may use), the client connects to only one
// node, the entry node. Its requests then take the same routes as that node's own.
//
// The entry node is at first home. The client moves to the next node in ring order when the entry node leaves a probe unanswered
// (checkEntryNode), or when a request fails and that node has been silent since it was sent (entrySink). Without a topology,
// entryMoves and probedAt are unused.
type connCarrier struct {
	*transport.Transport
	home       message.NodeID
	roundTrip  time.Duration // to the farthest node, as Dial estimated it
	entryMoves atomic.Int64  // how often the client has moved to the next entry node, starting from home
	probedAt   atomic.Int64  // when the entry node was last probed, in Unix nanoseconds; 0 if it was not
	dir        atomic.Pointer[message.Directory]

	seeker *seeker // nil unless Dial made the Conn
}

// slack returns how long the network may delay a node's reply. For NoNode, it returns the longest delay for any node.
func (w *connCarrier) slack(n message.NodeID) time.Duration {
	if w.Connected(n) {
		return w.roundTrip * 3 / 2
	}
	// A new connection needs six round trips: for TCP, for TLS or a token, for the hello, for a relay's check, for the request,
	// and one to spare.
	return 6 * w.roundTrip
}

// SetDirectory takes the nodes' addresses from a directory. With a topology it takes only that of the entry node.
func (w *connCarrier) SetDirectory(d *message.Directory) {
	w.dir.Store(d)
	w.updatePeers()
}

// updatePeers gives the transport the addresses that it may connect to: those of all nodes or, with a topology, the entry node's.
func (w *connCarrier) updatePeers() {
	d := w.dir.Load()
	if len(d.Settings.Topology) == 0 {
		w.Transport.SetDirectory(d)
		return
	}
	n := w.entryNode(d, w.entryMoves.Load())
	w.SetPeers(map[message.NodeID]transport.Peer{n.ID: {Address: n.Address}})
}

// entryNode returns the entry node after the given number of moves.
func (w *connCarrier) entryNode(d *message.Directory, moves int64) message.Node {
	around := d.From(w.home) // all nodes in ring order, starting at home
	return around[int(moves)%len(around)]
}

// Ask sends a request. With a topology, it moves to the next entry node when the current one fails.
func (w *connCarrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64) {
	d := w.dir.Load()
	if len(d.Settings.Topology) > 0 {
		w.checkEntryNode(d)
		moves := w.entryMoves.Load()
		s = &entrySink{Sink: s, w: w, moves: moves, entry: w.entryNode(d, moves).ID, begin: time.Now()}
	}
	return w.Transport.Ask(to, m, s, tag)
}

// hasGivenUp reports whether a request is on a connection whose relay has failed, so that a copy of it would take another route.
func (w *connCarrier) hasGivenUp(to message.NodeID, id uint64) bool {
	if d := w.dir.Load(); len(d.Settings.Topology) > 0 {
		w.checkEntryNode(d) // a move closes the connection, which ends the request
	}
	return w.Retired(id) && !w.Moving(to)
}

const (
	entryProbeAfter   = 300 * time.Millisecond // of silence, before the entry node is probed
	entryProbeTimeout = 400 * time.Millisecond // for the reply to that probe
)

// checkEntryNode probes a silent entry node, and moves to the next if the probe times out. Errors alone are not enough: the
// connection to a frozen node stays open, so no request would ever fail.
func (w *connCarrier) checkEntryNode(d *message.Directory) {
	moves := w.entryMoves.Load()
	now := time.Now()
	entry := w.entryNode(d, moves).ID
	heard := w.Heard(entry)
	probedAt := w.probedAt.Load()
	if now.Sub(heard) < entryProbeAfter || w.Moving(entry) {
		return
	}

	awaitingProbe := probedAt != 0 && heard.UnixNano() <= probedAt // a probe was sent, and the node has been silent since
	if !awaitingProbe {
		if w.probedAt.CompareAndSwap(probedAt, now.UnixNano()) { // one of the concurrent callers sends the probe
			ignoreReply := transport.Funcs(nil, func(*message.Message, error) {}) // any reply updates w.Heard
			w.Transport.Ask(entry, message.New(message.TEST), ignoreReply, 0)
		}
		return
	}

	timedOut := now.UnixNano()-probedAt > int64(entryProbeTimeout+w.slack(entry))
	if timedOut && w.entryMoves.CompareAndSwap(moves, moves+1) {
		w.probedAt.Store(0)
		w.updatePeers()
	}
}

// entrySink wraps the Sink of a request through an entry node. If the request fails and that node is silent, it moves to the next.
type entrySink struct {
	transport.Sink
	w     *connCarrier
	moves int64 // w.entryMoves when the request was sent
	entry message.NodeID
	begin time.Time
}

func (e *entrySink) Done(tag uint64, a *message.Message, err error) {
	w := e.w
	entryFailed := err != nil && !w.Heard(e.entry).After(e.begin)
	// Of the requests that fail at the same entry node, only the first moves on.
	if entryFailed && w.entryMoves.CompareAndSwap(e.moves, e.moves+1) {
		w.updatePeers()
	}
	e.Sink.Done(tag, a, err)
}
