package drill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// run is a drill in progress.
type run struct {
	cluster Cluster
	cfg     Config
	begin   time.Time
	rec     *history.Recorder
	work    *sharedWork
	planned map[string]int // faults, by kind
	workers []*worker
	closers []func()
	player  *player
	snaps   *snapshotWorkload // nil if the cluster has no snapshots
	load    *load             // nil if the clients lack the full API
	mapped  *mappedWorkload   // nil without programs
	lies    *Lies             // nil if registers are not signed
	found   []history.Finding

	progress      *Progress    // nil unless the HTTP clients ran
	command       *userCommand // nil without Cluster.Command
	commandResult *CommandResult
}

// Run runs a drill and checks the result. It returns an error only if the drill could not start, and always heals the cluster. If
// ctx ends early, the verdict is fail. If say is not nil, it receives a line for each event.
func Run(ctx context.Context, cluster Cluster, cfg Config, say func(string)) (*Result, error) {
	cfg, err := cfg.WithDefaults()
	if err != nil {
		return nil, err
	}
	steps, err := cfg.steps()
	if err != nil {
		return nil, err
	}
	if say == nil {
		say = func(string) {}
	}
	r := &run{cluster: cluster, cfg: cfg, begin: time.Now(), planned: countFaults(steps, cfg.ReplaceAfter), work: &sharedWork{keys: newKeyPool()}}
	r.work.next.Store(cfg.Registers)
	now := func() time.Duration { return time.Since(r.begin) }
	r.rec = history.NewRecorder(now, cfg.MaxCalls)
	r.player = &player{cluster: cluster, now: now, say: say, state: newState(cfg.IDs, cfg.Next), ownersChange: cfg.changesOwners(steps),
		onMembership: func(nodes []message.NodeID) { r.work.nodes.Store(&nodes) },
		victims:      map[int]message.NodeID{}, failed: map[message.NodeID]bool{}}
	if cluster.Announce != nil { // the player does not announce faults: the nodes see those themselves
		quietly := say
		say = func(line string) { quietly(line); cluster.Announce(line) }
	}
	defer r.closeClients()
	evidence, err := r.prepare(ctx, steps)
	if err != nil {
		_ = r.load.remove(ctx) // the caller reports why the run failed to start
		r.snaps.abandon(ctx)
		r.mapped.close(ctx)
		return nil, err
	}
	watch, known := r.monitorLosses(ctx), r.liars(ctx)
	r.injectFaults(ctx, steps, say)
	if r.snaps != nil {
		r.snaps.diskLosses = r.diskLosses()
	}
	r.found = append(r.found, r.mapped.finishLocks(ctx)...)
	r.finishLoad(ctx, say)
	if ctx.Err() != nil {
		r.found = append(r.found, history.Finding{Check: history.Idle, Text: "the drill was interrupted; only the calls up to that point were checked"})
	}
	r.runFinalCheck(ctx, evidence, say)
	evidence.Losses = watch(ctx)
	evidence.History = r.rec.History()
	evidence.Losses.Grants = evidence.Grants
	say(fmt.Sprintf("checking %d calls", len(evidence.Ops)))
	r.found = append(r.found, r.player.findings()...)
	r.found = append(r.found, slowRecoveries(&evidence.History, r.cfg.RecoveryTimeout)...)
	r.found = append(r.found, history.Check(*evidence, cfg.CheckTimeout)...)
	r.checkLiars(ctx, known)
	if r.snaps != nil {
		say("checking the snapshots")
		r.snaps.keepHeap = evidence.Shared
		r.found = append(r.found, r.snaps.check(ctx)...)
	}
	r.found = append(r.found, r.mapped.close(ctx)...)
	return r.result(evidence), nil
}

// monitorLosses starts polling the nodes for lost cached writes. The returned function stops polling and returns the losses.
func (r *run) monitorLosses(ctx context.Context) (stop func(ctx context.Context) history.Losses) {
	if !r.cfg.WriteBack || r.cluster.Losses == nil {
		return func(context.Context) history.Losses { return history.Losses{} }
	}
	w := &lossMonitor{ask: r.cluster.Losses, rec: r.rec, nodes: func() []message.NodeID {
		if now := r.work.nodes.Load(); now != nil {
			return *now
		}
		return r.cfg.IDs
	}}
	w.start(context.WithoutCancel(ctx)) // an interrupted drill is checked too
	return func(ctx context.Context) history.Losses {
		return history.Losses{Windows: w.stop(context.WithoutCancel(ctx)), Faults: faultsOf(r.player.spans())}
	}
}

func (r *run) closeClients() {
	for _, c := range r.closers {
		c()
	}
}

// prepare waits for a healthy cluster, records the existing allocations, and creates the first keys before any fault.
func (r *run) prepare(ctx context.Context, steps []Step) (*history.Evidence, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.HealTimeout)
	defer cancel()
	if err := awaitHealthy(ctx, r.cluster.View, 1); err != nil {
		return nil, fmt.Errorf("cannot start the drill: %w", err)
	}
	for i := range r.cfg.Clients {
		home := r.cfg.IDs[i%len(r.cfg.IDs)]
		heap, done, err := r.cluster.Dial(ctx, home)
		if err != nil {
			return nil, fmt.Errorf("cannot start the drill: client %d: %w", i, err)
		}
		w := &worker{dial: r.cluster.Dial, close: done, index: i, caller: caller{heap: heap, log: r.rec.Log(), timeout: r.cfg.Timeout, cachesWrites: r.cfg.WriteBack, home: home},
			work: r.work, leases: r.cfg.Leases, rng: rand.New(rand.NewPCG(r.cfg.Seed, uint64(i)+1))}
		r.closers = append(r.closers, func() { w.close() }) // w.close changes when the client reconnects
		r.workers = append(r.workers, w)
	}
	if r.cluster.Snapshots != nil { // before the table is read, so that its allocations count as preexisting
		if err := r.newSnapshotWorkload(ctx); err != nil {
			return nil, fmt.Errorf("cannot start the drill: snapshot workload: %w", err)
		}
	}
	if r.cfg.Mapped > 0 {
		if err := r.newMappedWorkload(ctx, steps); err != nil {
			return nil, fmt.Errorf("cannot start the drill: shared-memory workload: %w", err)
		}
	}
	e := &history.Evidence{Shared: r.cluster.Command != nil}
	var err error
	if e.Before, err = readTable(ctx, r.workers[0].heap, r.cfg.Timeout); err != nil {
		return nil, fmt.Errorf("cannot start the drill: read the allocation table: %w", err)
	}
	companies, used, err := readUsage(ctx, r.cluster.View, r.cfg.Timeout)
	if err != nil {
		return nil, fmt.Errorf("cannot start the drill: %w", err)
	}
	e.UsedBefore = used
	e.BlocksBefore, e.TablesBefore = storedBytes(companies)
	if err := r.createFirstKeys(ctx); err != nil {
		return nil, err
	}
	return e, r.startUsers(ctx)
}

// startUsers starts the workloads and the user's program.
func (r *run) startUsers(ctx context.Context) error {
	if err := r.startLoad(ctx); err != nil {
		r.freeKeys(ctx)
		return fmt.Errorf("cannot start the drill: %w", err)
	}
	if r.cluster.Command == nil {
		return nil
	}
	p, err := r.cluster.Command(ctx)
	if err != nil {
		r.freeKeys(ctx)
		return fmt.Errorf("cannot start the drill: %w", err)
	}
	r.command = watchCommand(p)
	return nil
}

// freeKeys frees the first keys of a run that failed to start.
func (r *run) freeKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.Timeout)
	defer cancel()
	for _, t := range r.work.keys.all() {
		if t.shape != register {
			_ = r.workers[0].heap.Free(ctx, t.block.Address) // the caller reports why the run failed to start
		}
	}
}

func (r *run) createFirstKeys(ctx context.Context) error {
	w := r.workers[0]
	for i := range r.work.keys.slots {
		for {
			t, err := w.newTarget(ctx, r.work.keys.slots[i].shape)
			if err != nil {
				return fmt.Errorf("cannot start the drill: %w", err)
			}
			if t != nil {
				r.work.keys.put(i, t)
				break
			}
			if !wait.Sleep(ctx, time.Millisecond) {
				return message.Errorf(message.Unavailable, "cannot start the drill: no allocation succeeded within %v; run `companies` to check the cluster", r.cfg.HealTimeout)
			}
		}
	}
	return nil
}

// healthyPolls returns how many consecutive polls must find the cluster healthy. It also looks healthy between two owner changes.
func (r *run) healthyPolls() int {
	if r.player.ownersChange {
		return 20
	}
	return 1
}

// injectFaults plays the script while the clients run, then heals the cluster and stops the clients.
func (r *run) injectFaults(ctx context.Context, steps []Step, say func(string)) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	play, enough := context.WithCancel(ctx) // faults without clients prove nothing
	defer enough()
	for _, w := range r.workers {
		wg.Go(func() {
			if w.run(ctx, stop, time.Second/time.Duration(r.cfg.Rate)) {
				enough()
			}
		})
	}
	if r.snaps != nil {
		r.snaps.load = r.load
		wg.Go(func() { r.snaps.count(ctx, stop) })
		wg.Go(func() { r.snaps.take(ctx, stop) })
	}
	if r.mapped != nil {
		for _, w := range r.mapped.users {
			wg.Go(func() { r.mapped.work(ctx, stop, w) })
		}
	}
	if r.load != nil {
		wg.Go(func() { r.load.run(ctx, stop) })
	}
	limit := r.cfg.Length + 2*faultMargin // commands take time too, which must not lengthen the run
	if r.cfg.Script != nil {
		limit = 0
	}
	if r.cfg.Script == nil {
		r.player.times = r.cfg.timetable(r.player.now())
	}
	r.player.play(play, steps, limit)
	if play.Err() != nil && ctx.Err() == nil {
		say(fmt.Sprintf("reached the limit of %d recorded calls; ending the drill early", r.cfg.MaxCalls))
	}
	heal, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.HealTimeout+commandTimeout)
	defer cancel()
	if r.command != nil {
		r.command.faultsOver()
	}
	say("healing")
	r.player.healAll(heal)
	r.rec.Heal()
	say("waiting for the cluster to recover")
	whole, cancelWhole := context.WithTimeout(heal, r.cfg.HealTimeout)
	defer cancelWhole()
	if err := awaitHealthy(whole, r.cluster.View, r.healthyPolls()); err != nil {
		r.found = append(r.found, history.Finding{Check: history.Stuck, Text: fmt.Sprintf("the cluster was still unhealthy %v after healing: %v", r.cfg.HealTimeout, err)})
	}
	if r.load != nil {
		close(r.load.healed)
	}
	if play.Err() == nil {
		if missing := awaitRecovery(ctx, r.rec, r.cfg.RecoveryTimeout); missing != "" {
			r.found = append(r.found, history.Finding{Check: history.Stuck, Text: fmt.Sprintf("%s: no call succeeded within %v after healing", missing, r.cfg.RecoveryTimeout)})
		}
	}
	close(stop)
	if r.command != nil {
		say("waiting for the command")
		var failed []history.Finding
		r.commandResult, failed = r.command.finish(ctx, r.cfg.RecoveryTimeout)
		r.found = append(r.found, failed...)
	}
	wg.Wait()
}

// diskLosses returns the times at which nodes lost their files.
func (r *run) diskLosses() (all []time.Time) {
	for _, d := range r.player.spans() {
		switch d.kind(r.cfg.ReplaceAfter) {
		case Wipe, Corrupt, Replace, Leave:
			all = append(all, r.begin.Add(d.Until))
		}
	}
	return all
}

// finishLoad checks the workloads, and the progress that the probes saw.
func (r *run) finishLoad(ctx context.Context, say func(string)) {
	if r.load == nil {
		return
	}
	say("checking the workloads")
	if r.snaps != nil {
		r.snaps.readWorkloads(ctx)
	}
	r.found = append(r.found, r.load.finish(ctx)...)
	if r.load.probes != nil {
		var stalled []history.Finding
		r.progress, stalled = r.cfg.checkProgress(r.load.stalls, r.begin, r.cfg.majorityPeriods(r.player.spans(), time.Duration(r.rec.Healed())))
		r.found = append(r.found, stalled...)
	}
}

// runFinalCheck reads everything once more and frees it.
func (r *run) runFinalCheck(ctx context.Context, evidence *history.Evidence, say func(string)) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.HealTimeout)
	defer cancel()
	say("reading all data through every node")
	e := &finalCheck{cluster: r.cluster, cfg: r.cfg, rec: r.rec, load: r.load, nodes: r.player.state.nodes, targets: r.work.keys.all(), evidence: evidence}
	for _, w := range r.workers {
		e.targets = append(e.targets, w.private...)
		if !evidence.Shared { // the user's program may have been given the same address and size since
			e.maybeFreed = append(e.maybeFreed, w.maybeFreed...)
		}
	}
	if r.mapped != nil {
		r.mapped.end(ctx, e)
	}
	e.run(ctx)
	r.found = append(r.found, e.found...)
}
