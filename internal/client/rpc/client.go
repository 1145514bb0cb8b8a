package rpc

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// DirectoryCompany is the ID of the company that stores the directory.
const DirectoryCompany message.CompanyID = 0

// Carrier sends requests to nodes. A program's Carrier is [Connections]; a node has one of its own.
type Carrier interface {
	// Ask sends m to a node and returns immediately. s receives each sign of life, and then exactly one reply or error, all with
	// the tag. When Ask returns, the caller may reuse m; its Source and Target may have changed.
	Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64)
	// Forget abandons the request for which Ask returned id. s gets no further calls for it, except one that has already begun.
	Forget(id uint64)
	// Heard returns when the node last gave a sign of life.
	Heard(to message.NodeID) time.Time
	// SetDirectory tells the Carrier the addresses and the topology of the nodes.
	SetDirectory(d *message.Directory)
}

// Config is the configuration of a Client. Carrier and Directory are required. client.Config describes the fields that it shares.
type Config struct {
	Carrier   Carrier
	Directory *message.Directory // the initial directory
	Home      message.NodeID     // the node that the user has connected to, whether or not it is up, or NoNode
	InNode    bool               // this process is the node Home
	HomeFirst bool
	Near      bool
	Confirm   bool
	Spread    bool
	Attempt   time.Duration // 0 means 120 ms

	// Advise returns advice about the known problems of some nodes, or "" if none is known. It may be nil.
	Advise func(ctx context.Context, nodes []message.NodeID) string
	// FindOutage returns the companies that cannot elect a leader and, if overdue is set, also those that have not done so. It is
	// required for requests that belong to a listing.
	FindOutage func(ctx context.Context, overdue bool) listing.Outage
}

// Client sends requests under one client ID. It is safe for concurrent use.
//
// A Client from New is long-lived. For work that needs a client ID of its own, a short-lived Client is derived from it (key.go).
type Client struct {
	*shared

	// A company recognizes a repeated request by the client ID and a sequence number.
	id   message.ClientID
	seqs sequenceNumbers

	// An atomic.Pointer would be compiled again in each of the hundred packages that mention a client: see package syncmap.
	dir     atomic.Value // the cached *message.Directory; SetDirectory changes it, under mu
	trace   atomic.Value // a func(Event), set by SetTrace
	inDoubt atomic.Value // the last *inDoubtRequest, for Again

	waitNotified atomic.Bool   // a request has sent a notice that it is waiting, and has not succeeded since
	confirming   atomic.Bool   // Refresh is confirming an older directory; this keeps it from recursing
	homeOverride atomic.Uint32 // 1 + the ID of the node that ChooseHome uses instead of Config.Home, or 0

	mu     sync.Mutex   // guards the next two fields
	dirSum uint64       // the checksum of dir, for RepairDirectory
	notice func(string) // set by SetNotice

	// These are set only in a derived Client.
	parent      *Client      // the long-lived Client
	repetition  Repetition   // the key and age that all its messages state
	key         *Key         // nil unless it works under an idempotency key
	ownKey      Key          // what key points to, unless the key is that of another Client; it saves an allocation
	commitPoint *commitPoint // nil unless it makes a keyed change of the directory
	numbering   SendFunc     // nil unless it serves one attempt at a transaction, which numbers its logged messages itself
}

// shared is what a long-lived Client shares with those derived from it.
type shared struct {
	Config  Config // must not be modified
	Leaders LeaderCache
	Leases  LeaseCache
	Commits UnsentCommits

	connections slowLinks // Config.Carrier, or nil if that knows nothing of slow links
	latency     latencies
	holds       holdWatch
	throttles   [message.MaxCompany + 1]throttles
	fetches     directoryFetches
	background  *background
	requests    *sync.Pool // of *request
}

// SendFunc sends a message to a company and returns the reply, as [Client.Do] does.
type SendFunc func(context.Context, message.CompanyID, *message.Message) (*message.Message, error)

// New returns a long-lived Client with a random ID. It sends nothing.
func New(cfg Config) *Client {
	cfg.Attempt = cmp.Or(cfg.Attempt, 120*time.Millisecond)
	s := &shared{Config: cfg, background: newBackground(), requests: newRequestPool()}
	s.connections, _ = cfg.Carrier.(slowLinks)

	cl := &Client{shared: s, id: NewID()}
	cl.seqs.Reset()
	cl.SetDirectory(cfg.Directory)
	return cl
}

// Home returns the user's node: the one that Dial connected to or, while that one is unreachable, the next reachable one.
func (cl *Client) Home() message.NodeID {
	if override := cl.homeOverride.Load(); override != 0 {
		return message.NodeID(override - 1)
	}
	return cl.Config.Home
}

// ChooseHome makes Home the first live node, starting from cfg.Home. The client inside a node never changes its home.
func (cl *Client) ChooseHome(alive func(message.NodeID) bool) {
	if cl.Config.Home == message.NoNode || cl.Config.InNode {
		return
	}
	for _, n := range cl.Directory().From(cl.Config.Home) {
		if alive(n.ID) {
			override := uint32(0)
			if n.ID != cl.Config.Home {
				override = uint32(n.ID) + 1
			}
			cl.homeOverride.Store(override)
			return
		}
	}
}

// FirstNode returns the node to ask first for a request that any node can serve.
func (cl *Client) FirstNode() message.NodeID {
	if cl.Config.Home == message.NoNode {
		return 0
	}
	return cl.Config.Home
}
