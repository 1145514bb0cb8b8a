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
	findings                   // the violations so far; it provides add and report
	evidence *history.Evidence // the input of the final history.Check
	say      func(string)      // announces a phase
	cluster  Cluster
	cfg      Config
	begin    time.Time         // the origin of the recorder's and the player's times
	rec      *history.Recorder // records the clients' calls
	work     *sharedWork       // what the workers share: the hot targets and the current members
	planned  map[string]int    // the number of faults in the script, by kind
	workers  []*worker         // the main clients; the first also makes the run's own calls
	closers  []func()          // close the connections when the run ends
	player   *player           // runs the script's commands

	// The optional parts of a drill.
	snaps  *snapshotWorkload // nil if the cluster has no snapshots
	load   *load             // nil if the clients lack the full API
	mapped *mappedWorkload   // nil without programs
	lies   *Lies             // nil if registers are not signed

	progress      *Progress      // what the probes saw; nil unless the HTTP clients ran
	command       *userCommand   // the user's program; nil without Cluster.Command
	commandResult *CommandResult // how that program ended; injectFaults sets it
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

	r := newRun(cluster, cfg, steps, say)
	defer r.closeClients()
	if err := r.prepare(ctx, steps); err != nil {
		r.abandon(ctx)
		return nil, fmt.Errorf("cannot start the drill: %w", err)
	}

	// Play the script under load, and heal the cluster.
	finishLosses := r.monitorLosses(ctx)   // polls the nodes for cached writes that they have lost
	finishRepairs := r.monitorRepairs(ctx) // and for the damage that they have found
	knownLiars := r.liars(ctx)             // nodes that were caught lying before the drill
	r.injectFaults(ctx, steps)
	if r.snaps != nil {
		r.snaps.diskLosses = r.diskLosses() // they may excuse a missing snapshot
	}

	// Finish the workloads. The methods of r.mapped accept a nil receiver.
	r.add(r.mapped.finishLocks(ctx)...)
	r.finishLoad(ctx)
	if ctx.Err() != nil {
		r.report(history.Idle, "the drill was interrupted; only the calls up to that point were checked")
	}

	r.say("reading all data through every node")
	r.finalCheck(ctx)
	finishRepairs()

	// Check the recorded history, and then the features that have checks of their own.
	evidence := r.evidence
	evidence.History = r.rec.History()
	evidence.Losses = history.Losses{
		Windows: finishLosses(),
		Grants:  evidence.Grants,
		Faults:  faultsOf(r.player.spans()),
	}

	r.say(fmt.Sprintf("checking %d calls", len(evidence.Ops)))
	r.add(r.player.findings()...)
	r.add(slowRecoveries(&evidence.History, r.cfg.RecoveryTimeout)...)
	r.add(history.Check(*evidence, cfg.CheckTimeout)...)

	r.checkLiars(ctx, knownLiars)
	if r.snaps != nil {
		r.say("checking the snapshots")
		r.snaps.check(ctx, !evidence.Shared)    // restores a snapshot, unless that would change the data of the user's program
		r.add(history.AtMost(r.snaps.found)...) // AtMost shortens a long list
	}
	r.mapped.close(ctx)
	return r.result(evidence), nil
}

// newRun creates a run that will play the given steps. Its clock starts now.
func newRun(cluster Cluster, cfg Config, steps []Step, say func(string)) *run {
	r := &run{
		cluster:  cluster,
		say:      say,
		cfg:      cfg,
		begin:    time.Now(),
		planned:  countFaults(steps, cfg.ReplaceAfter),
		work:     &sharedWork{keys: newKeyPool()},
		evidence: &history.Evidence{Shared: cluster.Command != nil},
	}
	r.work.nodes.Store(&cfg.IDs)
	r.work.next.Store(cfg.Registers) // the first register to use
	now := func() time.Duration { return time.Since(r.begin) }
	r.rec = history.NewRecorder(now, cfg.MaxCalls)

	r.player = &player{
		cluster:      cluster,
		now:          now,
		say:          say,
		state:        newState(cfg.IDs, cfg.Next),
		ownersChange: cfg.changesOwners(steps),
		onMembership: func(nodes []message.NodeID) { r.work.nodes.Store(&nodes) },
		victims:      map[int]message.NodeID{},
		failed:       map[message.NodeID]bool{},
	}
	if cluster.Announce != nil { // the player does not announce faults: the nodes see those themselves
		r.say = func(line string) {
			say(line)
			cluster.Announce(line)
		}
	}
	return r
}

// dial connects a client for the rest of the run.
func (r *run) dial(ctx context.Context, n message.NodeID) (Heap, error) {
	heap, done, err := r.cluster.Dial(ctx, n)
	if err == nil {
		r.closers = append(r.closers, done)
	}
	return heap, err
}

func (r *run) closeClients() {
	for _, c := range r.closers {
		c()
	}
}

// prepare waits for a healthy cluster, records the existing allocations, creates the first keys, and starts the workloads and the
// user's program.
func (r *run) prepare(ctx context.Context, steps []Step) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.HealTimeout)
	defer cancel()
	if err := awaitHealthy(ctx, r.cluster.View, 1); err != nil { // one healthy poll is enough
		return err
	}

	if err := r.createWorkers(ctx); err != nil {
		return err
	}

	if r.cluster.Snapshots != nil { // before the table is read, so that its allocations count as preexisting
		if err := r.newSnapshotWorkload(ctx); err != nil {
			return fmt.Errorf("snapshot workload: %w", err)
		}
	}
	if r.cfg.Mapped > 0 {
		if err := r.newMappedWorkload(ctx, steps); err != nil {
			return fmt.Errorf("shared-memory workload: %w", err)
		}
	}

	// Record what the heap holds before the run, for the final check for leaks.
	e := r.evidence
	var err error
	e.Before, err = readTable(ctx, r.workers[0].heap, r.cfg.Timeout)
	if err != nil {
		return fmt.Errorf("read the allocation table: %w", err)
	}
	companies, used, err := readUsage(ctx, r.cluster.View, r.cfg.Timeout)
	if err != nil {
		return err
	}
	e.UsedBefore = used
	e.BlocksBefore, e.TablesBefore = storedBytes(companies)

	if err := r.createFirstKeys(ctx); err != nil {
		return err
	}
	if err := r.startLoad(ctx); err != nil {
		return err
	}

	if r.cluster.Command == nil {
		return nil
	}
	p, err := r.cluster.Command(ctx)
	if err == nil {
		r.command = watchCommand(p)
	}
	return err
}

// createWorkers connects the main clients to the nodes in turn.
func (r *run) createWorkers(ctx context.Context) error {
	for i := range r.cfg.Clients {
		home := r.cfg.IDs[i%len(r.cfg.IDs)]
		heap, done, err := r.cluster.Dial(ctx, home)
		if err != nil {
			return fmt.Errorf("client %d: %w", i, err)
		}

		w := &worker{
			dial:  r.cluster.Dial,
			close: done,
			index: i,
			caller: caller{
				heap:         heap,
				log:          r.rec.Log(),
				timeout:      r.cfg.Timeout,
				cachesWrites: r.cfg.WriteBack,
				home:         home,
			},
			work:   r.work,
			leases: r.cfg.Leases,
			rng:    rand.New(rand.NewPCG(r.cfg.Seed, uint64(i)+1)),
		}
		r.closers = append(r.closers, func() { w.close() }) // w.close changes when the client reconnects
		r.workers = append(r.workers, w)
	}
	return nil
}

// abandon cleans up after a run that failed to start. It ignores errors, because the caller reports why the run failed.
func (r *run) abandon(ctx context.Context) {
	_ = r.load.remove(ctx)
	r.mapped.close(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.Timeout)
	defer cancel()
	for _, t := range r.work.keys.all() {
		if t.shape != register {
			_ = r.workers[0].heap.Free(ctx, t.block.Address)
		}
	}
	if r.snaps != nil {
		_ = freeAll(ctx, r.snaps.heap, r.snaps.words)
	}
}

// createFirstKeys fills every slot of the key pool with a hot target. A failed attempt leaves the slot's target (t) nil, and is
// retried until ctx ends.
func (r *run) createFirstKeys(ctx context.Context) error {
	w := r.workers[0]
	keys := r.work.keys
	for i := range keys.slots {
		for keys.slots[i].t == nil {
			keys.put(i, w.newTarget(ctx, keys.slots[i].shape))
			if !wait.Sleep(ctx, time.Millisecond) {
				return message.Errorf(message.Unavailable,
					"no allocation succeeded within %v; run `companies` to check the cluster", r.cfg.HealTimeout)
			}
		}
	}
	return nil
}

// injectFaults plays the script while the clients run, then heals the cluster and stops the clients.
func (r *run) injectFaults(ctx context.Context, steps []Step) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	// The script stops as soon as the recorder is full, because faults without clients prove nothing.
	play, stopPlaying := context.WithCancel(ctx)
	defer stopPlaying()

	for _, w := range r.workers {
		wg.Go(func() {
			w.run(ctx, stop, time.Second/time.Duration(r.cfg.Rate))
			if w.full { // the recorder has refused one of its calls
				stopPlaying()
			}
		})
	}

	if r.snaps != nil {
		r.snaps.load = r.load
		wg.Go(func() { r.snaps.count(ctx, stop) }) // increments counters
		wg.Go(func() { r.snaps.take(ctx, stop) })  // takes snapshots of them
	}
	if r.mapped != nil {
		for _, w := range r.mapped.users {
			wg.Go(func() { r.mapped.work(ctx, stop, w) })
		}
	}
	if r.load != nil {
		wg.Go(func() { r.load.run(ctx, stop) })
	}

	if r.cfg.Script == nil { // only a generated plan has a timetable
		r.player.times = r.cfg.timetable(r.player.now())
	}
	limit := r.cfg.Length + 2*faultMargin // commands take time too, which must not lengthen the run
	r.player.play(play, steps, limit)
	if play.Err() != nil && ctx.Err() == nil { // a worker called stopPlaying
		r.say(fmt.Sprintf("reached the limit of %d recorded calls; ending the drill early", r.cfg.MaxCalls))
	}

	// Heal even if the drill was interrupted.
	heal, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.HealTimeout+commandTimeout)
	defer cancel()
	commandEndedEarly := r.command != nil && closed(r.command.process.Done()) // the user's program has exited already
	r.say("healing")
	r.player.healAll(heal)
	r.rec.Heal() // recovery times count from here

	r.say("waiting for the cluster to recover")
	recovery, cancelRecovery := context.WithTimeout(heal, r.cfg.HealTimeout)
	defer cancelRecovery()
	polls := 1 // consecutive polls in which the cluster must be healthy
	if r.player.ownersChange {
		polls = 20 // the cluster also looks healthy between two changes of owners
	}
	if err := awaitHealthy(recovery, r.cluster.View, polls); err != nil {
		r.report(history.Stuck, "the cluster was still unhealthy %v after healing: %v", r.cfg.HealTimeout, err)
	}
	if r.load != nil {
		close(r.load.healed) // makes the filler free the heap
	}
	if play.Err() == nil { // the clients are still running, so wait until their calls succeed again
		if err := retryFor(ctx, r.cfg.RecoveryTimeout, r.rec.Recovered); err != nil {
			r.report(history.Stuck, "%v within %v after healing", err, r.cfg.RecoveryTimeout)
		}
	}

	close(stop)
	if r.command != nil {
		r.say("waiting for the command")
		var failed []history.Finding
		r.commandResult, failed = r.command.finish(ctx, r.cfg.RecoveryTimeout, commandEndedEarly)
		r.add(failed...)
	}
	wg.Wait()
}

// diskLosses returns the times at which nodes lost their files.
func (r *run) diskLosses() (all []time.Time) {
	for _, d := range r.player.spans() { // the commands that were run, each with the end of its fault in Until
		switch d.kind(r.cfg.ReplaceAfter) {
		case Wipe, Corrupt, Replace, Leave:
			all = append(all, r.begin.Add(d.Until))
		}
	}
	return all
}

// finishLoad checks the workloads, and the progress that the probes saw.
func (r *run) finishLoad(ctx context.Context) {
	if r.load == nil {
		return
	}
	r.say("checking the workloads")
	if r.snaps != nil {
		r.snaps.readWorkloads(ctx)
	}
	r.add(r.load.finish(ctx)...)
	if r.load.probes != nil {
		var stalled []history.Finding
		// A company must make progress only in the periods in which the faults left it a majority (DRILL92).
		majority := r.cfg.majorityPeriods(r.player.spans(), time.Duration(r.rec.Healed()))
		r.progress, stalled = r.cfg.checkProgress(r.load.stalls, r.begin, majority)
		r.add(stalled...)
	}
}
