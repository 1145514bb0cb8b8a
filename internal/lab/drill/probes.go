package drill

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A probe is a small write over HTTP that shows whether a company makes progress. The probes record the periods in which a
// company accepted no write, and progress.go checks those periods against the faults.

const (
	probesPerSecond  = 60 // the limit for all probes together
	minProbeInterval = 200 * time.Millisecond
	refreshEvery     = 2 * time.Second // how often the nodes' addresses are updated
	// minStall is the shortest stall that is recorded, which bounds their number to two per company and second.
	minStall = 500 * time.Millisecond
)

// stall is a period in which probes wrote to a company through every node, and none succeeded.
type stall struct {
	company  message.CompanyID
	from, to time.Time
}

// probeTarget is a word in one company.
type probeTarget struct {
	company message.CompanyID
	word    message.Addr

	mu      sync.Mutex // guards what follows
	waiting time.Time  // when the first probe after the last success began; zero if none has
	stalls  []stall
}

// begin records the start of a probe.
func (t *probeTarget) begin(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting.IsZero() {
		t.waiting = now
	}
}

// end closes the current period in which no probe succeeded, and records it as a stall if it was long enough.
func (t *probeTarget) end(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.waiting.IsZero() && now.Sub(t.waiting) >= minStall {
		t.stalls = append(t.stalls, stall{t.company, t.waiting, now})
	}
	t.waiting = time.Time{}
}

// probes write to every company through every node, so that both sides of any network partition have clients (DRILL92).
type probes struct {
	api       *httpAPI
	blocks    blockSet       // the words that place has allocated
	targets   []*probeTarget // one for each company
	succeeded atomic.Int64
}

// place allocates words until it has one in each company that has space. A malloc cannot choose its company, so that can take
// several passes. Surplus words stay in p.blocks until the end of the drill.
func (p *probes) place(ctx context.Context, companies int) error {
	const maxPasses = 16
	for pass := 0; pass < maxPasses && len(p.targets) < companies; pass++ {
		if err := p.blocks.take(ctx, slices.Repeat([]uint64{8}, companies)); err != nil {
			return err
		}
		for _, a := range p.blocks.held {
			company, _ := a.Company()
			if !slices.ContainsFunc(p.targets, func(t *probeTarget) bool { return t.company == company }) {
				p.targets = append(p.targets, &probeTarget{company: company, word: a})
			}
		}
	}
	return nil
}

// probe writes to one company through one node until ctx ends or the node leaves. The write swaps 0 for 0: it needs a majority,
// but does no harm if it arrives after the block was freed.
func (p *probes) probe(ctx context.Context, id message.NodeID, t *probeTarget) {
	for ctx.Err() == nil {
		nodes := *p.api.nodes.Load()
		at := slices.IndexFunc(nodes, func(n HTTPNode) bool { return n.ID == id })
		if at < 0 {
			return
		}

		t.begin(time.Now())
		url := nodes[at].URL + "/v1/memory/" + t.word.String() + "/cas"
		if err := p.api.send(ctx, http.MethodPost, url, `{"old":0,"new":0}`); err == nil {
			t.end(time.Now())
			p.succeeded.Add(1)
		}

		// There is one such loop for each node and company. Together they must stay within probesPerSecond.
		fairInterval := time.Duration(len(nodes)*len(p.targets)) * time.Second / probesPerSecond
		wait.Sleep(ctx, max(minProbeInterval, fairInterval))
	}
}

// run keeps the nodes' addresses current, and probes through each node, until stop is closed.
func (p *probes) run(ctx context.Context, stop <-chan struct{}) (all []stall) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	started := map[message.NodeID]bool{}
	for more := true; more; {
		for _, n := range *p.api.nodes.Load() {
			if !started[n.ID] {
				started[n.ID] = true
				for _, t := range p.targets {
					wg.Go(func() { p.probe(ctx, n.ID, t) })
				}
			}
		}
		more = sleepUnlessStopped(ctx, stop, refreshEvery)
		_ = p.api.refresh(ctx) // a fault may prevent it
	}

	cancel()
	wg.Wait()
	for _, t := range p.targets {
		t.end(time.Now()) // a stall may still be going on
		all = append(all, t.stalls...)
	}
	return all
}
