package rpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Every request that is late refreshes the directory, and on a congested link all of them are late. If each fetched a copy of its
// own, the copies would keep the link congested. So a client has at most one fetch in flight to each node. All callers share it,
// and it outlives a caller that gives up. A fetch is repeated only if it cannot still be queued (transit.go).

// Refresh fetches the directory from the first node that responds. If none does, it starts a search for the cluster.
func (cl *Client) Refresh(ctx context.Context) {
	known := cl.Directory()
	order := cl.refreshOrder(known)
	begin := time.Now()
	got := cl.refreshFromAny(ctx, order)
	if got == nil {
		tooEarlyToTell := ctx.Err() != nil && time.Since(begin) < cl.Config.Attempt
		if cl.connections != nil && !tooEarlyToTell && !slices.ContainsFunc(order, cl.Moving) { // on a slow link, the nodes only seem silent
			cl.connections.lost()
		}
		return
	}

	if got.Epoch < known.Epoch && cl.confirming.CompareAndSwap(false, true) {
		// Either that node is behind, or the cluster has been rolled back. CurrentDirectory makes a linearizable read, which
		// shows which, and updates the cache. It may call refresh again, so cl.confirming prevents a recursion.
		defer cl.confirming.Store(false)
		cl.CurrentDirectory(ctx)
	}
}

// refreshBriefly is refresh for a request that may only be waiting for a slow link. It must be ready for its own reply, so it
// leaves a fetch that is queued to a later call.
func (cl *Client) refreshBriefly(ctx context.Context) {
	if cl.OnSlowLink() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, briefRefreshAttempts*cl.Config.Attempt)
		defer cancel()
	}
	cl.Refresh(ctx)
}

// briefRefreshAttempts is for how many silent nodes refreshBriefly has time.
const briefRefreshAttempts = 3

// refreshFromAny calls refreshFrom for the nodes in turn, and returns the first directory, or nil.
func (cl *Client) refreshFromAny(ctx context.Context, nodes []message.NodeID) *message.Directory {
	var unanswered []*directoryFetch
	for _, n := range nodes {
		if d := cl.refreshFrom(ctx, n); d != nil {
			return d
		}
		if f := cl.fetches.get(n); f != nil {
			unanswered = append(unanswered, f)
		}

		// A link that delivers in bursts makes a node seem silent. Return to one whose reply has arrived meanwhile.
		if i := slices.IndexFunc(unanswered, (*directoryFetch).hasReply); i >= 0 {
			if d := cl.refreshFrom(ctx, unanswered[i].from); d != nil {
				return d
			}
			unanswered = slices.Delete(unanswered, i, i+1)
		}
	}
	return nil
}

// refreshFrom returns a directory that a node has had during the call, and caches it unless it is outdated. It returns nil if the
// node does not answer.
func (cl *Client) refreshFrom(ctx context.Context, n message.NodeID) *message.Directory {
	unreachable := slices.Contains(listing.From(ctx).Outage().Nodes, n) // as this listing has already found
	if unreachable || ctx.Err() != nil || scope.Refuse(ctx) != nil {
		return nil
	}
	root := cl.Unkeyed()
	begin := time.Now()

	// A fetch that has begun before the call may miss a change that the caller knows of. It can only shorten the next one.
	if earlier := cl.fetches.get(n); earlier != nil {
		if !cl.awaitFetch(ctx, earlier, begin) {
			return nil
		}
		if d, _ := earlier.decode(); d != nil && d.Epoch > root.Directory().Epoch {
			cl.SetDirectory(d)
		}
		cl.fetches.remove(earlier)
	}

	f, isNew := cl.fetches.getOrAdd(n)
	if isNew {
		cl.sendFetch(ctx, f)
	}
	if !cl.awaitFetch(ctx, f, begin) {
		return nil
	}
	defer cl.fetches.remove(f)
	if trace := cl.Tracer(); trace != nil && isNew && f.reply != nil {
		trace(Event{After: time.Since(begin), Message: new(*f.reply)})
	}

	d, answered := f.decode()
	if answered && d == nil { // the node has the same version as the long-lived Client
		d = root.Directory()
		if d.Epoch <= cl.Directory().Epoch {
			return d
		}
	}
	cl.SetDirectory(d) // ignores nil
	return d
}

// sendFetch sends the request of a new fetch.
func (cl *Client) sendFetch(ctx context.Context, f *directoryFetch) {
	m := message.New(message.DIRECTORY)
	m.Epoch = cl.Unkeyed().Directory().Epoch // the reply is empty if the node has this version
	m.Target = f.from
	m.Final = f.from
	cl.identifyUser(ctx, m)
	if trace := cl.Tracer(); trace != nil {
		m.Flags |= message.Traced
		trace(Event{Message: new(*m)}) // the carrier may change m
	}

	now := time.Now()
	id := cl.submit(f.from, m, f.end)
	f.mu.Lock()
	f.transit = cl.beginTransit(f.from, id, now)
	f.mu.Unlock()
}

// awaitFetch waits until a fetch has ended. It reports false if ctx ends first, or if the node has been silent for its usual
// timeout, which counts from begin at the earliest.
func (cl *Client) awaitFetch(ctx context.Context, f *directoryFetch, begin time.Time) (ended bool) {
	timeout := cl.LivenessTimeout(f.from)
	ticker := time.NewTicker(timeout / 2)
	defer ticker.Stop()

	for {
		moving := cl.checkFetch(f, timeout)
		if f.hasEnded() {
			return true
		}

		if moving && time.Since(begin) > maxRetransmitInterval { // a request's retries are briefer, and must not prolong it
			wait.Renew(ctx, timeout)
		}

		heardLately := time.Since(cl.Config.Carrier.Heard(f.from)) < timeout
		if time.Since(begin) >= timeout && !heardLately && !moving {
			return false
		}

		select {
		case <-f.done:
			return true
		case <-ticker.C:
		case <-ctx.Done():
			return false
		}
	}
}

// checkFetch ends a fetch whose request or reply has been lost. It reports whether a slow link is making progress that the fetch
// may be waiting for.
func (cl *Client) checkFetch(f *directoryFetch, timeout time.Duration) (moving bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	age := time.Since(f.transit.sentAt)
	if f.transit.sentAt.IsZero() || age < timeout/2 || f.hasEnded() {
		return false
	}

	// On a fast link, the barrier that this sends at half of the timeout has passed at its end.
	queued := f.transit.mayBeQueued(func() {})
	if !queued && age >= timeout {
		cl.Config.Carrier.Forget(f.transit.id)
		f.end(nil, ErrSilent)
	}
	return f.transit.isMoving()
}

// directoryFetch is a request for a node's copy of the directory.
type directoryFetch struct {
	from message.NodeID

	mu      sync.Mutex // guards transit
	transit transit    // zero until the request has been sent

	ending sync.Once
	done   chan struct{}    // closed when the fetch has ended
	reply  *message.Message // set before done is closed; nil if there is none

	decoding  sync.Once
	directory *message.Directory
	answered  bool
}

// end is the callback of the request.
func (f *directoryFetch) end(reply *message.Message, err error) {
	f.ending.Do(func() {
		if err == nil {
			f.reply = reply
		}
		close(f.done)
	})
}

func (f *directoryFetch) hasEnded() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

func (f *directoryFetch) hasReply() bool { return f.hasEnded() && f.reply != nil }

// decode returns the result of a fetch that has ended. The directory is nil if it has failed, or if the client had that version.
func (f *directoryFetch) decode() (_ *message.Directory, answered bool) {
	f.decoding.Do(func() {
		f.answered = f.reply != nil && f.reply.Status == message.Done
		if f.answered && len(f.reply.Data) > 0 {
			var err error
			f.directory, err = DecodeDirectory(f.reply.Data)
			f.answered = err == nil
		}
	})
	return f.directory, f.answered
}

// directoryFetches has the fetches that are in flight, or whose result no caller has taken yet. It is safe for concurrent use.
type directoryFetches struct {
	mu     sync.Mutex
	byNode map[message.NodeID]*directoryFetch
}

// get returns the fetch from a node, or nil.
func (all *directoryFetches) get(n message.NodeID) *directoryFetch {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byNode[n]
}

// getOrAdd returns the fetch from a node. If it is new, the caller must send it.
func (all *directoryFetches) getOrAdd(n message.NodeID) (_ *directoryFetch, isNew bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if f := all.byNode[n]; f != nil {
		return f, false
	}

	if all.byNode == nil {
		all.byNode = map[message.NodeID]*directoryFetch{}
	}
	f := &directoryFetch{from: n, done: make(chan struct{})}
	all.byNode[n] = f
	return f, true
}

// remove makes way for the next fetch from the node of f.
func (all *directoryFetches) remove(f *directoryFetch) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byNode[f.from] == f {
		delete(all.byNode, f.from)
	}
}

// largeClusterNodes is the cluster size from which nodes spread their directory requests over the directory's owners.
const largeClusterNodes = 32

// refreshOrder lists the nodes that refresh asks: the directory's owners first, and then the others. The home node comes last,
// because it may be this process, which knows no more than this client.
func (cl *Client) refreshOrder(d *message.Directory) []message.NodeID {
	var order []message.NodeID
	listed := map[message.NodeID]bool{}
	add := func(n message.NodeID) {
		if !listed[n] {
			listed[n] = true
			order = append(order, n)
		}
	}

	owners := d.Companies[DirectoryCompany].Owners
	first := 0
	if cl.Config.HomeFirst && len(d.Nodes) >= largeClusterNodes { // the client inside a node has HomeFirst
		first = int(cl.Config.Home) // each node starts at a different owner
	}
	for i := range owners {
		if o := owners[(first+i)%len(owners)]; o.Node != cl.Config.Home {
			add(o.Node)
		}
	}

	for _, n := range d.From(cl.FirstNode()) { // all nodes, in ring order
		if n.ID != cl.Config.Home {
			add(n.ID)
		}
	}
	if cl.Config.Home != message.NoNode {
		add(cl.Config.Home)
	}
	return order
}
