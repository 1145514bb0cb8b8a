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
	"dmalloc/internal/core/cluster/packing"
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
	// AnnouncesOutages promises that the caller calls MayLoseLeader for every fault that may make a company unavailable.
	AnnouncesOutages bool
	// NarrowLinks says that some Go clients cannot send a megabyte within Timeout. The workloads then have no request of that size.
	NarrowLinks bool

	Prefix        string // of all names; "" means "w-". Remove removes every object with this prefix
	FirstRegister uint64 // the workloads use at most 16 registers from this one on; 0 means 1

	Rate     int           // new requests per second, for each workload
	Timeout  time.Duration // of one attempt
	Later    time.Duration // the longest delay of a repeated request
	Patience time.Duration // for setting up, and for each step of Finish
	Skew     time.Duration // the largest difference between two clocks, apart from MaySkew
}

// Set runs the workloads on one cluster. Moved, Finish, Close and Remove must not overlap other calls, except those that
// begin and end windows.
type Set struct {
	cfg       Config
	clock     *history.Recorder // used only for its stamps
	settings  message.Settings  // of the cluster
	cluster   string            // its ID, which the HTTP clients name
	format    int               // the data format in which the workloads started; it may have risen since
	weighted  atomic.Bool       // company 1 took the data of others when the workloads started, and so had higher limits
	values    atomic.Uint64     // makes each written value unique
	snapshots atomic.Uint64     // numbers the snapshots

	// The Go clients, which connect creates and all workloads share.
	heaps        [2]*client.Heap // the ordinary ones
	slow, slower *client.Heap    // these pause at their messages, for up to longestPause and bulkPause
	relayed      *client.Heap    // see Config.DialRelayed

	undo     atomic.Pointer[Saved] // the undo snapshot of the last restore
	lostStep atomic.Bool           // a step of a script may not have been done, so leftover objects are no finding
	pauses   atomic.Int64          // calls of Pause in progress
	hurries  atomic.Int64          // while this is positive, all callers are hasty
	issued   sync.Map              // the latest basis that a node has issued, by subjectOf
	runs     []*run                // one for each workload that has been set up

	// These contexts end in order: loading when no new requests may start, delaying when repeats must stop waiting, and serving when
	// everything must end.
	loading, delaying, serving        context.Context
	stopLoad, stopDelays, stopServing context.CancelFunc
	// requests has the goroutines that generate and send requests, and servers the background ones, such as watchers and pagers.
	requests, servers sync.WaitGroup

	mu         sync.Mutex          // guards what follows, and the mutable fields of runs and cells
	windows    []*window           // the announced faults and operations
	recoveries []int64             // when each recovery ended
	moving     bool                // Moved is ending the requests to the old cluster, whose errors mean nothing
	created    []message.Addr      // the blocks of cells, also from attempts to set up that failed
	newest     map[*cell]versioned // the highest version seen of each cell

	era    context.Context // ends when the next rollback is announced
	endEra context.CancelFunc
}

// run is one workload in progress. It embeds the Set, so r.mu, r.cfg and the clients are shared with all other workloads.
type run struct {
	*Set
	feature
	object string // the name of its table or namespace, and the prefix of its other names
	// producer is a Go client that only stores values, like a program that feeds data in. The other clients refresh their caches
	// after every miss, which would hide bugs that affect a client with a stale cache.
	producer *client.Heap
	cells    []*cell
	watchers []*watcher

	counts   Counts
	tallies  map[string]int // becomes Result.Tally
	pending  []int64        // when the requests in progress began, in order
	findings []history.Finding
	tried    map[variant]bool // the kinds of requests that have been answered; Finish sends the others
	featureState
}

// Start sets up the workloads, and starts them. The caller must call Close, even after an error.
func Start(ctx context.Context, cfg Config) (*Set, error) {
	begin := time.Now()
	cfg.Prefix = cmp.Or(cfg.Prefix, "w-")
	cfg.FirstRegister = cmp.Or(cfg.FirstRegister, 1)
	s := &Set{cfg: cfg, clock: history.NewRecorder(func() time.Duration { return time.Since(begin) }, 0)}
	s.newest = map[*cell]versioned{}
	s.era, s.endEra = context.WithCancel(context.Background())
	s.connect(ctx)

	for _, name := range cfg.Only {
		if !slices.Contains(Names(), name) {
			return s, fmt.Errorf("unknown workload %q: expected one of %s", name, strings.Join(Names(), ", "))
		}
	}

	d, err := s.readWeight(ctx)
	if err != nil {
		return s, err
	}
	s.format = d.Format()
	if err := s.setUpAll(ctx); err != nil {
		return s, err
	}
	for _, r := range s.runs {
		r.start()
	}
	return s, nil
}

// connect prepares s for the cluster that Config.Dial reaches.
func (s *Set) connect(ctx context.Context) {
	s.heaps = [2]*client.Heap{s.cfg.Dial(), s.cfg.Dial()}
	s.slow = slowed(s.cfg.Dial(), longestPause)
	s.slower = slowed(s.cfg.Dial(), bulkPause)
	s.relayed = s.dialRelayed()

	d, _ := s.heaps[0].Directory(ctx) // with an error, it is the one that Dial has read
	s.settings = d.Settings
	s.cluster = d.Settings.Cluster
	s.serving, s.stopServing = context.WithCancel(context.WithoutCancel(ctx))
	s.loading, s.stopLoad = context.WithCancel(s.serving)
	s.delaying, s.stopDelays = context.WithCancel(s.serving)
}

// Moved continues the workloads in a new cluster, which Config.Dial and Config.URLs now reach. The old cluster is dead, and the
// new one has restored a backup of it. Announce that with Restore or MayLoseAll, and call Moved before that window ends. A
// client belongs to one cluster, so Moved replaces all clients, and starts the watchers again.
func (s *Set) Moved(ctx context.Context) error {
	s.mu.Lock()
	s.moving = true
	s.mu.Unlock()
	s.Close()
	s.connect(ctx)
	lossy := s.forgetOldCluster()
	if _, err := s.readWeight(ctx); err != nil {
		return err
	}

	for _, r := range s.runs {
		r.producer = s.cfg.Dial()
		// Write the registers that the backup may lack, because the workload expects every register to exist.
		for _, c := range r.cells {
			mayBeMissing := lossy && c.kind == registerCell
			if !mayBeMissing {
				continue
			}
			q := writeRegister(r, c, nil)
			if _, err := r.send(q, caller{heap: r.producer}, s.newRNG()); err != nil {
				return err
			}
		}
		r.start()
	}
	return nil
}

// forgetOldCluster discards what was learned from the cluster before a move. It reports whether the move is one that loses data.
func (s *Set) forgetOldCluster() (lossy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moving = false
	s.forgetUnknownVersions()
	lossy = slices.ContainsFunc(s.windows, func(w *window) bool { return w.losesData() && w.isOpen() })

	for _, r := range s.runs {
		r.watchers = nil
		for _, c := range r.cells {
			c.seen = observation{}
			for i := range c.ops { // no request to the old cluster can take effect any more
				c.ops[i].Return = min(c.ops[i].Return, s.clock.Stamp())
			}
		}
	}
	return lossy
}

// readWeight finds out whether company 1 has higher limits than the guaranteed ones. It returns the directory that it has read.
func (s *Set) readWeight(ctx context.Context) (*message.Directory, error) {
	var d *message.Directory
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		d, err = s.heaps[0].Decided(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the directory: %w", err)
	}
	s.weighted.Store(packing.Weight(d, 1) > 1)
	return d, nil
}

// setUpAll creates the objects of the selected workloads.
func (s *Set) setUpAll(ctx context.Context) error {
	for _, f := range features() {
		selected := s.cfg.Only == nil || slices.Contains(s.cfg.Only, f.name)
		if !selected {
			continue
		}

		r := &run{
			Set:      s,
			feature:  f,
			producer: s.cfg.Dial(),
			object:   s.cfg.Prefix + strings.ReplaceAll(f.name, " ", "-"),
			tallies:  map[string]int{},
			tried:    map[variant]bool{},
		}
		r.recreated = time.Now() // delays the first drop of its table
		// create ignores the context of the attempt, because it needs a longer timeout than Config.Timeout.
		if err := s.retry(ctx, func(context.Context) error { return r.create(ctx) }); err != nil {
			return fmt.Errorf("set up the workload %q: %w", f.name, err)
		}
		s.mu.Lock()
		s.runs = append(s.runs, r)
		s.mu.Unlock()
	}
	return nil
}

// create makes one attempt to set up the workload. Its timeout is long, because an abandoned allocation would leak.
func (r *run) create(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Patience)
	defer cancel()
	r.cells = nil
	return r.setUp(ctx, r)
}

// start starts the workload's servers, and the goroutine that generates its requests.
func (r *run) start() {
	r.vacated = make(chan *scenario, maxOpen*len(r.cells)) // holds all scenarios that can run at once, so a send never blocks
	if r.serve != nil {
		r.serve(r)
	}
	rng := r.newRNG()
	r.Set.requests.Go(func() { r.generate(r.loading, time.Second/time.Duration(r.cfg.Rate), rng) })
}

// Burst has each workload start about n more requests within a time, and returns at once.
func (s *Set) Burst(n int, within time.Duration) {
	for _, r := range s.runs {
		s.requests.Go(func() {
			ctx, cancel := context.WithTimeout(s.loading, within)
			defer cancel()
			r.generate(ctx, within/time.Duration(n), s.newRNG())
		})
	}
}

// newRNG returns a new random generator, for use by one goroutine.
func (s *Set) newRNG() *rand.Rand { return rand.New(rand.NewPCG(s.cfg.Seed, s.value())) }

// retry repeats a step until it succeeds or Config.Patience is over, and returns its last error.
func (s *Set) retry(ctx context.Context, step func(context.Context) error) error {
	deadline := time.Now().Add(s.cfg.Patience)
	for {
		attempt, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		err := step(attempt)
		cancel()
		if err == nil || time.Now().After(deadline) || !wait.Sleep(ctx, retryPause) {
			return err
		}
	}
}

// generate starts requests at random intervals until ctx ends.
func (r *run) generate(ctx context.Context, interval time.Duration, rng *rand.Rand) {
	interval *= time.Duration(max(1, r.slowdown))
	for wait.Sleep(ctx, time.Duration(rng.ExpFloat64()*float64(interval))) {
		if r.pauses.Load() > 0 {
			continue
		}
		own := rand.New(rand.NewPCG(rng.Uint64(), 0)) // the request's goroutine needs a generator of its own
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

// draw builds a random request and reserves its cells. It returns nil if it finds none whose cells are below maxOpen.
func (r *run) draw(rng *rand.Rand) *request {
	r.mu.Lock()
	defer r.mu.Unlock()

	busy := func(c *cell) bool { return c.open >= maxOpen }
	for range 8 {
		c := r.pick(rng)
		build := oneOf(rng, r.feature.requests...)
		q := build(r, c, rng)
		if q == nil {
			continue
		}
		fits := q.exempt || !slices.ContainsFunc(q.cells, busy) // maxOpen does not apply to an exempt request
		// While a leader may be lost, admit refuses changes of some cells, so that reads can show that those cells lose nothing.
		// A request for the first cell is never refused, so that some changes always continue.
		if fits && r.admit(q, c == r.cells[0]) {
			q.reserve(1) // counts the request as open on its cells
			return q
		}
	}
	return nil
}

// pick returns a random cell, and prefers the first ones. Requests race on those, while the others change so rarely that a wrong
// value stays until it is read.
func (r *run) pick(rng *rand.Rand) *cell {
	x := rng.Float64()
	return r.cells[int(x*x*float64(len(r.cells)))]
}

// someCells returns c and up to two more cells for which ok is true.
func (r *run) someCells(c *cell, rng *rand.Rand, ok func(*cell) bool) []*cell {
	all := []*cell{c}
	for range 2 {
		if other := r.pick(rng); ok(other) && !slices.Contains(all, other) {
			all = append(all, other)
		}
	}
	return all
}

// value returns a number that has not been written before. The numbers are 1000 apart, so that small additions do not reach the
// next.
func (s *Set) value() uint64 { return s.values.Add(1) * 1000 }

// addFinding records a violation of the given kind, with the time at which it was found.
func (r *run) addFinding(check, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.findings) < maxFindings && !r.moving {
		at := time.Duration(r.clock.Stamp()).Seconds()
		text := fmt.Sprintf("at %.6f: ", at) + fmt.Sprintf(format, args...)
		r.findings = append(r.findings, history.Finding{Check: check, Text: text})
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

	// Each of the following phases runs only if the one before has finished within Config.Patience. Reset and Stop report that,
	// because they return false once the timer has fired.
	limit := time.AfterFunc(s.cfg.Patience, s.stopServing)
	defer limit.Stop()
	s.requests.Wait()

	if limit.Reset(s.cfg.Patience) {
		for _, r := range s.runs {
			s.requests.Go(func() {
				r.readAll()
				r.sendUntried()
			})
		}
		s.requests.Wait()
	}

	if limit.Stop() {
		for _, r := range s.runs {
			s.requests.Go(func() {
				r.awaitWatchers(ctx)
				r.expectNoLeftovers(ctx)
			})
		}
		s.requests.Wait()
	}
	return s.report()
}

// readAll reads every cell through both kinds of clients.
func (r *run) readAll() {
	rng := rand.New(rand.NewPCG(r.cfg.Seed, 0))
	for _, c := range r.cells {
		for _, overHTTP := range []bool{false, true} {
			q := r.newRequest(read, c, rng)
			_, _ = r.send(q, r.newCaller(q, overHTTP, rng), rng) // send itself reports an unexplained error as a finding
		}
	}
}
