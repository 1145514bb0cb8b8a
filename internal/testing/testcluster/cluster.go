package testcluster

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// timeout bounds each wait. It is generous because it only has to end a test that hangs.
const timeout = time.Minute

// Option changes the settings of a new cluster. The defaults are the newest format, three replicas, 64 MiB, and no automatic
// replacement of dead nodes.
type Option = func(*message.Settings)

// Companies sets the number of companies.
func Companies(n int) Option { return func(s *message.Settings) { s.Companies = n } }

// Packed fills companies on the same hosts one after another, as a cluster that was started without --companies does.
func Packed(s *message.Settings) { s.Packed = true }

// Learn puts a replica of everything on every node, as --learn does. It keeps the timing and the number of companies.
func Learn(s *message.Settings) {
	s.Learn = true
	s.Replicas = s.Nodes
	s.RegisterReplicas = message.MaxReplicas
}

// ReplaceAfter makes the cluster replace a node that has been dead for d.
func ReplaceAfter(d time.Duration) Option {
	return func(s *message.Settings) { s.ReplaceAfter = int(d.Milliseconds()) }
}

// Config describes a cluster. Only Nodes is required.
type Config struct {
	Nodes   int
	Options []Option
	HTTP    bool // the nodes serve the HTTP API
	// Network is shared with other clusters or with servers of the test. nil means a new one.
	Network *memnet.Network
	// TCP runs the cluster on loopback and on the real clock, outside a bubble. It is for tests that connect another process, and
	// is implied in a benchmark.
	TCP bool
	// Supports is the newest data format that the nodes claim to support; 0 means the latest. With message.PreviousFormat they
	// imitate the previous release, and hold a cluster that was created in that format or an older one: see Format.
	Supports int
	// Node changes the configuration of a node before each start. It may be nil.
	Node func(*node.Config)
}

// Cluster is a running cluster. It stops when the test ends. Only one goroutine may start and stop its nodes.
type Cluster struct {
	T        testing.TB
	Settings message.Settings
	Nodes    map[message.NodeID]*node.Node // those that are running
	Network  *memnet.Network               // nil over TCP
	Clients  *memnet.Host                  // where the test's clients run; nil over TCP
	Memory   uint64                        // the --memory of the nodes that start from now on; 0 keeps their last one
	Supports int                           // Config.Supports, for the nodes that start from now on
	LowDisks sync.Map                      // has the IDs of the nodes whose disks are nearly full
	// RAM is the size of one machine that all nodes share. They notice a change within 5 s. With 0, memory is unlimited.
	RAM atomic.Uint64

	cfg      Config
	dir      string
	machines map[message.NodeID]*machine // the host and disk on which each node runs, or has run last
	wipes    map[message.NodeID]uint64   // how often each node's disk was replaced, which is its incarnation
	damaged  sync.Map                    // has the IDs that were passed to ExpectDamage
}

// New starts a cluster and waits until every node is ready. It skips the test under -short. A test calls it inside Run.
func New(t testing.TB, nodes int, options ...Option) *Cluster {
	t.Helper()
	slow.Skip(t)
	return Smoke(t, nodes, options...)
}

// Smoke is like New, but also runs under -short. Use it for one or two quick tests of a feature's main path.
func Smoke(t testing.TB, nodes int, options ...Option) *Cluster {
	t.Helper()
	return Start(t, Config{Nodes: nodes, Options: options})
}

// Start is the general form of Smoke.
func Start(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	c := create(t, cfg)
	for id := range message.NodeID(cfg.Nodes) {
		c.StartOn(id, c.Listen())
	}
	c.AwaitStart()
	return c
}

// create returns a cluster without nodes.
func create(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	replicas := min(3, cfg.Nodes)
	s := message.Settings{
		Cluster:          fmt.Sprintf("%016x", rand.Uint64()|1), // a random ID that is never zero
		Version:          message.LatestFormat,
		Nodes:            cfg.Nodes,
		Replicas:         replicas,
		Memory:           64 << 20,
		Acks:             "majority",
		Tick:             20, // milliseconds
		Election:         10, // ticks
		Heartbeat:        2,  // ticks
		RegisterReplicas: replicas,
		LogShards:        1,
		Executors:        1,
		ReplaceAfter:     -1, // never
	}
	s.Companies = ring.Companies(cfg.Nodes, s.Memory)
	for _, change := range cfg.Options {
		change(&s)
	}

	c := &Cluster{
		T:        t,
		Settings: s,
		Supports: cfg.Supports,
		Nodes:    map[message.NodeID]*node.Node{},
		cfg:      cfg,
		machines: map[message.NodeID]*machine{},
		wipes:    map[message.NodeID]uint64{},
	}
	_, benchmark := t.(*testing.B)
	switch {
	case benchmark || cfg.TCP:
		c.dir = t.TempDir()
	case !inBubble():
		t.Fatal("a cluster needs virtual time: start it inside testcluster.Run, or set Config.TCP")
	default:
		c.dir = memdir.New(t)
		c.Network = cfg.Network
		if c.Network == nil {
			c.Network = memnet.New()
		}
		c.Clients = c.Network.NewHost()
	}

	t.Cleanup(func() {
		for id := range c.Nodes {
			c.Stop(id)
		}
	})
	return c
}

// AwaitStart announces the running nodes to each other, and waits until all are ready.
func (c *Cluster) AwaitStart() {
	c.T.Helper()
	c.Announce()
	for _, n := range c.Nodes {
		c.Ready(n)
	}
}

// Listen opens a port on a new host.
func (c *Cluster) Listen() net.Listener {
	c.T.Helper()
	if c.Network == nil {
		return Must[net.Listener](c.T)(net.Listen("tcp", "127.0.0.1:0"))
	}
	return Must[net.Listener](c.T)(c.Network.NewHost().Listen(nodePort))
}

// Dir returns a node's data directory.
func (c *Cluster) Dir(id message.NodeID) string { return filepath.Join(c.dir, id.String()) }

// Start starts a stopped node at a new address and announces it to the others. It does not wait for the node: see Ready.
func (c *Cluster) Start(id message.NodeID) *node.Node {
	c.T.Helper()
	n := c.StartOn(id, c.Listen())
	c.Announce()
	return n
}

// StartOn starts a node on l without announcing it.
func (c *Cluster) StartOn(id message.NodeID, l net.Listener) *node.Node {
	c.T.Helper()
	c.check(c.startOn(id, l))
	return c.Nodes[id]
}

// TryStart is like StartOn at a new address, but returns the error with which the node refuses to start.
func (c *Cluster) TryStart(id message.NodeID) error {
	c.T.Helper()
	return c.startOn(id, c.Listen())
}

func (c *Cluster) startOn(id message.NodeID, l net.Listener) error {
	c.T.Helper()
	cfg := node.Config{
		ID:          id,
		Settings:    c.Settings,
		Hosts:       make([]string, c.Settings.Nodes), // the initial nodes' hosts, which have no names here
		Dir:         c.Dir(id),
		Listener:    l,
		Log:         slog.New(damageWatch{c, id}),
		Peers:       c.Peers(),
		Debug:       c.cfg.HTTP, // serves profiles over HTTP
		Memory:      c.Memory,
		Supports:    c.Supports,
		Incarnation: c.wipes[id],
		Join:        c.wipes[id] > 0, // a node with a new disk joins the existing cluster instead of founding one

		Insecure: c.Network != nil || !auth.IdentifiesUsers(), // a simulated connection has no Unix user
	}
	cfg.DiskSpace = func() (free, total uint64) {
		if _, low := c.LowDisks.Load(id); low {
			return 200 << 20, 100 << 30 // less free space than the margin of package resources
		}
		return resources.DiskSpace(cfg.Dir)
	}
	cfg.Machine = func() *message.Machine {
		if bytes := c.RAM.Load(); bytes > 0 {
			return &message.Machine{Limits: []message.MemoryLimit{{Bytes: bytes}}}
		}
		return nil
	}

	m := &machine{disk: powerfs.Watch(cfg.Dir)} // tracks what is not synced yet, for PowerOff
	c.machines[id] = m
	if c.Network != nil {
		m.host = c.Network.HostOf(l.Addr().String())
		cfg.Dial = m.host.Dial
		cfg.Uptime = uptime
	}
	switch {
	case c.cfg.HTTP && c.Network != nil:
		cfg.HTTP = Must[net.Listener](c.T)(m.host.Listen(httpPort))
	case c.cfg.HTTP:
		cfg.HTTP = c.Listen()
	}

	if c.cfg.Node != nil {
		c.cfg.Node(&cfg)
	}
	n, err := node.Start(cfg)
	if err != nil {
		m.disk.Close()
		return err
	}
	c.Nodes[id] = n
	return nil
}

// Peers returns the addresses of the running nodes.
func (c *Cluster) Peers() (all []message.Node) {
	for id := range c.Nodes {
		all = append(all, message.Node{ID: id, Address: c.Address(id), Incarnation: c.wipes[id]})
	}
	return all
}

// Address returns the address at which a running node accepts messages.
func (c *Cluster) Address(id message.NodeID) string { return c.Nodes[id].Status().Address }

// Announce tells every running node the addresses of the others, as the launcher would.
func (c *Cluster) Announce() {
	peers := c.Peers()
	for _, n := range c.Nodes {
		n.SetPeers(peers, nil) // nil: no node is reported dead
	}
}

// Ready waits until a node has caught up.
func (c *Cluster) Ready(n *node.Node) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := n.Ready(ctx); err != nil {
		c.T.Fatalf("node %s is not ready: %v", n.Status().ID, err)
	}
}

// Stop shuts a node down. Its data directory stays. If the shutdown hangs, the process ends with all stack traces.
func (c *Cluster) Stop(id message.NodeID) {
	watchdog := time.AfterFunc(2*timeout, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s: node %s does not shut down", c.T.Name(), id))
	})
	defer watchdog.Stop()

	c.checkUndamaged(id)
	c.Nodes[id].Close()
	c.machines[id].disk.Close()
	delete(c.Nodes, id)
}

// Join adds a node to the cluster and waits until it is ready. The others learn its address from the directory. key
// identifies the request to join.
func (c *Cluster) Join(key uint64) *node.Node {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	l := c.Listen()
	var id message.NodeID
	var err error
	poll(func() bool { // a real node also asks again
		// Admit enters the new node into the directory, and returns its ID.
		id, err = membership.Admit(ctx, c.Heap().RPC, message.Node{Key: key, Address: l.Addr().String()})
		return message.CodeOf(err) != message.Unavailable
	})
	c.check(err)
	n := c.StartOn(id, l)
	c.Ready(n)
	return n
}

// Any returns the running node with the lowest ID.
func (c *Cluster) Any() *node.Node {
	for id := message.NodeID(0); ; id++ {
		if n := c.Nodes[id]; n != nil {
			return n
		}
	}
}

// Heap returns the in-process client of the running node with the lowest ID.
func (c *Cluster) Heap() *client.Heap { return c.Any().Heap() }

// Options returns the options with which a client reaches the cluster.
func (c *Cluster) Options() client.Options {
	if c.Network == nil {
		return client.Options{}
	}
	return client.Options{Dial: c.Clients.Dial, Uptime: uptime}
}

// Dial connects to a node over the network, as a program does. The connection closes when the test ends.
func (c *Cluster) Dial(id message.NodeID) *client.Conn {
	c.T.Helper()
	return c.DialWith(c.Address(id), c.Options())
}

// DialWith is Dial for any address and options.
func (c *Cluster) DialWith(address string, o client.Options) *client.Conn {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn := Must[*client.Conn](c.T)(client.DialWith(ctx, address, o))
	c.T.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Isolate cuts all links of a node, or heals them. It replaces every other injected fault.
func (c *Cluster) Isolate(id message.NodeID, cut bool) {
	own := map[message.NodeID]faults.Link{}
	for other, n := range c.Nodes {
		if other != id {
			own[other] = faults.Link{Cut: cut}
			n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{id: {Cut: cut}}})
		}
	}
	c.Nodes[id].SetFaults(faults.View{Links: own})
}

// Wait polls until condition holds, and fails the test if it never does.
func (c *Cluster) Wait(description string, condition func() bool) {
	c.T.Helper()
	if !poll(condition) {
		c.T.Fatalf("timed out waiting for %s", description)
	}
}

// WaitDirectory polls until the directory satisfies condition, and returns that directory.
func (c *Cluster) WaitDirectory(description string, condition func(*message.Directory) bool) (d *message.Directory) {
	c.T.Helper()
	satisfied := poll(func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		var err error
		d, err = c.Heap().Directory(ctx)
		return err == nil && condition(d)
	})
	if !satisfied {
		c.T.Fatalf("timed out waiting for %s; the directory is %s", description, message.JSON(d))
	}
	return d
}

// poll calls condition until it holds. It returns false after timeout.
func poll(condition func() bool) bool {
	deadline := time.Now().Add(timeout)
	for !condition() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(20 * time.Millisecond)
	}
	return true
}

// Must returns a function that passes on the result of a call, and ends the test if the call failed.
func Must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
