package node

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A request that began after the last restore or recovery cannot have been applied before it. This file finds a time by which that
// event had happened, without comparing wall clocks. There are three kinds of evidence, and the earliest time counts:
//
//   - The node has seen the present generations in a directory.
//   - It had replicas of those generations when it started.
//   - Another node says for how long it has known them.

// generationsWait is how long a node waits for the others to say for how long they have known the generations.
const generationsWait = time.Second

// generationClock records the newest generations that the node knows, and a time by which they had begun.
type generationClock struct {
	mu      sync.Mutex
	sum     uint64    // Directory.Generations
	since   time.Time // zero until the first call of learn
	started time.Time
	stored  map[message.CompanyID]uint64 // the newest generation of each company that the data directory had at that start
}

// open records which replicas the node had when it started.
func (g *generationClock) open(started time.Time, id *identity) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.started = started
	g.stored = map[message.CompanyID]uint64{}
	for _, k := range id.Replicas {
		g.stored[k.Company] = max(g.stored[k.Company], k.Generation)
	}
}

// learn records that the generations of d have begun.
func (g *generationClock) learn(d *message.Directory) {
	since := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if d.Generations() <= g.sum && !g.since.IsZero() {
		return
	}

	if g.predateStart(d) {
		since = g.started
	}
	g.sum = d.Generations()
	g.since = since
}

// predateStart reports whether the stored replicas show that the last restore in d, and all recoveries since, preceded the start.
func (g *generationClock) predateStart(d *message.Directory) bool {
	restored, sawRestore := false, false
	for _, c := range d.Companies {
		if recovered := c.Generation > c.Restored; recovered && g.stored[c.ID] < c.Generation {
			return false
		}
		if c.Restored > 0 {
			restored = true
			sawRestore = sawRestore || g.stored[c.ID] >= c.Restored // a restore includes all companies, so one is enough
		}
	}
	return !restored || sawRestore
}

// hear records another node's reply, which has just arrived.
func (g *generationClock) hear(r message.DirectoryReply) {
	since := time.Now().Add(-r.Known)
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.Generations >= g.sum && since.Before(g.since) {
		g.since = since
	}
}

// report returns what the node knows.
func (g *generationClock) report() message.DirectoryReply {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sum == 0 {
		return message.DirectoryReply{}
	}
	return message.DirectoryReply{Generations: g.sum, Known: time.Since(g.since)}
}

// begunBy returns a time by which the generations had begun.
func (g *generationClock) begunBy() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.since
}

// generationsBegunBy returns a time by which the generations of d had begun. A node that has restarted or lags learns of them
// late, so it asks the others until it has a time before wanted.
func (n *Node) generationsBegunBy(ctx context.Context, d *message.Directory, wanted time.Time) time.Time {
	n.generations.learn(d)
	if since := n.generations.begunBy(); since.Before(wanted) {
		return since
	}

	ctx, cancel := wait.Within(ctx, generationsWait)
	defer cancel()
	var asks sync.WaitGroup
	for _, peer := range d.Present() {
		asks.Go(func() {
			m := message.New(message.DIRECTORY)
			m.Epoch = d.Epoch // spares the reply its data
			a, err := n.askOnce(ctx, peer.ID, m)
			if err != nil || a.Status != message.Done {
				return
			}

			n.generations.hear(a.DirectoryReply())
			if n.generations.begunBy().Before(wanted) {
				cancel()
			}
		})
	}
	asks.Wait()
	return n.generations.begunBy()
}
