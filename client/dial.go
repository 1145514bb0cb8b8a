package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"dmalloc/client/locks"
	"dmalloc/client/registers"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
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
	transport    io.Closer
	seeker       *seeker // nil unless Dial made the Conn
	options      Options
	nodeStarting bool // the dialed node was still starting, so the addresses that it gave may be out of date
}

// Close releases the locks that were acquired with Lock, and closes the connections.
func (c *Conn) Close() error {
	locks.Close(c.LockClient)
	c.seeker.close()
	registers.Close(c.RegisterClient)
	c.RPC.AwaitBackground()
	c.RPC.Stop()
	if c.Control != nil {
		c.Control.Close()
	}
	return c.transport.Close()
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
	c.seeker = newSeeker(c)
	if c.nodeStarting {
		c.seeker.start()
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

	c := connect(t, &d, home, control.States, control.Faults, o)
	c.Control = control
	c.options = given
	c.nodeStarting = !s.CaughtUp
	electionTimeout := time.Duration(s.ElectionMS) * time.Millisecond
	c.RPC.AssumeSlack(timing.Slack(electionTimeout)) // a long election timeout shows that the cluster is slow
	control.SetNodes(c.Heap)                         // nodes can relay requests to the launcher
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
	return connect(t, d, home, states, faults, o), nil
}

// connect builds a Conn on a transport.
func connect(
	t *transport.Transport,
	d *message.Directory,
	home message.NodeID,
	states func(context.Context) ([]Node, error),
	faults func(context.Context) ([]Fault, error),
	o Options,
) *Conn {
	t.SetSeeds(o.seeds) // the addresses that were given to Dial
	c := &Conn{transport: t, options: o}
	// With a topology, the routes to all other nodes lead through the home node, so HomeFirst makes the client prefer that one.
	c.Heap = New(Config{
		Carrier:   rpc.NewConnections(t, home, o.roundTrip, func() { c.seeker.start() }),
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
	return c
}

// SetPeers gives the client the current addresses of the nodes. Only the launcher needs it.
func (c *Conn) SetPeers(nodes []message.Node) {
	d := c.RPC.Directory().Clone()
	for _, n := range nodes {
		if have := d.Node(n.ID); have != nil && n.Address != "" {
			have.Address = n.Address
			have.HTTP = n.HTTP
		}
	}
	c.RPC.SetDirectory(d)
}
