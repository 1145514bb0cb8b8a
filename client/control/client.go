package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/health"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Launcher does what only the program that started the nodes can do: it acts on their processes, links, disks and
// clocks. Client is a Launcher that asks the real one.
type Launcher interface {
	// Kill returns when the node's process is gone.
	Kill(ctx context.Context, id message.NodeID) error
	// Revive returns when the node has caught up; with wipe it begins on an empty disk. progress is called with words for
	// a person.
	Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error
	// AddNode starts another node and returns when it takes part. Without a host the launcher chooses one that has room.
	AddNode(ctx context.Context, host string, progress func(string)) (Node, error)
	// RemoveNode drains a node and returns when it is gone. When ctx ends first, the draining goes on.
	RemoveNode(ctx context.Context, id message.NodeID, progress func(string)) (message.Removal, error)
	Pause(ctx context.Context, id message.NodeID) error
	Resume(ctx context.Context, id message.NodeID) error
	// Return revives a killed node, or resumes a paused one, after a time, unless somebody does so before.
	Return(ctx context.Context, id message.NodeID, after time.Duration) error
	// Fault begins a fault, described in the words of the shell's commands. After lasts it ends by itself, if that is not 0.
	Fault(ctx context.Context, words string, lasts time.Duration) (health.Fault, error)
	// Heal ends the faults that a number or a kind chooses; without words it ends all.
	Heal(ctx context.Context, words string) (ended []health.Fault, err error)
	Faults(ctx context.Context) ([]health.Fault, error)
	// Corrupt flips bits in the kept files of a node that is down. With seed 0 the launcher draws a seed.
	Corrupt(ctx context.Context, id message.NodeID, seed uint64) (message.Damage, error)
}

// Client reaches the launcher. Only the launcher can start and signal the processes of nodes.
//
//	Call ─▶ Pass: the pipe of a node, or the launcher's port on this machine ─────────▶ launcher
//	    └─▶ a node, and the next one if it does not answer: its Pass ─────────────────▶
//
// An order keeps its name on all ways, and the launcher does each name once (CLUSTER12). So Call may try another way
// whenever it does not know what became of the first.
type Client struct {
	cfg   Config
	id    message.ClientID
	seq   atomic.Uint64
	slots chan struct{} // orders under way on the direct way; beyond them Busy
	pipe  atomic.Pointer[Way]
	relay atomic.Pointer[relay]

	mu   sync.Mutex
	link *transport.Transport // made at the first call
}

// Config says how a Client reaches the launcher's port.
type Config struct {
	Address string // of the launcher's port, empty where it cannot be reached directly
	Cluster uint64 // whose launcher is meant, 0 for any
	// Credentials is called when the Client first connects to Address.
	Credentials func() (*transport.TLS, []auth.Key)
}

// Way brings an order to the launcher and its answer back.
type Way func(ctx context.Context, m *message.Message) (*message.Message, error)

// LauncherID is the id of the launcher on a connection to it. Such a connection carries nothing else.
const LauncherID message.NodeID = 0

// maxInFlight bounds the orders that a process has under way at the launcher.
const maxInFlight = 64

var _ Launcher = (*Client)(nil)

// New returns a Client. It connects at its first call.
func New(cfg Config) Client {
	return Client{cfg: cfg, id: idempotency.NewID(), slots: make(chan struct{}, maxInFlight)}
}

// SetPipe gives this process a way of its own to the launcher, instead of the port.
func (c *Client) SetPipe(w Way) { c.pipe.Store(&w) }

// SetNodes lets orders go through the nodes that a heap knows, where this process has no way of its own.
func (c *Client) SetNodes(n Nodes) { c.relay.Store(&relay{nodes: n}) }

// Call has the launcher answer a message, by whatever way reaches it.
func (c *Client) Call(ctx context.Context, m *message.Message) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	own := *m
	if own.Client == (message.ClientID{}) {
		own.Client, own.Seq = c.id, c.seq.Add(1)
	}
	own.Token = c.cfg.Cluster
	nodes := c.relay.Load()
	a, err := c.Pass(ctx, &own)
	if nodes == nil || ctx.Err() != nil || err == nil && a.Value == message.FromLauncher {
		return a, err
	}
	return nodes.call(ctx, &own)
}

// Pass is Call without the help of other nodes. Nodes pass on what others ask with it, so that no order goes in circles.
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
		return nil, message.Errorf(message.Busy, "%d orders to the launcher are under way; try again", maxInFlight)
	}
	if pipe != nil {
		return (*pipe)(ctx, m)
	}
	return c.callPort(ctx, m)
}

// callPort asks the launcher at its port.
func (c *Client) callPort(ctx context.Context, m *message.Message) (*message.Message, error) {
	c.mu.Lock()
	if c.link == nil {
		tls, keys := c.cfg.Credentials()
		link, err := transport.New(transport.Config{Self: message.NoNode, TLS: tls, Keys: keys, Realm: transport.LauncherRealm})
		if err != nil {
			c.mu.Unlock()
			return nil, err
		}
		link.SetPeers(map[message.NodeID]transport.Peer{LauncherID: {Address: c.cfg.Address}})
		c.link = link
	}
	link := c.link
	c.mu.Unlock()
	own := *m
	a, err := link.Call(ctx, LauncherID, &own, nil)
	if err != nil && !errors.Is(err, &message.Error{Code: message.Canceled}) {
		err = message.Errorf(message.CodeOf(err), "the launcher does not answer at %s: %v", c.cfg.Address, err)
	}
	return a, err
}

// send has the launcher do m, whose answer says no more than that.
func (c *Client) send(ctx context.Context, m *message.Message) error {
	a, err := c.Call(ctx, m)
	if err == nil {
		err = a.Err()
	}
	return err
}

// query has the launcher answer m with JSON.
func (c *Client) query(ctx context.Context, m *message.Message, to any) error {
	a, err := c.Call(ctx, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(a.Data, to); err != nil {
		return fmt.Errorf("read the launcher's answer to %s: %w", m.Op, err)
	}
	return nil
}

// Upgrade has the cluster keep the newest format that its programs know, and returns that. Older programs cannot open the
// cluster afterwards.
func (c *Client) Upgrade(ctx context.Context) (format int, err error) {
	err = c.query(ctx, message.New(message.RAISE), &format)
	return format, err
}

// Close ends the connection.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != nil {
		_ = c.link.Close()
		c.link = nil
	}
}
