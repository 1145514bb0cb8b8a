package admin

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"dmalloc/dotgen"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// This file reads the data for the allocations graph. A company's map (heapmap.Map) lists the ranges of blocks in it. A node has
// to scan the company's blocks to produce one, so the client caches each map, and reads it again only if a new picture of the
// cluster shows that the company has applied more log entries or has another leader. A picture (picture.State) is a summary of
// the state of all nodes and companies, which poller.go assembles from the nodes' reports.
//
// Each picture leads to one call of refresh, which is a round. A round starts the reads that are due, and waits for them only
// briefly. A read that takes longer continues in the background, and a later round returns its map.

const (
	// mapTimeout limits the reading of one company's map.
	mapTimeout = 3 * time.Second
	// blocksPerIdleMS limits the load that a large heap causes. After a read, a node is left alone for one millisecond per this many
	// blocks scanned, which is about ten times as long as the scan takes. The pause is not derived from the measured duration of
	// the read, because that would include the delays of injected faults.
	blocksPerIdleMS = 1000
	// mapMaxLag is how long a map may lag behind its company before it is marked as old.
	mapMaxLag = 1500 * time.Millisecond
)

// mapReader keeps the maps of all companies current. It reads in the background, with at most one goroutine for each node.
type mapReader struct {
	admin    AdminClient
	readWait time.Duration  // how long refresh waits for the reads that it starts
	tasks    sync.WaitGroup // they end with the context of refresh

	mu         sync.Mutex // guards the fields below
	companies  map[message.CompanyID]*cachedMap
	busy       map[message.NodeID]bool      // the nodes that are being read
	nextRead   map[message.NodeID]time.Time // when each node may be read again
	round      uint64                       // counts the calls of refresh
	lastChange uint64                       // the last round in which any company's map changed
	reporting  bool                         // a call of runs.Client.Report is in progress
}

// mapVersion identifies the state of a company on one node, by whether that node leads and by the last log index applied.
type mapVersion struct {
	company message.CompanyID
	node    message.NodeID
	leads   bool
	applied uint64
}

// cachedMap is the last map that was read of a company, and how current it is.
type cachedMap struct {
	*heapmap.Map            // nil until a read succeeds
	have         mapVersion // the version that was read last; set by readNode. Map is at least as new.
	want         mapVersion // the version in the latest picture; set by startReads. Map is current if this equals have.
	behindSince  time.Time  // when a round first saw have and want differ since the last read; zero if none has

	// changedIn is the round in which Map.Last, the company's latest change, was seen to advance. Rounds order the changes of
	// different companies, which share no clock.
	changedIn uint64
}

func newMapReader(ac AdminClient, readWait time.Duration) *mapReader {
	return &mapReader{
		admin:     ac,
		readWait:  readWait,
		companies: map[message.CompanyID]*cachedMap{},
		busy:      map[message.NodeID]bool{},
		nextRead:  map[message.NodeID]time.Time{},
	}
}

// refresh rereads the companies that have changed, and returns what is known when that is done or readWait has passed.
func (r *mapReader) refresh(ctx context.Context, s picture.State) map[message.CompanyID]dotgen.CompanyMap {
	soon, cancel := context.WithTimeout(ctx, r.readWait)
	defer cancel()
	await := func(done <-chan struct{}) {
		select {
		case <-done:
		case <-soon.Done():
		}
	}
	await(r.startReport(ctx))
	for _, done := range r.startReads(ctx, s) {
		await(done)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	// A map is Old if it may be out of date. It is Superseded if another company has changed more recently.
	all := map[message.CompanyID]dotgen.CompanyMap{}
	for id, c := range r.companies {
		if c.Map == nil {
			continue
		}
		lags := !c.behindSince.IsZero() && time.Since(c.behindSince) > mapMaxLag
		fromLeader := c.have.leads && c.want.leads
		all[id] = dotgen.CompanyMap{Map: c.Map, Old: lags || !fromLeader, Superseded: c.changedIn < r.lastChange}
	}
	return all
}

// startReport has the user's node tell the companies which preallocated blocks it has handed out, so that the maps include them.
// The channel is closed when that is done, or at once if a report is already running.
func (r *mapReader) startReport(ctx context.Context) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	done := make(chan struct{})
	if r.reporting {
		close(done)
		return done
	}

	r.reporting = true
	r.tasks.Go(func() {
		defer close(done)
		r.admin.runs.Report(ctx)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.reporting = false
	})
	return done
}

// startReads starts reading from the idle nodes that have something new. Each channel is closed when one node has been read.
func (r *mapReader) startReads(ctx context.Context, s picture.State) (started []chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.round++

	// Find the companies whose maps are out of date, and group them by the node to ask.
	byNode := map[message.NodeID][]mapVersion{}
	for _, company := range s.Companies {
		if company.ID == 0 {
			continue // the directory has no blocks
		}
		c := r.companies[company.ID]
		if c == nil {
			c = &cachedMap{}
			r.companies[company.ID] = c
		}
		c.want = sourceOf(company)

		if c.have == c.want {
			c.behindSince = time.Time{}
			continue
		}
		if c.behindSince.IsZero() {
			c.behindSince = time.Now()
		}

		if n := c.want.node; r.mayRead(n) {
			byNode[n] = append(byNode[n], c.want)
		}
	}

	for n, versions := range byNode {
		done := make(chan struct{})
		started = append(started, done)
		r.busy[n] = true
		r.tasks.Go(func() { r.readNode(ctx, n, versions, done) })
	}
	return started
}

// mayRead reports whether a read from node n may start now. The caller holds r.mu.
func (r *mapReader) mayRead(n message.NodeID) bool {
	if n == message.NoNode || r.busy[n] {
		return false
	}
	return !time.Now().Before(r.nextRead[n])
}

// sourceOf chooses the replica to read: the leader or, without one, any owner that answers.
func sourceOf(c picture.Company) mapVersion {
	v := mapVersion{company: c.ID, node: message.NoNode, applied: c.Applied}
	if c.Leader != nil && c.State != health.Unavailable {
		v.node = *c.Leader
		v.leads = true
		return v
	}

	for _, o := range c.Owners {
		if !o.Mark.Serves() || !c.IsVoter(o) {
			continue
		}
		if v.node == message.NoNode || o.Mark != picture.Behind { // prefer an owner that is not behind
			v.node = o.Node
		}
	}
	return v
}

// readNode reads a node's companies one by one, because a node runs only a few queries at once. It closes done after the last.
func (r *mapReader) readNode(ctx context.Context, n message.NodeID, versions []mapVersion, done chan<- struct{}) {
	defer close(done)
	var blocks uint64
	for _, v := range versions {
		m, err := r.admin.readMap(ctx, v.company, n)
		if err != nil {
			continue // the next picture tries again
		}
		blocks += m.Allocations

		r.mu.Lock()
		// Discard the map if the company's source has changed during the read, because the new leader may have answered first.
		if c := r.companies[v.company]; c.want.node == n {
			advanced := c.Map != nil && m.Last.Index > c.Last.Index
			if advanced {
				c.changedIn = r.round
				r.lastChange = r.round
			}
			if c.Map == nil || v.leads || advanced { // a follower's copy may be older than the last map of a leader
				c.Map = m
			}
			c.have = v
			c.behindSince = time.Time{}
		}
		r.mu.Unlock()
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.busy, n)
	r.nextRead[n] = time.Now().Add(time.Duration(blocks/blocksPerIdleMS) * time.Millisecond)
}

// readMap returns one replica's map of a company.
func (ac AdminClient) readMap(ctx context.Context, id message.CompanyID, n message.NodeID) (*heapmap.Map, error) {
	ctx, cancel := ac.rpc.WithTimeout(ctx, mapTimeout)
	defer cancel()
	q := message.New(message.SPACE) // with SpaceRanges, the reply is the map
	q.Company = id
	q.Value = message.SpaceRanges
	a, err := ac.rpc.AskNode(ctx, n, q)
	if err != nil {
		return nil, err
	}

	m := new(heapmap.Map)
	if err := json.Unmarshal(a.Data, m); err != nil {
		return nil, err
	}
	return m, nil
}
