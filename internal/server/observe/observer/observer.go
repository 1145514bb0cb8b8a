package observer

import (
	"strconv"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Host is the node that owns an observer. Its Carrier serves the requests to the node itself.
type Host interface {
	rpc.Carrier
	Slack() time.Duration // the extra time that a slow cluster adds to timeouts
	ID() message.NodeID
	Directory() *message.Directory
}

// Observer is a client for views of the cluster. It must not be used for changes.
type Observer struct {
	*client.Heap
	link *transport.Transport // the client connections to the other nodes
}

// New returns an observer, which the caller must close. launcher supplies what only the launcher knows: the states of the nodes'
// processes, and the injected faults. link is the configuration of the observer's transport, with the node's credentials.
func New(host Host, launcher *client.Control, link transport.Config) (*Observer, error) {
	link.Self = message.NoNode // connect as a client, to which injected link faults do not apply
	t, err := transport.New(link)
	if err != nil {
		return nil, err
	}

	d := host.Directory()
	cluster, _ := strconv.ParseUint(d.Settings.Cluster, 16, 64) // the node has validated it
	t.RequireCluster(cluster)
	h := client.New(client.Config{
		Carrier:   &carrier{host: host, link: t},
		Home:      host.ID(),
		Directory: d,
		States:    launcher.States,
		Faults:    launcher.Faults,
		Chronicle: launcher.Chronicle,
	})
	return &Observer{h, t}, nil
}

// Close closes the connections, and fails the requests in progress.
func (o *Observer) Close() error { return o.link.Close() }

// carrier delivers the observer's requests: to the node itself through host, and to all other nodes over the client connections
// of link. It implements rpc.Carrier.
type carrier struct {
	host Host
	link *transport.Transport

	mu      sync.Mutex         // guards the fields below
	fetched *message.Directory // the newest that the observer has fetched (OBSERVER1)
	applied *message.Directory // the one whose addresses link has
}

func (c *carrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	if to == c.host.ID() {
		return c.host.Ask(to, m, s, tag)
	}
	c.updateAddresses()
	return c.link.Ask(to, m, s, tag)
}

// updateAddresses gives link the addresses in the newer of two directories: the node's, and the one that the observer has
// fetched. If they are equally new, it takes the node's, because the launcher keeps the addresses in that one current.
func (c *carrier) updateAddresses() {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.host.Directory()
	if c.fetched != nil && c.fetched.Epoch > d.Epoch {
		d = c.fetched
	}
	if d != c.applied {
		c.applied = d
		c.link.SetDirectory(d)
	}
}

func (c *carrier) Slack() time.Duration { return c.host.Slack() }

// Forget needs only link, because a request to the node itself has the ID 0, which Forget ignores.
func (c *carrier) Forget(id uint64) { c.link.Forget(id) }

func (c *carrier) Heard(to message.NodeID) time.Time {
	if to == c.host.ID() {
		return c.host.Heard(to)
	}
	return c.link.Heard(to)
}

// SetDirectory keeps a directory that the observer's client has fetched. It does not pass it to the node (OBSERVER1).
func (c *carrier) SetDirectory(d *message.Directory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fetched = d
}
