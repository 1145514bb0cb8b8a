package matrix

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

const (
	// patience is how long a cluster without faults may take for anything.
	patience = 30 * time.Second
	// workloadPrefix begins the names of the workloads' objects, and the notes of their snapshots.
	workloadPrefix = "w-"
	// Cluster is the name under which findings about the cluster as a whole appear among those of the workloads.
	Cluster = "cluster"
	// LongSeeds is the first seed for longer runs. From it on, a fixed cell may have several rounds, and may idle for minutes
	// before it repeats its last requests. With a smaller seed it has one round, which adds an ordinary fault to the operation
	// if the seed is odd.
	LongSeeds = 1000
)

// Config describes a run.
type Config struct {
	Operation Operation
	Seed      uint64
	Only      []string // the workloads; nil means all
}

// Result is what a run did and found.
type Result struct {
	Findings   map[string][]history.Finding // by workload; a workload that passed has an empty entry
	Story      string                       // what was done to the cluster, on the clock of the histories
	Counts     workload.Counts
	Operations int // performed on the cluster, including slot moves
	Faults     int
}

// run is a run in progress. One goroutine uses it.
type run struct {
	*testcluster.Cluster
	cfg   Config
	world world
	ctx   context.Context
	dice  *rand.Rand   // the seeded source of the run's choices
	admin *client.Conn // the operator's client
	load  *workload.Set
	urls  atomic.Pointer[[]string] // the HTTP addresses of the running nodes; see publish

	faults    map[message.NodeID]*faults.View // the faults that the nodes inject into themselves
	moves     bool                            // pass may move slots in the background
	truth     *truth                          // the timeline of what really happens, against which the views are checked
	archive   archive                         // data that never changes, and so shows any loss
	snapshots []snapshot                      // those that the cluster has acknowledged, and must keep

	overlapping bool // two operations are in progress; set by meanwhile
	restoring   bool // a restore is in progress
	hurried     bool // faults are short; set by storm
	incomplete  bool // a snapshot would be unusable now; set by withoutSnapshots

	reports []workload.Report // the histories, which Run checks at the end
	result  Result
}

// Run does one run, in parallel with other tests. It fails t only if a node or a workload cannot start.
func Run(t *testing.T, cfg Config) Result {
	r := &run{
		cfg:    cfg,
		dice:   rand.New(rand.NewPCG(cfg.Seed, 0)),
		faults: map[message.NodeID]*faults.View{},
		moves:  true,
	}
	r.result.Findings = map[string][]history.Finding{Cluster: nil}

	ended := false
	defer func() {
		if !ended { // a node that halts leaves goroutines behind, which causes a panic; the story helps to explain it
			t.Log(r.result.Story)
		}
	}()
	testcluster.Run(t, r.play)
	ended = true

	// Check the workloads' histories.
	for _, x := range slices.Concat(r.reports...) {
		r.result.Findings[x.Name] = append(r.result.Findings[x.Name], x.Check()...)
		r.result.Counts.Add(x.Counts)
	}
	return r.result
}

// play builds the world, starts its cluster, and runs the script.
func (r *run) play(t *testing.T) {
	r.world = fixedWorld(r.dice, r.cfg.Operation, r.cfg.Seed)
	if r.cfg.Operation.drawn {
		r.world = drawWorld(r.dice)
	}
	if r.cfg.Only != nil {
		r.world.workloads = r.cfg.Only
	}
	if len(r.cfg.Only) == 1 {
		r.world.rate = highRate
	}
	r.ctx = t.Context()
	r.world.stalledDisks = new(sync.Map)
	r.world.slowDisks = new(sync.Map)
	r.world.moved = map[message.NodeID]message.Site{}

	network := memnet.NewWide(r.world.bandwidth, r.world.distances)
	network.Jitter = r.world.jitter
	r.use(r.world.start(t, network))
	r.publish()
	r.note("seed %d: %s, %s", r.cfg.Seed, r.world, message.JSON(r.Settings))
	var script sync.WaitGroup
	script.Go(r.script)
	script.Wait()
}

// use makes a new cluster the subject of the run.
func (r *run) use(c *testcluster.Cluster) {
	r.Cluster = c
	r.admin = c.Dial(0)
	r.snapshots = nil
	r.archive.receipts = nil
	clear(r.faults)
	r.forgetTruth() // begins a new timeline
}

// script performs the run. It has a goroutine of its own, so that await can end it with runtime.Goexit if the cluster is stuck.
func (r *run) script() {
	r.awaitFormat()
	r.storeArchive()
	// An operation may write this register later. In an old format, snapshots that lack it could then not be restored.
	if r.directory().Format() < registers.FirstErasingFormat {
		r.writeRegister(ownRegisters, "first")
	}
	r.load = r.startLoad(
		func() *testcluster.Cluster { return r.Cluster },
		func() []string { return *r.urls.Load() },
	)

	op := r.cfg.Operation
	rounds := 1
	var idle time.Duration // how long the workloads wait before they repeat their last requests
	if r.cfg.Seed >= LongSeeds && !op.drawn {
		rounds = 1 + r.dice.IntN(4)
		idle = oneOf(r.dice, 0, 0, 0, 0, 0, 0, 30*time.Second, 4*time.Minute)
	}

	if op.drawn {
		op.perform(r)
	} else {
		r.expectPossible(op)
		for round := range rounds {
			disturbed := (uint64(round)+r.cfg.Seed)%2 == 1
			r.round(op, disturbed)
		}
	}

	// Heal the cluster, and make the final checks.
	r.pass(2 * time.Second)
	r.endFaults()
	r.awaitFormat()
	r.checkHealthy()
	r.checkSnapshots()
	r.reports = append(r.reports, r.load.Finish(r.ctx, idle))
	r.checkPast() // checks all views, including the history of leaders
	r.checkArchive()
	r.compareReplicas()
	if op.drawn {
		r.emptyHeap()
	}
}

// expectPossible ends a run whose fixed world lacks something that its operation needs. Such a cell would prove nothing.
func (r *run) expectPossible(op Operation) {
	if !op.possibleIn(r.directory(), len(r.Nodes)) {
		r.fail(history.Idle, "the world of the fixed cell does not meet the requirements of %q; set its nodes or options", op.Name)
		runtime.Goexit()
	}
}

// round performs an operation, perhaps right after an ordinary fault has begun, and waits until the cluster is healthy.
func (r *run) round(op Operation, disturbed bool) {
	r.collectReceipt() // a receipt that must still be verifiable at the end of the run
	r.pass(r.between(300*time.Millisecond, time.Second))
	r.note("operation: %s", op.Name)
	end := func() {}
	if disturbed {
		end = r.disturb()
	}
	op.perform(r)
	end()
	r.awaitHealth()
}

// checkCluster makes the final checks of a cluster that is about to be replaced.
func (r *run) checkCluster() {
	r.awaitHealth()
	r.checkSnapshots()
	r.checkPast()
	r.checkArchive()
	r.compareReplicas()
}

// startLoad starts the workloads, with clients of their own.
func (r *run) startLoad(cluster func() *testcluster.Cluster, urls func() []string) *workload.Set {
	routes := rand.New(rand.NewPCG(r.cfg.Seed, 1)) // decides which clients connect through a load balancer or a slow link
	dial := func() *client.Heap {
		id := oneOf(r.dice, slices.Sorted(maps.Keys(cluster().Nodes))...)
		o := r.world.clientOptions(cluster(), routes)
		if routes.IntN(4) == 0 {
			return dialBalancer(cluster(), routes, o, urls).Heap
		}
		return cluster().DialWith(cluster().Address(id), o).Heap
	}
	dialRelayed := func() *client.Heap {
		return dialThrough(cluster(), testcluster.Balancer{Sticky: true}, cluster().Options(), urls).Heap
	}

	load, err := workload.Start(r.ctx, workload.Config{
		Dial:             dial,
		DialRelayed:      dialRelayed,
		HTTP:             cluster().HTTPClient(),
		URLs:             urls,
		Prefix:           workloadPrefix,
		Only:             r.world.workloads,
		Seed:             r.cfg.Seed,
		AnnouncesOutages: true,
		NarrowLinks:      r.world.hasNarrowLinks(),
		Rate:             r.world.rate,
		Timeout:          2 * time.Second,
		Later:            5 * time.Minute,
		Patience:         patience,
	})
	r.T.Cleanup(load.Close)
	if err != nil {
		r.T.Fatal(err)
	}
	return load
}

// publish tells the HTTP clients where the running nodes are.
func (r *run) publish() {
	urls := urlsOf(r.Cluster)
	r.urls.Store(&urls)
}

func urlsOf(c *testcluster.Cluster) (urls []string) {
	for _, id := range slices.Sorted(maps.Keys(c.Nodes)) {
		urls = append(urls, "http://"+c.Nodes[id].Status().HTTP)
	}
	return urls
}

// note adds a line to the run's story.
func (r *run) note(format string, args ...any) {
	var now time.Duration
	if r.load != nil {
		now = r.load.Now()
	}
	r.result.Story += fmt.Sprintf("%11.6f  %s\n", now.Seconds(), fmt.Sprintf(format, args...))
}

// fault is note for an injected fault.
func (r *run) fault(format string, args ...any) {
	r.result.Faults++
	r.note(format, args...)
}

// fail records a finding about the cluster. The run continues.
func (r *run) fail(check, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.note("FAILED: %s", text)
	r.result.Findings[Cluster] = append(r.result.Findings[Cluster], history.Finding{Check: check, Text: text})
}

// operate performs an operator's request, and repeats it until it succeeds.
func (r *run) operate(what string, step func(context.Context) error) {
	r.burst() // in a sequence, the request meets many others in flight
	r.result.Operations++
	r.note("%s", what)
	r.await(what, step)
}

// await repeats a step until it succeeds. If that takes longer than patience, it ends the run.
func (r *run) await(what string, step func(context.Context) error) {
	for limit := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(r.ctx, patience/2)
		began := time.Now()
		err := step(ctx)
		cancel()
		if err == nil {
			return
		}

		if time.Since(began) > time.Second { // quick failures are routine
			r.note("%s: an attempt failed: %v", what, err)
			r.calm() // ends the background faults, which may be what keeps the step from succeeding
		}
		if time.Now().After(limit) {
			r.fail(history.Stuck, "%s: no success within %v: %v", what, patience, err)
			runtime.Goexit()
		}
	}
}

// awaitHealth waits until `status` calls the cluster healthy. It records a finding for each node that has halted with an error.
func (r *run) awaitHealth() {
	r.await("wait for a healthy cluster", func(ctx context.Context) error {
		for id, n := range r.Nodes {
			select {
			case err := <-n.Failed():
				r.fail(history.Defect, "node %s has failed: %v", id, err)
			default:
			}
		}
		report, err := r.admin.Status(ctx)
		if err == nil && report.State != health.Healthy {
			err = fmt.Errorf("%s; %s", report.Verdict, strings.Join(report.Warnings, "; "))
		}
		return err
	})
}

// compareReplicas records a finding for each company whose replicas differ. It tries again while some replica cannot be compared.
func (r *run) compareReplicas() {
	r.await("compare the replicas", func(ctx context.Context) error {
		all, err := r.admin.Verify(ctx, 0, true) // true selects all companies
		for _, v := range all {
			if v.Wrong != "" {
				r.fail(history.Diverged, "company %s: %s", v.Company, v.Wrong)
			} else if v.Missing != "" {
				err = fmt.Errorf("company %s: %s", v.Company, v.Missing)
			}
		}
		return err
	})
}

// running returns the running nodes in random order.
func (r *run) running() []message.NodeID { return shuffled(r.dice, slices.Sorted(maps.Keys(r.Nodes))) }

func shuffled[T any](dice *rand.Rand, all []T) []T {
	all = slices.Clone(all)
	dice.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// between draws a duration, in whole milliseconds.
func (r *run) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(r.dice.Int64N(int64(most-least)))).Round(time.Millisecond)
}

// directory returns the current directory.
func (r *run) directory() (d *message.Directory) {
	r.await("read the directory", func(ctx context.Context) (err error) {
		d, err = r.admin.Decided(ctx)
		return err
	})
	return d
}

// owners returns the nodes of a company in random order.
func (r *run) owners(c *message.Company) (all []message.NodeID) {
	for _, o := range c.Owners {
		all = append(all, o.Node)
	}
	return shuffled(r.dice, all)
}
