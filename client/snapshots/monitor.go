package snapshots

import (
	"context"
	"encoding/json"
	"math"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// stallTimeout is how long a node may go without progress, for example in one sync on a busy disk.
	stallTimeout = 30 * time.Second
	monitorPoll  = time.Second

	// noSnapshot is the ID in polls about a snapshot that has none yet. An empty ID would list all snapshots.
	noSnapshot = "-"
)

var errStalled = message.Errorf(message.Unavailable, "no progress for %v; run `status` to check the node and its disk", stallTimeout)

// monitor polls nodes whose work on a snapshot grows with the data. It lets requests wait for as long as their node makes progress,
// reports that progress, and keeps the nodes from abandoning the snapshot, which they do if its client falls silent.
//
// Each waiting request has a timer of stallTimeout, which cancels it (whileAdvancing). One goroutine for each node polls the
// node's work counter (poll), and restarts the timers of the requests to that node whenever the counter has grown (advance).
type monitor struct {
	rpc    *rpc.Client
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu      sync.Mutex                     // guards what follows
	waiting map[*time.Timer]message.NodeID // the timers of whileAdvancing, each with the node whose progress resets it
	most    uint64                         // the most work that any node has done since its first reply
}

// task is the work that a monitor follows.
type task struct {
	doing string // for the progress report; empty for none
	id    string // of the snapshot, or noSnapshot
	token uint64 // of its cut, upload or pause, or 0
}

// request returns the message that polls a node about the task.
func (t task) request() *message.Message {
	q := message.New(message.KEPT)
	q.Data = []byte(t.id)
	q.Value = t.token // tells the node that the client of this token is still alive
	return q
}

// monitor starts polling nodes. The caller must call stop.
func (sc SnapshotClient) monitor(ctx context.Context, nodes []message.Node, t task) *monitor {
	ctx, cancel := context.WithCancel(ctx)
	m := &monitor{rpc: sc.rpc, cancel: cancel, waiting: map[*time.Timer]message.NodeID{}}
	if t.doing != "" {
		wait.Report(ctx, "%s", t.doing)
	}
	for _, n := range nodes {
		m.wg.Go(func() { m.poll(ctx, n.ID, t) })
	}
	return m
}

func (m *monitor) stop() {
	m.cancel()
	m.wg.Wait()
}

// poll asks one node for its work counter until ctx ends, and calls advance whenever that has grown.
func (m *monitor) poll(ctx context.Context, node message.NodeID, t task) {
	var first, last *uint64 // the counter in the first and in the latest reply
	for wait.Sleep(ctx, monitorPoll) {
		a, err := m.rpc.Call(ctx, node, t.request(), stallTimeout/4)
		if err != nil || a.Status != message.Done {
			continue
		}
		var c message.Copy
		if err := json.Unmarshal(a.Data, &c); err != nil || c.Work == nil {
			continue
		}

		switch {
		case last == nil || *c.Work < *last: // the first reply, or the node has restarted
			first = c.Work
		case *c.Work > *last:
			m.advance(ctx, node, t, *c.Work-*first)
		}
		last = c.Work
	}
}

// advance records that a node has made progress, and gives the requests to it more time. work is what the node has done since its
// first reply, in bytes.
func (m *monitor) advance(ctx context.Context, node message.NodeID, t task, work uint64) {
	m.mu.Lock()
	for timer, n := range m.waiting {
		if n == node || n == message.NoNode {
			timer.Reset(stallTimeout)
		}
	}
	m.most = max(m.most, work)
	m.mu.Unlock()

	if t.doing != "" {
		wait.Report(ctx, "%s%s", t.doing, m.soFar())
	}
}

// soFar describes the work that has been done, as the end of a progress report.
func (m *monitor) soFar() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.most == 0 {
		return ""
	}
	return ", " + message.RoughSize(m.most) + " so far"
}

// whileAdvancing returns a context that ends when a node has made no progress for stallTimeout. With message.NoNode, the progress
// of any node counts.
func (m *monitor) whileAdvancing(ctx context.Context, node message.NodeID) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(stallTimeout, cancel)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting[timer] = node
	return ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.waiting, timer)
		timer.Stop()
		cancel()
	}
}

// call sends a request, and waits for the reply for as long as the node makes progress. A refusal is returned as an error.
func (m *monitor) call(ctx context.Context, node message.NodeID, q *message.Message) (*message.Message, error) {
	advancing, cancel := m.whileAdvancing(ctx, node)
	defer cancel()
	a, err := m.rpc.Call(advancing, node, q, math.MaxInt64) // only the context limits the wait
	if err == nil {
		return a, a.Err()
	}
	if advancing.Err() != nil && ctx.Err() == nil {
		err = errStalled
	}
	return nil, err
}
