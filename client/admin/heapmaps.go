package admin

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"dmalloc/block"
	"dmalloc/client/internal/rpc"
	"dmalloc/dotgen"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

const (
	// mapTimeout limits the reading of one company's map.
	mapTimeout = 3 * time.Second
	// blocksPerIdleMS limits the load of a large heap: a node is left alone for a millisecond for each so many blocks that it has
	// scanned, which is about ten times as long as the scan takes. A measured time would include the delays of faults.
	blocksPerIdleMS = 1000
	// mapMaxLag is how long a map may lag behind its company before it is marked as old.
	mapMaxLag = 1500 * time.Millisecond
)

// mapReader keeps the maps of all companies current. It reads in the background, with at most one goroutine for each node.
type mapReader struct {
	admin    AdminClient
	patience time.Duration  // how long refresh waits for the reads that it starts
	tasks    sync.WaitGroup // they end with the context of refresh

	mu         sync.Mutex // guards the fields below
	companies  map[message.CompanyID]*cachedMap
	busy       map[message.NodeID]bool
	nextRead   map[message.NodeID]time.Time
	round      uint64 // counts the calls of refresh
	lastChange uint64 // the greatest changedIn
	reporting  bool   // a call of ReportRuns is in progress
}

// mapVersion identifies the state of a company on one node.
type mapVersion struct {
	company message.CompanyID
	node    message.NodeID
	leads   bool
	applied uint64
}

type cachedMap struct {
	*heapmap.Map            // nil until a read succeeds
	have, want   mapVersion // of Map, and of the latest picture
	behindSince  time.Time  // when have and want were first seen to differ after a read
	changedIn    uint64     // the round in which Map.Last was seen to change; companies share no clock that could order their changes
}

func newMapReader(ac AdminClient, patience time.Duration) *mapReader {
	return &mapReader{admin: ac, patience: patience, companies: map[message.CompanyID]*cachedMap{},
		busy: map[message.NodeID]bool{}, nextRead: map[message.NodeID]time.Time{}}
}

// refresh rereads the companies that have changed, and returns what is known when that is done or the patience has run out.
func (r *mapReader) refresh(ctx context.Context, s picture.State) map[message.CompanyID]dotgen.CompanyMap {
	soon, cancel := context.WithTimeout(ctx, r.patience)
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
	all := map[message.CompanyID]dotgen.CompanyMap{}
	for id, c := range r.companies {
		if c.Map != nil {
			lags := !c.behindSince.IsZero() && time.Since(c.behindSince) > mapMaxLag
			all[id] = dotgen.CompanyMap{Map: c.Map, Old: lags || !c.have.leads || !c.want.leads, Superseded: c.changedIn < r.lastChange}
		}
	}
	return all
}

// startReport has the home node report the blocks that it has allocated locally, unless it is already doing so.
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
		r.admin.backend.ReportRuns(ctx)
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
	byNode := map[message.NodeID][]mapVersion{}
	for _, company := range s.Companies {
		if company.ID == 0 {
			continue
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
		// A follower's copy may be older than the last map of a leader.
		useful := c.want.leads || c.Map == nil
		if n := c.want.node; useful && n != message.NoNode && !r.busy[n] && !time.Now().Before(r.nextRead[n]) {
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

// sourceOf chooses the replica to read: the leader or, without one, any owner that answers.
func sourceOf(c picture.Company) mapVersion {
	v := mapVersion{company: c.ID, node: message.NoNode, applied: c.Applied}
	if c.Leader != nil && c.State != health.Unavailable {
		v.node, v.leads = *c.Leader, true
		return v
	}
	for _, o := range c.Owners {
		if o.Mark != picture.Away && c.IsVoter(o) && (v.node == message.NoNode || o.Mark != picture.Behind) {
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
		if c := r.companies[v.company]; c.want.node == n { // otherwise a new leader may have answered first
			if c.Map != nil && m.Last.Index > c.Last.Index {
				c.changedIn, r.lastChange = r.round, r.round
			}
			c.Map, c.have, c.behindSince = m, v, time.Time{}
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
	ctx, cancel := rpc.WithTimeout(ctx, ac.backend, mapTimeout)
	defer cancel()
	q := message.New(message.SPACE)
	q.Company, q.Value = id, message.SpaceRanges
	a, err := rpc.AskNode(ctx, ac.backend, n, q)
	if err != nil {
		return nil, err
	}
	m := new(heapmap.Map)
	if err := json.Unmarshal(a.Data, m); err != nil {
		return nil, err
	}
	if m.Ranges == nil {
		return ac.listBlocks(ctx, id)
	}
	return m, nil
}

// listBlocks makes a map from a company's first allocations, for a node that is too old to send one.
func (ac AdminClient) listBlocks(ctx context.Context, id message.CompanyID) (*heapmap.Map, error) {
	page, _, err := ac.backend.ListAllocations(ctx, id, id.Base(), heapmap.MaxRanges)
	if err != nil {
		return nil, err
	}
	addresses := make([]message.Addr, len(page))
	for i, a := range page {
		addresses[i] = a.Address
	}
	names, err := ac.backend.NamesOf(ctx, addresses)
	m := &heapmap.Map{Allocations: uint64(len(page)), BlocksOnly: true}
	for _, a := range page {
		m.Ranges = append(m.Ranges, heapmap.Range{Address: a.Address, Length: block.Footprint(a.Size), State: a.State, Name: names[a.Address],
			Contents: heapmap.Contents{Blocks: 1, BlockBytes: a.Size}})
	}
	return m, err
}
