package httpdrill

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"dmalloc/message"
)

const (
	probesPerSecond  = 60 // of all probes together, at most
	minProbeInterval = 200 * time.Millisecond
	// minStall is the shortest stall that is recorded, which bounds their number to two per company and second.
	minStall = 500 * time.Millisecond
)

// Stall is a period in which probes wrote to a company through every node, and none succeeded.
type Stall struct {
	Company  message.CompanyID
	From, To time.Time
}

// probeTarget is a word in one company.
type probeTarget struct {
	company message.CompanyID
	word    message.Addr

	mu      sync.Mutex // guards what follows
	waiting time.Time  // when the first probe after the last success began; zero if none has
	stalls  []Stall
}

func (t *probeTarget) begin(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting.IsZero() {
		t.waiting = now
	}
}

// end closes the current period without a success.
func (t *probeTarget) end(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.waiting.IsZero() && now.Sub(t.waiting) >= minStall {
		t.stalls = append(t.stalls, Stall{t.company, t.waiting, now})
	}
	t.waiting = time.Time{}
}

// placeProbes allocates a block in every company that has room. The key of a malloc decides where it goes, so it allocates until
// it has one in each, and frees the others.
func (w *Workload) placeProbes(s *session) {
	var surplus []*block
	for range 16 * w.cfg.Companies {
		if len(w.targets) == w.cfg.Companies || s.err != nil {
			break
		}
		b := s.allocate("")
		company, _ := b.addr.Company()
		if slices.ContainsFunc(w.targets, func(t *probeTarget) bool { return t.company == company }) {
			surplus = append(surplus, b)
		} else if s.err == nil {
			w.targets = append(w.targets, &probeTarget{company: company, word: b.wordAt(0)})
		}
	}
	for _, b := range surplus {
		s.free(b, b.addr)
	}
}

// probe writes to one company through one node until ctx ends or the node leaves. Since every node has probes, both sides of any
// cut have clients. The write swaps 0 for 0: it needs a majority, but does no harm if it arrives after the block was freed.
func (w *Workload) probe(ctx context.Context, id message.NodeID, t *probeTarget) {
	write := to(routeSwap, t.word).with(`{"old":0,"new":0}`)
	for ctx.Err() == nil {
		nodes := w.currentNodes()
		at := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == id })
		if at < 0 {
			return
		}
		t.begin(time.Now())
		if w.send(ctx, nodes[at], write).status == http.StatusOK {
			t.end(time.Now())
			w.count(func(f *Figures) { f.Probes++ })
		}
		select {
		case <-time.After(max(minProbeInterval, time.Duration(len(nodes)*len(w.targets))*time.Second/probesPerSecond)):
		case <-ctx.Done():
		}
	}
}

// runProbes keeps the nodes' addresses current, and probes through each node, until ctx ends.
func (w *Workload) runProbes(ctx context.Context) {
	var wg sync.WaitGroup
	started := map[message.NodeID]bool{}
	for ctx.Err() == nil {
		for _, n := range w.currentNodes() {
			if !started[n.ID] {
				started[n.ID] = true
				for _, t := range w.targets {
					wg.Go(func() { w.probe(ctx, n.ID, t) })
				}
			}
		}
		select {
		case <-time.After(2 * time.Second):
			_ = w.refreshNodes(ctx) // the last known addresses stay in use
		case <-ctx.Done():
		}
	}
	wg.Wait()
	for _, t := range w.targets {
		t.end(time.Now())
	}
}
