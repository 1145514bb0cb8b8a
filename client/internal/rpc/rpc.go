package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Caller sends requests with the identity of one client. It is safe for concurrent use.
type Caller interface {
	// Do sends m to the leader of a company, and retries until it has a reply or ctx ends. A logged operation gets one request
	// number for all attempts, so it is applied at most once. The reply may be a refusal; see [Ask].
	Do(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error)
	// Call sends m to one node, leader or not. It returns [ErrSilent] if there is no reply within wait.
	Call(ctx context.Context, n message.NodeID, m *message.Message, wait time.Duration) (*message.Message, error)
	// Commit sends the change m to the directory, and returns a refusal as an error. Unlike Do, it recognizes the message that
	// decides a change under an idempotency key (idempotency.CommitPoint), and makes sure that only one attempt commits.
	Commit(ctx context.Context, m *message.Message) error
	// Directory returns the cached directory, which must not be modified. It sends nothing.
	Directory() *message.Directory
	// SetDirectory caches d, unless it is nil or older than the cached directory.
	SetDirectory(d *message.Directory)
	// Decided reads the directory linearizably, and caches it.
	Decided(ctx context.Context) (*message.Directory, error)
	// Refresh updates the cached directory from the first node that answers. It needs no majority.
	Refresh(ctx context.Context)
	// Home returns the node that the user is connected to or, while that one is unreachable, its substitute.
	Home() message.NodeID
}

// Timeouts that several features share.
const (
	// StatusWait is how long one node may take to answer a question about itself.
	StatusWait = 400 * time.Millisecond
	// StatusRetry is the time after which a survey of all nodes asks the silent ones again.
	StatusRetry = 450 * time.Millisecond
	// StatusTimeout limits a survey of all nodes, however many are down.
	StatusTimeout = 900 * time.Millisecond
	// CleanupTimeout limits a client's work after a commit or a failure. The cluster finishes what is left.
	CleanupTimeout = 2 * time.Second
)

// Event is one entry of a trace: a message of a call, or a remark.
type Event struct {
	After   time.Duration // since the call began
	Message *message.Message
	Note    string // if Message is nil, such as "node 2: no sign of life"
}

// Ask is [Caller.Do], but also returns a refusal as an error. The reply is nil only if there was none.
func Ask(ctx context.Context, c Caller, company message.CompanyID, m *message.Message) (*message.Message, error) {
	a, err := c.Do(ctx, company, m)
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// AskNode sends m to one node and waits until ctx ends. It returns a refusal as an error, and Unavailable if there is no reply.
func AskNode(ctx context.Context, c Caller, n message.NodeID, m *message.Message) (*message.Message, error) {
	ctx, cancel := wait.Step(ctx)
	defer cancel()
	a, err := c.Call(ctx, n, m, 24*time.Hour) // in effect, only ctx limits the wait, and its deadline may move (wait.Renew)
	if errors.Is(err, ErrSilent) || errors.Is(err, context.DeadlineExceeded) {
		return nil, message.Errorf(message.Unavailable, "node %s is unreachable", n)
	}
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// Change commits an operation to the directory. Its argument is v, encoded as JSON.
func Change(ctx context.Context, c Caller, op message.Op, v any) error {
	m := message.New(op)
	m.Data = message.JSON(v)
	if op == message.KEEP || op == message.RESTORE { // these record or restore a snapshot, with its table definitions
		m.Size = message.KnowsSlots // the directory requires this declaration that the tables' slot maps were preserved
	}
	return c.Commit(ctx, m)
}

// Broadcast sends op to all nodes in parallel, and calls f with each successful reply that arrives within [StatusWait]. Calls
// of f do not overlap.
func Broadcast(ctx context.Context, c Caller, op message.Op, f func(n message.NodeID, a *message.Message)) {
	BroadcastMessage(ctx, c, message.New(op), f)
}

// BroadcastMessage is Broadcast for a request with arguments. With a fixed node in ctx, both ask only that node.
func BroadcastMessage(ctx context.Context, c Caller, m *message.Message, f func(n message.NodeID, a *message.Message)) {
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	only, fixed := FixedNode(ctx)
	for _, n := range c.Directory().Present() {
		if fixed && n.ID != only {
			continue
		}
		wg.Go(func() {
			a, err := c.Call(ctx, n.ID, new(*m), StatusWait)
			if err == nil && a.Status == message.Done {
				mu.Lock()
				defer mu.Unlock()
				f(n.ID, a)
			}
		})
	}
	wg.Wait()
}

// NodeStatus returns a node's report on itself, or the zero value if the node does not answer.
func NodeStatus(ctx context.Context, c Caller, n message.NodeID) (s message.NodeStatus) {
	a, err := c.Call(ctx, n, message.New(message.STATUS), StatusWait)
	if err == nil && a.Status == message.Done {
		_ = json.Unmarshal(a.Data, &s)
	}
	return s
}

// DecodeDirectory parses the data of a reply to DIRECTORY.
func DecodeDirectory(data []byte) (*message.Directory, error) {
	d := new(message.Directory)
	if err := json.Unmarshal(data, d); err != nil {
		return nil, fmt.Errorf("decode the directory: %w", err)
	}
	return d, nil
}

// CurrentDirectory updates the cached directory and returns it. If the directory's company does not answer soon, it settles
// for the newest copy on any node, because the other companies may still be serving.
func CurrentDirectory(ctx context.Context, c Caller) *message.Directory {
	soon, cancel := WithTimeout(ctx, c, StatusWait)
	defer cancel()
	if _, err := c.Decided(soon); err != nil {
		LearnNewestDirectory(ctx, c)
	}
	return c.Directory()
}

// ListDirectory is [Caller.Decided] for a listing, which may be incomplete (package listing). If ctx carries one and the
// directory is down, ListDirectory returns the cached copy instead of an error, and marks the listing as stale.
func ListDirectory(ctx context.Context, c Caller) (*message.Directory, error) {
	d, err := c.Decided(ctx)
	if l := listing.From(ctx); err != nil && l.Skip(0) { // the listing may go on without company 0, the directory
		l.MarkStale(0)
		return c.Directory(), nil
	}
	return d, err
}

// LearnNewestDirectory caches the newest directory that any node has.
func LearnNewestDirectory(ctx context.Context, c Caller) {
	var best *message.Directory
	Broadcast(ctx, c, message.DIRECTORY, func(_ message.NodeID, a *message.Message) {
		if len(a.Data) == 0 {
			return
		}
		d, err := DecodeDirectory(a.Data)
		if err == nil && (best == nil || d.Epoch > best.Epoch) {
			best = d
		}
	})
	c.SetDirectory(best)
}

// PublishDirectory waits until the reachable nodes know the cached directory. A node that is asked for a newer epoch than it
// has fetches it.
func PublishDirectory(ctx context.Context, c Caller) {
	ctx, cancel := WithTimeout(ctx, c, 2*time.Second)
	defer cancel()
	d := c.Directory()
	_ = wait.Each(d.Nodes, func(n message.Node) error { // a node that does not answer learns of the directory later
		for !n.Gone { // skip a node that has left the cluster; ask any other until it is no longer behind
			m := message.New(message.DIRECTORY)
			m.Epoch = d.Epoch
			a, err := c.Call(ctx, n.ID, m, StatusWait)
			behind := err == nil && a.Status == message.Done && a.Epoch < d.Epoch
			if !behind || !wait.Sleep(ctx, 2*time.Millisecond) {
				break
			}
		}
		return nil
	})
}

// Knows reports whether a node has a directory at least as new as d.
func Knows(ctx context.Context, c Caller, n message.NodeID, d *message.Directory) bool {
	m := message.New(message.DIRECTORY)
	m.Epoch = d.Epoch
	a, err := c.Call(ctx, n, m, StatusWait)
	return err == nil && a.Status == message.Done && a.Epoch >= d.Epoch
}

// CompanyIn returns the company of an address, or nil if d has none.
func CompanyIn(d *message.Directory, a message.Addr) *message.Company {
	if id, ok := a.Company(); ok {
		return d.Company(id)
	}
	return nil
}
