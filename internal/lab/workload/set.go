package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	maxOpen     = 3 // requests in progress on one cell; more would make its history too expensive to check
	maxFindings = 3 // of one workload; more would repeat the cause
	retryPause  = 100 * time.Millisecond
	// longestRepeat is the greatest age of a repeated request. The cluster keeps outcomes for about twice as long.
	longestRepeat = 8 * time.Minute
)

// Config describes the clients and their load.
type Config struct {
	Dial func() *client.Heap // connects a Go client, which the caller closes after the Set
	HTTP *http.Client        // for the HTTP clients
	URLs func() []string     // of the nodes, dead or alive; nil means that there are only Go clients
	Only []string            // the workloads to run; nil means all
	Seed uint64

	// DialRelayed is Dial for a client that reaches only one node, which relays its requests to the others. It may be nil.
	DialRelayed func() *client.Heap
	// AnnouncesOutages promises a call of MayLoseLeader for every fault that may make a company unavailable.
	AnnouncesOutages bool

	Prefix        string // of all names; "" means "w-". Remove removes everything that has it
	FirstRegister uint64 // the workloads use at most 16 registers from this one on; 0 means 1

	Rate     int           // new requests a second, of each workload
	Timeout  time.Duration // of one attempt
	Later    time.Duration // the longest delay of a repeated request
	Patience time.Duration // for setting up, and for each step of Finish
	Skew     time.Duration // the largest difference between two clocks, apart from MaySkew
}

// Set is the workloads on one cluster. Upgraded, Moved, Finish, Close and Remove must not overlap other calls, except those that
// begin and end windows.
type Set struct {
	cfg           Config
	clock         *history.Recorder
	settings      message.Settings
	cluster       string // its ID, which the HTTP clients name
	clusterFormat atomic.Int64
	values        atomic.Uint64   // makes each written value unique
	snapshots     atomic.Uint64   // numbers them
	heaps         [2]*client.Heap // the Go clients that all workloads share
	slow, slower  *client.Heap    // pause at their messages
	relayed       *client.Heap    // see Config.DialRelayed
	undo          atomic.Pointer[Saved]
	lostStep      atomic.Bool  // a step of a script has an unknown outcome
	pauses        atomic.Int64 // in progress
	hurries       atomic.Int64 // likewise
	runs          []*run

	// These end in turn: when no new requests are to start, when repeats are to wait no longer, and when everything is to end.
	loading, delaying, serving        context.Context
	stopLoad, stopDelays, stopServing context.CancelFunc
	requests, servers                 sync.WaitGroup

	mu         sync.Mutex // guards what follows, and the mutable fields of runs and cells
	windows    []*window
	recoveries []int64        // when each one ended
	moving     bool           // Moved is ending the requests to the old cluster, whose errors mean nothing
	created    []message.Addr // the blocks of cells, also from attempts to set up that failed
	newest     map[*cell]versioned

	era    context.Context // ends when the next rollback is announced
	endEra context.CancelFunc
}

// run is one workload in progress.
type run struct {
	*Set
	feature
	object string // the name of its table or namespace, and the prefix of its other names
	// producer is a Go client that only stores values, as a program does that feeds data in. The other clients refresh their caches
	// whenever they miss something, which hides what happens to one that does not.
	producer *client.Heap
	cells    []*cell
	watchers []*watcher

	counts   Counts
	tallies  map[string]int
	pending  []int64 // when the requests in progress began, in order
	findings []history.Finding
	tried    map[variant]bool
	featureState
}

// Start sets up the workloads that the cluster's format supports, and starts them. The caller must call Close, even after an error.
func Start(ctx context.Context, cfg Config) (*Set, error) {
	begin := time.Now()
	cfg.Prefix, cfg.FirstRegister = cmp.Or(cfg.Prefix, "w-"), cmp.Or(cfg.FirstRegister, 1)
	s := &Set{cfg: cfg, clock: history.NewRecorder(func() time.Duration { return time.Since(begin) }, 0)}
	s.newest = map[*cell]versioned{}
	s.era, s.endEra = context.WithCancel(context.Background())
	s.connect(ctx)
	for _, name := range cfg.Only {
		if !slices.Contains(Names(), name) {
			return s, fmt.Errorf("unknown workload %q: expected one of %s", name, strings.Join(Names(), ", "))
		}
	}
	return s, s.Upgraded(ctx)
}

// connect prepares s for the cluster that Config.Dial reaches.
func (s *Set) connect(ctx context.Context) {
	s.heaps = [2]*client.Heap{s.cfg.Dial(), s.cfg.Dial()}
	s.slow, s.slower = slowed(s.cfg.Dial(), longestPause), slowed(s.cfg.Dial(), bulkPause)
	s.relayed = s.dialRelayed()
	d, _ := s.heaps[0].Directory(ctx) // with an error, it is the one that Dial has read
	s.settings, s.cluster = d.Settings, d.Settings.Cluster
	s.serving, s.stopServing = context.WithCancel(context.WithoutCancel(ctx))
	s.loading, s.stopLoad = context.WithCancel(s.serving)
	s.delaying, s.stopDelays = context.WithCancel(s.serving)
}

// Moved continues in a new cluster, which Config.Dial and Config.URLs now reach. The old one is dead, and the new one has restored
// its backup. Call Moved before the end of that Restore or MayLoseAll. A client belongs to one cluster, so all are replaced, and
// the watchers begin again.
func (s *Set) Moved(ctx context.Context) error {
	s.mu.Lock()
	s.moving = true
	s.mu.Unlock()
	s.Close()
	s.connect(ctx)
	s.mu.Lock()
	s.moving = false
	s.forgetUnknownVersions()
	lossy := slices.ContainsFunc(s.windows, func(w *window) bool { return w.cause == rollback && w.end == history.Forever && w.restores == nil })
	for _, r := range s.runs {
		r.watchers = nil
		for _, c := range r.cells {
			c.seen = observation{}
			for i := range c.ops { // no request to the old cluster can take effect any more
				c.ops[i].Return = min(c.ops[i].Return, s.clock.Stamp())
			}
		}
	}
	s.mu.Unlock()
	for _, r := range s.runs {
		r.producer = s.cfg.Dial()
		for _, c := range r.cells {
			if s.omitted(c) || lossy && c.kind == registerCell { // the new cluster may lack it
				if _, err := r.send(writeRegister(r, c, nil), caller{heap: r.producer}, s.newDice()); err != nil {
					return err
				}
			}
		}
		r.start()
	}
	return s.Upgraded(ctx)
}

// Upgraded starts the workloads that the cluster's format has not supported until now.
func (s *Set) Upgraded(ctx context.Context) error {
	var d *message.Directory
	for _, h := range s.heaps {
		if err := s.insist(ctx, func(ctx context.Context) (err error) { d, err = h.Decided(ctx); return err }); err != nil {
			return fmt.Errorf("read the directory: %w", err)
		}
	}
	first := len(s.runs)
	for _, f := range features() {
		started := slices.ContainsFunc(s.runs, func(r *run) bool { return r.name == f.name })
		if started || f.format > d.Format() || s.cfg.Only != nil && !slices.Contains(s.cfg.Only, f.name) {
			continue
		}
		r := &run{Set: s, feature: f, producer: s.cfg.Dial(), object: s.cfg.Prefix + strings.ReplaceAll(f.name, " ", "-"), tallies: map[string]int{}, tried: map[variant]bool{}}
		r.recreated = time.Now()
		if err := s.insist(ctx, func(context.Context) error { return r.create(ctx) }); err != nil {
			return fmt.Errorf("set up the workload %q: %w", f.name, err)
		}
		s.mu.Lock()
		s.runs = append(s.runs, r)
		s.mu.Unlock()
	}
	s.clusterFormat.Store(int64(d.Format()))
	for _, r := range s.runs[first:] {
		r.start()
	}
	return nil
}

// create makes one attempt to set up. It is a long one, because an abandoned allocation would leak.
func (r *run) create(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Patience)
	defer cancel()
	r.cells = nil
	return r.setUp(ctx, r)
}

func (r *run) start() {
	r.vacated = make(chan *scenario, maxOpen*len(r.cells))
	if r.serve != nil {
		r.serve(r)
	}
	dice := r.newDice()
	r.Set.requests.Go(func() { r.generate(r.loading, time.Second/time.Duration(r.cfg.Rate), dice) })
}

// Burst has each workload start about n more requests within a time, and returns at once.
func (s *Set) Burst(n int, within time.Duration) {
	for _, r := range s.runs {
		s.requests.Go(func() {
			ctx, cancel := context.WithTimeout(s.loading, within)
			defer cancel()
			r.generate(ctx, within/time.Duration(n), s.newDice())
		})
	}
}

func (s *Set) newDice() *rand.Rand { return rand.New(rand.NewPCG(s.cfg.Seed, s.value())) }

// insist repeats a step until it succeeds or Config.Patience is over, and returns its last error.
func (s *Set) insist(ctx context.Context, step func(context.Context) error) error {
	for limit := time.Now().Add(s.cfg.Patience); ; {
		attempt, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		err := step(attempt)
		cancel()
		if err == nil || time.Now().After(limit) || !wait.Sleep(ctx, retryPause) {
			return err
		}
	}
}

// generate starts requests at random intervals until ctx ends.
func (r *run) generate(ctx context.Context, interval time.Duration, dice *rand.Rand) {
	interval *= time.Duration(max(1, r.slowdown))
	for wait.Sleep(ctx, time.Duration(dice.ExpFloat64()*float64(interval))) {
		if r.pauses.Load() > 0 {
			continue
		}
		own := rand.New(rand.NewPCG(dice.Uint64(), 0))
		if q := r.draw(own); q != nil {
			r.Set.requests.Go(func() { r.perform(q, own) })
		}
	}
}

// Pause starts no new requests until resume is called. Repeats, watchers and pagers continue.
func (s *Set) Pause() (resume func()) {
	s.pauses.Add(1)
	return sync.OnceFunc(func() { s.pauses.Add(-1) })
}

// draw makes a random request and reserves its cells. It returns nil if it finds none whose cells have room.
func (r *run) draw(dice *rand.Rand) *request {
	r.mu.Lock()
	defer r.mu.Unlock()
	for range 8 {
		c := r.pick(dice)
		q := r.feature.requests[dice.IntN(len(r.feature.requests))](r, c, dice)
		if q != nil && (q.exempt || !slices.ContainsFunc(q.cells, func(c *cell) bool { return c.open >= maxOpen })) && r.admit(q, c == r.cells[0]) {
			q.reserve(1)
			return q
		}
	}
	return nil
}

// pick prefers the first cells. Requests race on those, while the others keep a wrong value until someone looks.
func (r *run) pick(dice *rand.Rand) *cell {
	x := dice.Float64()
	return r.cells[int(x*x*float64(len(r.cells)))]
}

// some returns c and up to two more cells for which ok is true.
func (r *run) some(c *cell, dice *rand.Rand, ok func(*cell) bool) []*cell {
	all := []*cell{c}
	for range 2 {
		if other := r.pick(dice); ok(other) && !slices.Contains(all, other) {
			all = append(all, other)
		}
	}
	return all
}

// value returns a number that has not been written before.
func (s *Set) value() uint64 { return s.values.Add(1) * 1000 }

func (r *run) find(check, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.findings) < maxFindings && !r.moving {
		at := time.Duration(r.clock.Stamp()).Seconds()
		r.findings = append(r.findings, history.Finding{Check: check, Text: fmt.Sprintf("at %.6f: ", at) + fmt.Sprintf(format, args...)})
	}
}

// Now is the time on the clock of the histories.
func (s *Set) Now() time.Duration { return time.Duration(s.clock.Stamp()) }

// Close ends all requests and waits for all goroutines. It leaves the workloads' objects in place.
func (s *Set) Close() {
	s.stopServing()
	s.requests.Wait()
	s.servers.Wait()
}

// Finish stops the load, and sends the outstanding repeats after an idle time. Then it reads every cell through both kinds of
// clients, sends the kinds of requests that chance has left out, waits for the watchers, and closes s.
// The cluster must be healthy.
func (s *Set) Finish(ctx context.Context, idle time.Duration) Report {
	defer s.Close()
	s.stopLoad()
	wait.Sleep(ctx, idle)
	s.stopDelays()
	limit := time.AfterFunc(s.cfg.Patience, s.stopServing)
	defer limit.Stop()
	s.requests.Wait()
	if limit.Reset(s.cfg.Patience) {
		for _, r := range s.runs {
			s.requests.Go(func() { r.readAll(); r.sendUntried() })
		}
		s.requests.Wait()
	}
	if limit.Stop() {
		for _, r := range s.runs {
			s.requests.Go(func() { r.awaitWatchers(ctx); r.expectNoLeftovers(ctx) })
		}
		s.requests.Wait()
	}
	return s.report()
}

func (r *run) readAll() {
	dice := rand.New(rand.NewPCG(r.cfg.Seed, 0))
	for _, c := range r.cells {
		for _, overHTTP := range []bool{false, true} {
			q := r.newRequest(read, c, dice)
			_, _ = r.send(q, r.newCaller(q, overHTTP, dice), dice) // it reports a failure
		}
	}
}
