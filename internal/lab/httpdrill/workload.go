package httpdrill

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

const (
	clients     = 3
	maxFindings = 20
)

// Node is where a node serves HTTP.
type Node struct {
	ID  message.NodeID
	URL string // without a path
}

// Access says how to reach a cluster over HTTP.
type Access struct {
	Nodes func(ctx context.Context) ([]Node, error) // the current members, dead or alive
	TLS   *tls.Config                               // nil for plain HTTP
	Token string                                    // empty if none is needed or known
}

// Config describes the cluster and the workload. All fields are required, except the flags.
type Config struct {
	Access
	Format    int // of the cluster
	Companies int // without the directory
	Seed      uint64
	Registers uint64        // the workload uses unwritten registers after this one
	Pause     time.Duration // between the requests of a client
	Timeout   time.Duration // of one attempt
	Patience  time.Duration // for setting up, and for finishing after the faults
	NoLeases  bool
	Signed    bool // registers are signed, so their writes take no key
	FullHeap  bool
}

// ErrNoAccess means that the cluster's HTTP API cannot be used from here.
var ErrNoAccess = errors.New("cannot access the HTTP API")

// Workload is the HTTP clients of one drill.
type Workload struct {
	cfg          Config
	prefix       string // of every name that it uses
	transport    *http.Transport
	scenarios    []scenario
	nodes        atomic.Pointer[[]Node]
	nextRegister atomic.Uint64
	setup        *session // owns what lives as long as the workload
	targets      []*probeTarget
	filler       *filler // nil without Config.FullHeap

	giveUp   context.CancelFunc // makes every session stop waiting for answers
	healed   chan struct{}      // closed by Healed
	stopping chan struct{}      // closed when no new rounds are to start

	mu       sync.Mutex // guards what follows
	figures  Figures
	findings []Finding
	reported map[string]bool      // scenarios and routes that have a finding; a second one would say the same
	started  map[string]time.Time // when each scenario last started
}

// New prepares the workload on a healthy cluster. Unless it fails, the caller must call Run or Abandon, which remove what New has made.
func New(ctx context.Context, cfg Config) (*Workload, error) {
	w := &Workload{cfg: cfg, prefix: "drill-" + strings.ToLower(newKey()[:8]), healed: make(chan struct{}), stopping: make(chan struct{}),
		transport: &http.Transport{TLSClientConfig: cfg.TLS, MaxIdleConnsPerHost: cfg.Companies + 4*clients},
		figures:   Figures{Rounds: map[string]int{}, Routes: map[string]int{}}, reported: map[string]bool{}, started: map[string]time.Time{}}
	w.nextRegister.Store(cfg.Registers)
	w.scenarios = slices.DeleteFunc(scenarios(), func(s scenario) bool { return s.format > cfg.Format || cfg.NoLeases && s.name == leaseScenario })
	if err := w.checkAccess(ctx); err != nil {
		w.transport.CloseIdleConnections()
		return nil, err
	}

	// An interrupted drill must still remove its objects, so only giveUp ends the sessions' requests.
	ctx, w.giveUp = context.WithCancel(context.WithoutCancel(ctx))
	defer time.AfterFunc(cfg.Patience, w.giveUp).Stop()
	s := w.newSession(ctx, "setup", 0)
	w.setup = s
	w.placeProbes(s)
	if cfg.Format >= message.DedupFormat {
		s.call(to(routeMakeTable, w.table()).with(numberTable), http.StatusOK)
		s.atEnd(func() { s.call(to(routeDropTable, w.table()), http.StatusNoContent, http.StatusNotFound) })
		s.call(to(routeMakeNamespace, w.namespace()).with("{}"), http.StatusOK)
		s.atEnd(func() { s.call(to(routeDropNamespace, w.namespace()), http.StatusNoContent, http.StatusNotFound) })
	}
	if s.err != nil {
		w.Abandon()
		if len(w.findings) > 0 && w.findings[0].Check == CheckRepeat {
			return nil, &SetupError{w.findings[0]}
		}
		if len(w.findings) > 0 {
			return nil, message.Errorf(message.Unavailable, "%s", w.findings[0].Text)
		}
		return nil, message.Errorf(message.OutOfMemory, "the heap has no space for the drill's blocks; free some allocations")
	}
	if cfg.FullHeap {
		w.filler = &filler{session: w.newSession(ctx, "filler", 0)}
		w.filler.prepare()
	}
	return w, nil
}

// SetupError reports a guarantee that the cluster broke while New prepared the workload. It belongs in the drill's verdict.
type SetupError struct{ Finding Finding }

func (e *SetupError) Error() string { return e.Finding.Text }

// Abandon removes what New has made, for a drill that cannot begin.
func (w *Workload) Abandon() {
	defer w.transport.CloseIdleConnections()
	defer w.giveUp()
	defer time.AfterFunc(w.cfg.Patience, w.giveUp).Stop()
	if w.filler != nil {
		w.filler.close()
	}
	w.setup.cleanUp()
}

func (w *Workload) table() string     { return w.prefix + "-table" }
func (w *Workload) namespace() string { return w.prefix + "-documents" }

func (w *Workload) newSession(ctx context.Context, name string, number int) *session {
	return &session{w: w, ctx: ctx, name: w.prefix + "-" + name, scenario: name, rng: rand.New(rand.NewPCG(w.cfg.Seed, 0x4777+uint64(number)))}
}

// checkAccess tells a cluster that this process cannot use from one that fails.
func (w *Workload) checkAccess(ctx context.Context) error {
	if err := w.refreshNodes(ctx); err != nil {
		return err
	}
	var last reply
	for _, n := range w.currentNodes() {
		if last = w.send(ctx, n, to("GET /v1")); last.status == http.StatusOK {
			return nil
		}
	}
	if last.status == http.StatusUnauthorized || last.status == http.StatusForbidden {
		return fmt.Errorf("%w: the nodes require a token without scopes; use `dmalloc drill` or the shell of `dmalloc up`, which read one from --token-file", ErrNoAccess)
	}
	return fmt.Errorf("%w: %s", ErrNoAccess, last)
}

func (w *Workload) refreshNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.Timeout)
	defer cancel()
	nodes, err := w.cfg.Nodes(ctx)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		return fmt.Errorf("%w: no node has an HTTP address that this machine can reach", ErrNoAccess)
	}
	w.nodes.Store(&nodes)
	return nil
}

func (w *Workload) currentNodes() []Node { return *w.nodes.Load() }

// Healed tells the workload that the faults are over, so that it stops filling the heap. Call it once, before stopping Run.
func (w *Workload) Healed() { close(w.healed) }

// Report is what a workload did and found.
type Report struct {
	Figures  Figures
	Findings []Finding
	Stalls   []Stall
}

// Run works until stop is closed. Then it finishes the open rounds, makes the final checks and removes its objects, for which it
// needs a healthy cluster and takes at most Config.Patience.
func (w *Workload) Run(stop <-chan struct{}) Report {
	defer w.transport.CloseIdleConnections()
	defer w.giveUp()
	probing, stopProbes := context.WithCancel(w.setup.ctx)
	var wg sync.WaitGroup
	wg.Go(func() { w.runProbes(probing) })
	if w.filler != nil {
		wg.Go(w.filler.run)
	}
	sessions := make([]*session, clients)
	for i := range sessions {
		sessions[i] = w.newSession(w.setup.ctx, fmt.Sprint("c", i), 1+i)
		sessions[i].pause = w.cfg.Pause
		wg.Go(func() { w.work(sessions[i], i*len(w.scenarios)/clients) })
	}
	<-stop
	defer time.AfterFunc(w.cfg.Patience, w.giveUp).Stop()
	close(w.stopping)
	stopProbes()
	wg.Wait()
	w.finish(sessions)

	out := Report{Figures: w.figures, Findings: w.findings}
	for _, t := range w.targets {
		out.Stalls = append(out.Stalls, t.stalls...)
	}
	return out
}

// work runs the scenarios in turn.
func (w *Workload) work(s *session, first int) {
	for i := first; w.sleep(w.cfg.Pause); i++ {
		if sc := w.scenarios[i%len(w.scenarios)]; w.claim(sc) {
			w.playRound(s, sc)
		}
	}
}

// claim reports whether a scenario may start now.
func (w *Workload) claim(sc scenario) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reported[sc.name] || time.Since(w.started[sc.name]) < sc.every {
		return false
	}
	w.started[sc.name] = time.Now()
	return true
}

func (w *Workload) playRound(s *session, sc scenario) {
	if s.play(sc.name, sc.steps) {
		w.count(func(f *Figures) { f.Rounds[sc.name]++ })
	}
}

// finish runs on the healed cluster, after all other goroutines have ended.
func (w *Workload) finish(sessions []*session) {
	for _, sc := range w.scenarios { // a short drill still covers every route
		if w.figures.Rounds[sc.name] == 0 && !w.reported[sc.name] && w.setup.ctx.Err() == nil {
			w.playRound(sessions[0], sc)
		}
	}
	var wg sync.WaitGroup
	for _, s := range sessions {
		wg.Go(func() {
			s.play("final check", func(s *session) {
				s.repeatDelayed(time.Now().Add(longestDelay))
				endDurability(s)
			})
		})
	}
	wg.Wait()
	w.setup.cleanUp()
	if w.cfg.Format >= message.DedupFormat {
		w.setup.play("leftovers", expectNoLeftovers)
	}
}

// expectNoLeftovers finds objects that outlived their removal, or that a repeat has made again. Package drill does the same for
// allocations.
func expectNoLeftovers(s *session) {
	for _, kind := range []string{"names", "tables", "namespaces", "jobs", "snapshots"} {
		var lists map[string]any
		s.get(to("GET /v1/"+kind), &lists)
		objects, _ := lists[kind].([]any)
		for _, o := range objects {
			fields, _ := o.(map[string]any)
			for _, field := range []string{"name", "note"} {
				name, _ := fields[field].(string)
				s.expect(!strings.HasPrefix(name, s.w.prefix), "GET /v1/%s still lists %s, although its removal was acknowledged", kind, name)
			}
		}
	}
}

// sleep waits, and reports whether the workload is still running. Once it is stopping, sleep returns at once.
func (w *Workload) sleep(d time.Duration) bool {
	select {
	case <-w.stopping:
		return false
	default:
	}
	select {
	case <-time.After(d):
		return true
	case <-w.stopping:
		return false
	}
}

func (w *Workload) count(update func(*Figures)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	update(&w.figures)
}

// report keeps the first finding about a scenario or a route.
func (w *Workload) report(about string, f Finding) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.reported[about] && len(w.findings) < maxFindings {
		w.findings = append(w.findings, f)
	}
	w.reported[about] = true
}
