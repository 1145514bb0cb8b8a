package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Launcher is the set of operations that only the program that started the nodes can perform: those on their processes,
// links, disks and clocks. [Client] implements it by sending requests to that program.
type Launcher interface {
	// Kill kills a node, and returns when its process has exited.
	Kill(ctx context.Context, id message.NodeID) error
	// Revive restarts a node, with an empty data directory if wipe is set, and returns when it has caught up. progress receives
	// lines for the user.
	Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error
	// AddNode starts a node and returns when it has joined. If host is empty, the launcher chooses one with free capacity.
	AddNode(ctx context.Context, host string, progress func(string)) (Node, error)
	// RemoveNode drains a node and returns when it has left. If ctx ends first, the drain continues.
	RemoveNode(ctx context.Context, id message.NodeID, progress func(string)) (message.Removal, error)
	Pause(ctx context.Context, id message.NodeID) error
	Resume(ctx context.Context, id message.NodeID) error
	// Return revives a killed node, or resumes a paused one, after a delay, unless the node is back by then.
	Return(ctx context.Context, id message.NodeID, after time.Duration) error
	// Fault injects a fault that is described in the syntax of the shell. It heals after duration, unless duration is 0.
	Fault(ctx context.Context, words string, duration time.Duration) (health.Fault, error)
	// Heal ends the faults that words selects by number or kind, or all if words is empty.
	Heal(ctx context.Context, words string) (ended []health.Fault, err error)
	Faults(ctx context.Context) ([]health.Fault, error)
	// Corrupt flips a bit in the memory of a running node, or bits in the data files of a node that is down. If seed is 0, the
	// launcher chooses one.
	Corrupt(ctx context.Context, id message.NodeID, seed uint64) (message.Damage, error)
}

// Client sends requests to the launcher. It is safe for concurrent use, and must not be copied after its first use. Programs
// get one as the Control field of a client.Conn.
type Client struct {
	cfg   Config
	id    message.ClientID
	seq   atomic.Uint64
	slots chan struct{}         // semaphore for the direct route; a request that finds it full fails with Busy
	pipe  atomic.Pointer[Way]   // see SetPipe
	relay atomic.Pointer[relay] // see SetNodes

	mu   sync.Mutex
	link *transport.Transport // created at the first call
}

// Config says how a Client reaches the launcher's port.
type Config struct {
	Address string // the launcher's port; empty if it is not reachable from here
	Cluster uint64 // the cluster that the launcher must belong to; 0 accepts any
	// Credentials is called when the Client first connects to Address.
	Credentials func() (*transport.TLS, []auth.Key)
}

// Way delivers a request to the launcher and returns the reply.
type Way func(ctx context.Context, m *message.Message) (*message.Message, error)

// LauncherID is the launcher's ID on a connection to its port. Such a connection carries no traffic for nodes.
const LauncherID message.NodeID = 0

// maxInFlight limits the concurrent requests on the direct route.
const maxInFlight = 64

var _ Launcher = (*Client)(nil)

// New returns a Client. It connects at its first call.
func New(cfg Config) Client {
	return Client{cfg: cfg, id: rpc.NewID(), slots: make(chan struct{}, maxInFlight)}
}

// SetPipe makes w the direct route to the launcher, instead of its port.
func (c *Client) SetPipe(w Way) { c.pipe.Store(&w) }

// SetNodes lets Call relay requests through the nodes when the direct route is missing or fails.
func (c *Client) SetNodes(n *rpc.Client) { c.relay.Store(&relay{nodes: n}) }

// Call sends m to the launcher and returns its reply. It tries the direct route first, and then relays through the nodes.
// All copies of m have the same client ID and request number.
func (c *Client) Call(ctx context.Context, m *message.Message) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	request := *m
	if request.Client == (message.ClientID{}) { // otherwise the caller has numbered it, to retry it under the same number
		request.Client = c.id
		request.Seq = c.seq.Add(1)
	}
	request.Token = c.cfg.Cluster // so that the launcher of another cluster refuses the request

	// Without a reply from the launcher itself, try the nodes, if SetNodes has provided any.
	relay := c.relay.Load()
	reply, err := c.Pass(ctx, &request)
	if relay == nil || ctx.Err() != nil {
		return reply, err
	}
	if err == nil && reply.Value == message.FromLauncher {
		return reply, nil
	}
	return relay.call(ctx, &request)
}

// Pass is like Call, but uses only the direct route. Nodes use it to relay the requests of others, so that no request can
// loop.
func (c *Client) Pass(ctx context.Context, m *message.Message) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	pipe := c.pipe.Load()
	if pipe == nil && c.cfg.Address == "" {
		return nil, NoLauncher(m)
	}

	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	default:
		return nil, message.Errorf(message.Busy, "too many requests to the launcher are in progress (%d); try again", maxInFlight)
	}

	if pipe != nil {
		return (*pipe)(ctx, m)
	}
	return c.callPort(ctx, m)
}

// callPort sends m to the launcher's port, and connects first if necessary.
func (c *Client) callPort(ctx context.Context, m *message.Message) (*message.Message, error) {
	c.mu.Lock()
	if c.link == nil {
		tls, keys := c.cfg.Credentials()
		link, err := transport.New(transport.Config{
			Self:  message.NoNode,
			TLS:   tls,
			Keys:  keys,
			Realm: transport.LauncherRealm, // the peer is the launcher, and not a node
		})
		if err != nil {
			c.mu.Unlock()
			return nil, err
		}
		link.SetPeers(map[message.NodeID]transport.Peer{LauncherID: {Address: c.cfg.Address}})
		c.link = link
	}
	link := c.link
	c.mu.Unlock()

	request := *m
	reply, err := link.Call(ctx, LauncherID, &request, nil)
	if err != nil && ctx.Err() != nil {
		return nil, expiredError(ctx, m, nil) // says that the outcome is unknown
	}
	if err != nil && !errors.Is(err, &message.Error{Code: message.Canceled}) {
		err = message.Errorf(message.CodeOf(err), "cannot reach the launcher at %s: %v", c.cfg.Address, err)
	}
	return reply, err
}

// send makes a request whose reply is only a status.
func (c *Client) send(ctx context.Context, m *message.Message) error {
	reply, err := c.Call(ctx, m)
	if err == nil {
		err = reply.Err()
	}
	return err
}

// query makes a request and decodes its JSON reply into to.
func (c *Client) query(ctx context.Context, m *message.Message, to any) error {
	reply, err := c.Call(ctx, m)
	if err == nil {
		err = reply.Err()
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(reply.Data, to); err != nil {
		return fmt.Errorf("decode the launcher's reply to %s: %w", m.Op, err)
	}
	return nil
}

// Upgrade gives the cluster the latest data format without waiting for dead nodes, and returns that format. It fails if a running
// node has the previous release, which cannot open the data afterward. It works without a launcher.
func (c *Client) Upgrade(ctx context.Context) (format int, err error) {
	err = c.query(ctx, message.New(message.RAISE), &format)
	return format, err
}

// Close closes the connection to the launcher's port.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != nil {
		_ = c.link.Close()
		c.link = nil
	}
}
