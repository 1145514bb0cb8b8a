package tracer

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	pollInterval   = 50 * time.Millisecond // while the command runs; if it kills a node, that node's unfetched events are lost
	requestTimeout = time.Second
	// After the command, the slower replicas are still at work. The trace ends when it has not grown for settleInterval and nothing is
	// pending, or after maxSettle.
	settleInterval = 25 * time.Millisecond
	maxSettle      = time.Second
	maxEvents      = 200_000 // of all nodes together
)

// Asker sends a request to one node.
type Asker interface {
	Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error)
}

// Cluster is what a Tracer needs of a cluster. client.Heap implements it.
type Cluster interface {
	Asker
	// Directory returns the cached directory even if it also returns an error.
	Directory(ctx context.Context) (*message.Directory, error)
}

// Dialer connects directly to a node. The caller calls close once.
type Dialer func(ctx context.Context, n message.NodeID) (a Asker, close func(), err error)

// Tracer collects the events of one command. The shell calls Start, runs the command, and calls Finish. Events come from two
// sources, which build merges: the shell's own client passes its messages to Observe, and poll fetches those of the nodes. A
// follower is the state of that fetching for one node, and has nothing to do with Raft.
type Tracer struct {
	cluster   Cluster
	dial      Dialer
	directory *message.Directory // as of the last call of learnNodes
	host      string             // the name of the shell's machine; nodes on the same one share its clock
	epoch     time.Time          // the base from which now measures, on the monotonic clock
	beginUS   int64              // when the command began, in Unix microseconds; 0 during the first round of polls
	nodes     []*follower        // the state of fetching from each node; only one goroutine at a time polls each of them
	stop      func()             // ends the polling, and waits for it

	mu      sync.Mutex                  // guards the fields below
	shell   []trace.Event               // the events of the shell's own client
	pending map[requestKey][]message.Op // the shell's requests that await replies, oldest first
	total   int                         // the events so far, of the shell and all nodes; only the first maxEvents are kept
}

// requestKey matches a reply to its request.
type requestKey struct {
	node    message.NodeID
	company message.CompanyID
	id      uint32
}

// Start makes all reachable nodes record, and polls them until Finish. dial may be nil. If the cluster has a topology, the
// shell's requests pass through other nodes, and so cannot cross an injected partition. The tracer then uses dial to reach nodes
// directly.
func Start(ctx context.Context, c Cluster, dial Dialer) *Tracer {
	t := &Tracer{cluster: c, dial: dial, epoch: time.Now(), pending: map[requestKey][]message.Op{}}
	t.host, _ = os.Hostname()
	t.learnNodes(ctx)
	t.round(ctx, t.nodes) // the first poll makes each node start to record
	t.beginUS = t.now()

	ctx, cancel := context.WithCancel(ctx)
	var polling sync.WaitGroup
	for _, f := range t.nodes {
		f.missed = 0 // events that the node dropped before the command began are no gap in the trace
		polling.Go(func() {
			for wait.Sleep(ctx, pollInterval) {
				t.poll(ctx, f)
			}
		})
	}
	t.stop = func() {
		cancel()
		polling.Wait()
	}
	return t
}

// now returns the shell's time in Unix microseconds. It does not jump if the wall clock is set.
func (t *Tracer) now() int64 { return t.epoch.Add(time.Since(t.epoch)).UnixMicro() }

// learnNodes adds a follower for each node that has none.
func (t *Tracer) learnNodes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if d, _ := t.cluster.Directory(ctx); d != nil {
		t.directory = d
	} else if t.directory == nil {
		t.directory = new(message.Directory)
	}

	for _, n := range t.directory.Present() {
		if !slices.ContainsFunc(t.nodes, func(f *follower) bool { return f.node == n.ID }) {
			t.nodes = append(t.nodes, &follower{node: n.ID})
		}
	}
}

// round polls nodes in parallel.
func (t *Tracer) round(ctx context.Context, nodes []*follower) {
	var all sync.WaitGroup
	for _, f := range nodes {
		all.Go(func() { t.poll(ctx, f) })
	}
	all.Wait()
}

// Observe records a message or a note of the shell's own client. Any goroutine may call it. It omits routine messages, which are
// polling and gossip. A reply does not name the operation that it answers, so Observe remembers each request until its reply arrives.
func (t *Tracer) Observe(x client.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()

	var e trace.Event
	switch m := x.Message; {
	case m == nil:
		e = trace.Event{Kind: trace.Note, Detail: x.Note}
	case m.Op == message.ALIVE: // only a sign of life, not the reply
		return
	case m.Op == message.OK || m.Op == message.LEADEROK || m.Op == message.LEADERAGAIN: // a reply
		key := requestKey{m.Source, m.Company, trace.RequestID(m)}
		ops := t.pending[key]
		if len(ops) == 0 { // its request was not remembered
			return
		}
		t.pending[key] = ops[1:]
		if len(ops) == 1 {
			delete(t.pending, key)
		}
		if trace.Routine(ops[0]) {
			return
		}
		e = trace.OfReply(trace.Received, m.Source, trace.Shell, ops[0], m)
		e.Via = slices.Clone(m.Path) // the nodes that the request passed through
	default: // a request
		e = trace.OfRequest(trace.Sent, trace.Shell, m.Target, m)
		routine := trace.Routine(m.Op)
		// Replies without an ID are paired with requests by their order. A routine request without an ID must therefore be remembered
		// too, or its reply would be taken for that of another request.
		remember := !routine || e.ID == 0
		if remember && t.total < maxEvents {
			key := requestKey{m.Target, m.Company, e.ID}
			t.pending[key] = append(t.pending[key], m.Op)
		}
		if routine {
			return
		}
	}

	t.total++
	if t.total <= maxEvents {
		e.Node = trace.Shell
		e.US = t.now()
		t.shell = append(t.shell, e)
	}
}

// admit counts n further events, and returns how many of them the trace has space for.
func (t *Tracer) admit(n int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	space := maxEvents - t.total
	t.total += n
	return max(0, min(n, space))
}

// ElectionTimeout returns the shortest time after which a Raft follower in this cluster suspects its leader.
func (t *Tracer) ElectionTimeout() time.Duration { return t.directory.Settings.ElectionTimeout() }

// settle polls until the command's effects have ended, or ctx does, and returns the trace. An effect is a new step in the trace.
//
// For most commands quiet is 0, and settle ends at the first poll that finds nothing new and nothing pending. But the effects of
// a fault begin only when a timer fires, so quiet is then the election timeout, which Raft randomizes up to twice that value.
// settle therefore waits three quiet periods for a first effect, and two after each new one. It gives up after three quiet
// periods plus maxSettle.
func (t *Tracer) settle(ctx context.Context, quiet time.Duration) trace.Trace {
	result := t.build()
	begin := time.Now()
	earliestEnd := begin.Add(3 * quiet)
	for time.Since(begin) < maxSettle+3*quiet {
		if !wait.Sleep(ctx, settleInterval) {
			break
		}
		live := slices.DeleteFunc(slices.Clone(t.nodes), func(f *follower) bool { return !f.live })
		t.round(context.WithoutCancel(ctx), live)

		stepsBefore := len(result.Steps)
		result = t.build()
		if len(result.Steps) != stepsBefore {
			earliestEnd = time.Now().Add(2 * quiet)
		} else if !result.Pending && !time.Now().Before(earliestEnd) { // Pending: the trace shows work that has not finished
			break
		}
	}
	return result
}

// Finish waits for the effects of the command, and returns the trace. If ctx has ended, it only fetches what has happened so far,
// which shows what the command was waiting for. The nodes stop recording by themselves. quiet is how long the cluster
// may pause between two effects.
func (t *Tracer) Finish(ctx context.Context, quiet time.Duration) trace.Trace {
	t.stop()
	t.learnNodes(context.WithoutCancel(ctx)) // the command may have added a node
	t.round(context.WithoutCancel(ctx), t.nodes)
	result := t.settle(ctx, quiet)

	gaps := map[string][]string{} // names of nodes, by the reason why their events are missing
	for _, f := range t.nodes {
		if f.closeDirect != nil {
			f.closeDirect()
		}
		if why := f.gap(); why != "" {
			result.Missing = append(result.Missing, f.node)
			gaps[why] = append(gaps[why], trace.Name(f.node))
		}
	}

	for _, why := range slices.Sorted(maps.Keys(gaps)) {
		result.Notes = append(result.Notes, fmt.Sprintf(why, strings.Join(gaps[why], ", "))) // why has a %s for the names
	}
	if full := t.admit(1) == 0; full { // tests whether one more event would fit
		result.Notes = append(result.Notes, fmt.Sprintf("the trace ends early, at its limit of %d events; trace a shorter command, or a less busy cluster", maxEvents))
	}
	return result
}

// build merges the events collected so far into a trace.
func (t *Tracer) build() trace.Trace {
	// A lane has the events of one node, or of the shell. Their times count from the beginning of the command.
	t.mu.Lock()
	lanes := []trace.Lane{{Node: trace.Shell, Events: shifted(t.shell, -t.beginUS, 0)}}
	t.mu.Unlock()
	for _, f := range t.nodes {
		lanes = append(lanes, f.lane(t.host, t.beginUS))
	}
	return trace.Build(lanes, t.directory)
}

// shifted returns a copy of events with offset added to their times, without those that are then earlier than from.
func shifted(events []trace.Event, offset, from int64) (out []trace.Event) {
	for _, e := range events {
		e.US += offset
		if e.US >= from {
			out = append(out, e)
		}
	}
	return out
}
