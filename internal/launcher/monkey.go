package launcher

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	monkeyDefaultInterval = 30 * time.Second       // from the start of one fault to the next
	monkeyScriptLines     = 400                    // lines kept of the replay script
	monkeyPollInterval    = 500 * time.Millisecond // between status checks during a fault
	monkeyRecoveryTimeout = 30 * time.Second       // without progress, for the cluster to recover after a fault
	monkeyVerifyEvery     = 5                      // faults between two comparisons of the replicas
	monkeyYieldTimeout    = 10 * time.Second       // the longest that a user's fault waits for the monkey
	monkeyCleanupTimeout  = time.Minute            // without progress, for healing a fault and for the final comparison

	forever = 100 * 365 * 24 * time.Hour // the time limit of a monkey that has none
)

// Observer lets the monkey, and the check before a wipe, observe the cluster.
type Observer interface {
	Status(ctx context.Context) (health.Report, error)
	Elections(ctx context.Context) ([]message.Tenure, error)
	Verify(ctx context.Context, company message.CompanyID, all bool) ([]client.Verified, error)
	VerifySnapshots(ctx context.Context, id string) error
}

// FaultPlanner plans one round of the monkey's faults. The same seed and round give the same faults. It returns an error if the request
// cannot be satisfied.
type FaultPlanner func(q message.MonkeyRequest, round int, r health.Report) ([]PlannedFault, error)

// monkey is the chaos monkey. It injects node and link faults into a cluster that is in use, one at a time, and heals each before
// the next. It runs on a single goroutine:
//
//	run           asks the FaultPlanner for one round of faults after another
//	  runRound    waits until each fault is due, and takes faultLock
//	    runFault  waits until the cluster has caught up, chooses a target, injects the fault, waits, heals it, and waits again
//	  finish      compares the replicas a last time
//
// A user's fault and the monkey's must not overlap, because together they could cost a company its majority (CLUSTER14). Both
// therefore take faultLock. A user who waits for it says so through waitingUsers and userArrived, and the monkey then heals its
// fault early (preemptMonkey).
type monkey struct {
	l       *Launcher
	witness Observer // a client of the cluster
	request message.MonkeyRequest
	stop    context.CancelFunc // ends the context of run
	done    chan struct{}      // closed after the final healing and comparison

	// Only the monkey's goroutine changes these.
	began        time.Time
	lastDue      time.Time                    // when the last fault was due, even if it was skipped
	lastInjected time.Time                    // when the last fault was injected, for the sleeps in the replay script
	terms        map[message.CompanyID]uint64 // the latest term whose election has been counted

	faultLock    chan struct{} // capacity 1; held by the monkey or by a user who injects a fault
	waitingUsers atomic.Int32  // users waiting for faultLock
	userArrived  chan struct{} // capacity 1; signaled when waitingUsers increases

	mu         sync.Mutex     // guards what follows
	uncompared string         // why the last comparison did not cover all owners; empty if it did
	status     message.Monkey // what users see; its Script has the shell commands that replay the faults
}

// Monkey starts, stops or queries the monkey, and returns its status.
func (l *Launcher) Monkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error) {
	l.mu.Lock()
	k := l.monkey
	l.mu.Unlock()

	switch q.Do {
	case message.MonkeyStart:
		return l.startMonkey(ctx, q)
	case message.MonkeyStop:
		if k == nil || !k.report().Running {
			return message.Monkey{}, message.Errorf(message.InvalidArgument, "the monkey is not running; run `monkey start` to start it")
		}
		k.stop() // it then heals its fault and compares the replicas
		select {
		case <-k.done:
		case <-ctx.Done():
			return message.Monkey{}, message.Errorf(message.Timeout, "the monkey is stopping, but is still healing its faults; run `monkey` to check on it")
		}
	case "": // a query
		if k == nil {
			return message.Monkey{
				Kinds:  map[string]int{},
				Script: []string{},
				Text:   "the monkey has not run yet; run `monkey start` to start it",
			}, nil
		}
	default:
		return message.Monkey{}, message.Errorf(message.InvalidArgument, "unknown monkey action %s: expected start or stop", message.Quote(string(q.Do)))
	}
	return k.report(), nil
}

// startMonkey validates a request, plans the first round of faults, and starts the monkey's goroutine.
func (l *Launcher) startMonkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error) {
	none := message.Monkey{}
	var witness Observer
	if l.cfg.Witness != nil {
		witness = l.cfg.Witness()
	}
	if witness == nil || l.cfg.FaultPlanner == nil {
		return none, message.Errorf(message.Unsupported, "this launcher does not support the monkey; start the cluster with `dmalloc up`")
	}
	q, err := withMonkeyDefaults(q)
	if err != nil {
		return none, err
	}

	r, err := witness.Status(ctx)
	if err != nil {
		return none, err
	}
	firstRound, err := l.cfg.FaultPlanner(q, 0, r)
	if err != nil {
		return none, err
	}

	if strings.Contains(q.Faults, "memory") { // the planner has checked that these are names of kinds
		if err := l.checkDamageAllowed("corrupting a node"); err != nil {
			return none, err
		}
	}

	duration := cmp.Or(time.Duration(q.ForMS)*time.Millisecond, forever)
	runCtx, stop := context.WithTimeout(l.stopping, duration)
	now := time.Now()
	k := &monkey{
		l:           l,
		witness:     witness,
		request:     q,
		stop:        stop,
		done:        make(chan struct{}),
		began:       now,
		lastDue:     now,
		terms:       map[message.CompanyID]uint64{},
		faultLock:   make(chan struct{}, 1),
		userArrived: make(chan struct{}, 1),
	}
	k.status = message.Monkey{
		Running: true,
		Seed:    q.Seed,
		EveryMS: q.EveryMS,
		At:      q.At,
		BeganMS: now.UnixMilli(),
		Kinds:   map[string]int{},
	}

	l.mu.Lock()
	err = l.errIfClosing(l.closing)
	if err == nil && l.monkey != nil && l.monkey.report().Running {
		err = message.Errorf(message.InvalidArgument, "the monkey is already running; run `monkey stop` to stop it")
	}
	if err == nil {
		l.monkey = k
		l.tasks.Go(func() { // ends with stop, the time limit, or the launcher
			defer stop()
			k.run(runCtx, firstRound)
		})
	}
	l.mu.Unlock()
	if err != nil {
		stop()
		return none, err
	}
	return k.report(), nil
}

// withMonkeyDefaults validates a request to start the monkey, and fills in its interval and seed if they are missing.
func withMonkeyDefaults(q message.MonkeyRequest) (message.MonkeyRequest, error) {
	if q.EveryMS == 0 {
		q.EveryMS = monkeyDefaultInterval.Milliseconds()
	}
	if q.EveryMS < message.MonkeyFastestMS || q.EveryMS > message.MonkeySlowestMS {
		interval := time.Duration(q.EveryMS) * time.Millisecond
		return q, message.Errorf(message.InvalidArgument, "invalid fault interval %v: expected 1s to 1h", interval)
	}
	if _, err := milliseconds(q.ForMS); err != nil {
		return q, err
	}
	if q.At != "" && q.At != message.MonkeyLeaders && q.At != message.MonkeyBackups { // the targets; backups are followers
		return q, message.Errorf(message.InvalidArgument,
			"invalid monkey target %s: expected %s or %s", message.Quote(q.At), message.MonkeyLeaders, message.MonkeyBackups)
	}
	if q.Seed == 0 {
		q.Seed = 1 + rand.Uint64N(1<<32) // short enough to retype
	}
	return q, nil
}

// preemptMonkey makes the monkey heal its current fault, and keeps it from injecting another until release is called. It precedes
// a user's fault, because the two together could cost a company its majority. It waits for at most monkeyYieldTimeout.
func (l *Launcher) preemptMonkey(ctx context.Context) (release func()) {
	l.mu.Lock()
	k := l.monkey
	l.mu.Unlock()
	if k == nil {
		return func() {}
	}

	k.waitingUsers.Add(1)
	defer k.waitingUsers.Add(-1)
	wait.Signal(k.userArrived)
	ctx, cancel := context.WithTimeout(ctx, monkeyYieldTimeout)
	defer cancel()
	select {
	case k.faultLock <- struct{}{}:
		return func() { <-k.faultLock }
	case <-ctx.Done():
		return func() {}
	}
}

// report returns a copy of the monkey's status.
func (k *monkey) report() message.Monkey {
	k.mu.Lock()
	defer k.mu.Unlock()
	status := k.status
	status.Kinds = maps.Clone(status.Kinds)
	status.Script = append([]string{}, status.Script...)
	if status.Running {
		status.TookMS = time.Since(k.began).Milliseconds()
	}
	status.Text = summary(status, k.uncompared)
	return status
}

// summary formats the monkey's status as one line. uncompared is monkey.uncompared.
func summary(status message.Monkey, uncompared string) string {
	took := time.Duration(status.TookMS) * time.Millisecond
	text := fmt.Sprintf("%s in %s, %s",
		plural.Count(status.Faults, "fault"), formatDuration(took), plural.Count(status.Elections, "election"))
	if status.LongestMS > 0 {
		text += fmt.Sprintf(", longest time without a leader %.1f s", float64(status.LongestMS)/1000)
	}

	switch {
	case status.Wrong != "": // how replicas were found to differ
		text += "; " + status.Wrong
	case status.Verified > 0 && uncompared != "": // Verified is the number of comparisons
		text += "; not all owners could be compared (" + uncompared + ")"
	case status.Verified > 0:
		text += "; all owners agree"
	case !status.Running:
		text += "; the owners could not be compared"
	}
	if status.Running && status.Now != "" {
		text += "; now: " + status.Now
	}
	return text
}

// formatDuration rounds a duration for display: 7m, 1m30s, 4.2s.
func formatDuration(d time.Duration) string {
	if d < 10*time.Second {
		return d.Round(100 * time.Millisecond).String()
	}
	text := d.Round(time.Second).String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	return text
}

// update modifies the monkey's status under its lock.
func (k *monkey) update(change func(*message.Monkey)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.status)
}

// setActivity records what the monkey is doing, for its status.
func (k *monkey) setActivity(activity string) {
	k.update(func(status *message.Monkey) { status.Now = activity })
}

// run injects faults until ctx ends, and then compares the replicas. planned is the first round, which has the number 0.
func (k *monkey) run(ctx context.Context, planned []PlannedFault) {
	defer close(k.done)
	k.announce(fmt.Sprintf("the monkey started with seed %d", k.request.Seed))

	for round := 1; ctx.Err() == nil && len(planned) > 0; round++ {
		k.runRound(ctx, planned)

		r, err := k.witness.Status(ctx)
		if err == nil {
			planned, err = k.l.cfg.FaultPlanner(k.request, round, r)
		}
		if err != nil && ctx.Err() == nil { // there may be fewer nodes now
			k.announce("the monkey is stopping: " + err.Error())
			break
		}
	}
	k.finish()
}

// runRound runs each planned fault when it is due. It compares the replicas after every monkeyVerifyEvery faults.
func (k *monkey) runRound(ctx context.Context, planned []PlannedFault) {
	for _, p := range planned {
		k.setActivity("waiting to inject the next fault")
		due := k.lastDue.Add(p.After)
		if !wait.Sleep(ctx, time.Until(due)) {
			return
		}
		k.lastDue = time.Now()

		select {
		case k.faultLock <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		faultsBefore := k.report().Faults
		k.runFault(ctx, p)
		<-k.faultLock

		k.countElections(k.l.stopping) // even if the monkey was told to stop
		faults := k.report().Faults
		injected := faults > faultsBefore
		if injected && faults%monkeyVerifyEvery == 0 && ctx.Err() == nil {
			noRetry := func() bool { return false }
			k.verify(ctx, noRetry)
		}
	}
}

// finish compares the replicas after the last fault is healed, and marks the monkey as stopped. The launcher may be closing.
func (k *monkey) finish() {
	// Unlike a plain timeout, this one starts again whenever a node reports progress in a long task.
	ctx, cancel := k.l.withStallTimeout(k.l.stopping, monkeyCleanupTimeout)
	defer cancel()

	k.setActivity("comparing the replicas")
	k.countElections(ctx)
	retryUntilTimeout := func() bool { return wait.Sleep(ctx, monkeyPollInterval) }
	k.verify(k.l.stopping, retryUntilTimeout)

	k.update(func(status *message.Monkey) {
		status.Running = false
		status.Now = ""
		status.TookMS = time.Since(k.began).Milliseconds()
	})
	k.announce("the monkey stopped: " + k.report().Text)
}

// announce adds a line to the launcher's event log.
func (k *monkey) announce(text string) {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	k.l.events.add(time.Now(), message.Announced, message.NoNode, text)
	k.l.wake()
}

// runFault injects one fault, holds it and heals it. It skips the fault if that would cost a company its majority.
func (k *monkey) runFault(ctx context.Context, p PlannedFault) {
	k.setActivity("waiting for all nodes to catch up")
	const yieldToUsers = true
	r, states, ok := k.awaitCaughtUp(ctx, yieldToUsers)
	if !ok {
		return
	}
	// words is the fault as a shell command, and victim is the node of a kill or pause. Links is the network topology. A skipped
	// fault is counted in status.Passed.
	words, victim, ok := p.choose(r, k.l.Directory().Links())
	// The target is safe only according to the report r, so that report must still be current.
	if !ok || !slices.Equal(states, k.l.fingerprint()) { // no safe target, or the cluster has changed since the status check
		k.update(func(status *message.Monkey) { status.Passed++ })
		return
	}

	heal, err := k.inject(ctx, p, words, victim)
	if err != nil {
		k.update(func(status *message.Monkey) { status.Passed++ })
		return
	}

	k.setActivity(words)
	k.awaitFaultEnd(ctx, p.Duration)

	healCtx, cancel := k.l.withStallTimeout(k.l.stopping, monkeyCleanupTimeout) // heal even if the monkey was told to stop
	defer cancel()
	heal(healCtx)
	k.setActivity("waiting for the cluster to recover")
	k.awaitCaughtUp(healCtx, !yieldToUsers) // a user's fault must wait for the recovery too
}

// awaitCaughtUp waits until every company has a leader and no replica is catching up or being repaired, so that the cluster can
// tolerate losing a node.
//
// It gives up after monkeyRecoveryTimeout without progress, and if yieldToUsers is set, when a user is waiting to inject a
// fault. states summarizes the launcher's processes and faults (see fingerprint) just before the report r was taken.
func (k *monkey) awaitCaughtUp(ctx context.Context, yieldToUsers bool) (r health.Report, states []string, ok bool) {
	ctx, cancel := k.l.withStallTimeout(ctx, monkeyRecoveryTimeout)
	defer cancel()
	for {
		states = k.l.fingerprint()
		r, err := k.witness.Status(ctx)
		if err != nil || ctx.Err() != nil {
			return r, states, false
		}

		behind := slices.ContainsFunc(r.Companies, func(c health.Company) bool {
			return len(c.CatchingUp) > 0 || len(c.Repairing) > 0 || c.Leader == nil
		})
		if !behind {
			return r, states, true
		}
		if yieldToUsers && k.waitingUsers.Load() > 0 {
			return r, states, false
		}
		wait.Sleep(ctx, monkeyPollInterval/2)
	}
}

// fingerprint summarizes the state of all processes and faults. While it is unchanged, an earlier health report still applies.
func (l *Launcher) fingerprint() (all []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.nodes {
		all = append(all, fmt.Sprint(m.id, m.state, m.run, m.killing))
	}
	return append(all, fmt.Sprint(l.faultVersion))
}

// awaitFaultEnd waits until a fault has lasted for its duration, a user wants to inject a fault, or more nodes are down than the
// cluster tolerates.
func (k *monkey) awaitFaultEnd(ctx context.Context, duration time.Duration) {
	deadline := time.Now().Add(duration)
	for {
		left := time.Until(deadline)
		if left <= 0 || k.waitingUsers.Load() > 0 {
			return
		}

		poll := time.NewTimer(min(left, monkeyPollInterval))
		select {
		case <-poll.C:
		case <-k.userArrived: // possibly stale, so check waitingUsers again
			poll.Stop()
			continue
		case <-ctx.Done():
			poll.Stop()
			return
		}

		r, err := k.witness.Status(ctx)
		if err == nil && len(downNodes(r)) > faultTolerance(r) {
			return
		}
	}
}

// inject starts a fault and returns a function that heals it. As a fallback, the launcher ends the fault shortly after its
// planned duration.
func (k *monkey) inject(
	ctx context.Context,
	p PlannedFault,
	words string,
	victim message.NodeID,
) (heal func(context.Context), err error) {
	const grace = 10 * time.Second
	l := k.l
	began := time.Now()
	switch p.Kind {
	case "kill":
		if err := l.kill(ctx, victim); err != nil {
			return nil, err
		}
	case "pause":
		if err := l.pause(ctx, victim); err != nil {
			return nil, err
		}
	case "memory":
		flip, err := l.corruptMemory(ctx, victim, p.Seed)
		if err != nil {
			return nil, err
		}
		k.record(p, words, began)
		return func(ctx context.Context) { k.exposeFlip(ctx, flip.Company) }, nil
	default:
		f, err := l.fault(ctx, words, p.Duration+grace)
		if err != nil && f.ID == 0 { // a fault that has an ID is active, even if the wait for the nodes failed
			return nil, err
		}
		k.record(p, words, began)
		heal = func(ctx context.Context) {
			_, _ = l.Heal(ctx, strconv.FormatUint(f.ID, 10)) // it may already have ended
		}
		return heal, nil
	}

	// Schedule the fallback for the kill or pause. An error means that a user has already brought the node back.
	_ = l.Return(ctx, victim, p.Duration+grace)
	run := l.runOf(victim)
	k.record(p, words, began)
	return func(ctx context.Context) { k.bringBack(ctx, p, victim, run) }, nil
}

// exposeFlip makes the owners of a company read all their data. If no client has met the flipped bit, its node thus finds it now,
// and not during a later fault. The result does not matter: a flip that stays unnoticed fails the next comparison of all replicas.
func (k *monkey) exposeFlip(ctx context.Context, company message.CompanyID) {
	const allCompanies = false
	_, _ = k.witness.Verify(ctx, company, allCompanies)
}

// bringBack resumes or revives the node whose given run the monkey has paused or killed.
func (k *monkey) bringBack(ctx context.Context, p PlannedFault, victim message.NodeID, run uint64) {
	l := k.l
	if l.runOf(victim) != run {
		return // a user has revived it, and may have killed it again
	}

	var err error
	if p.Kind == "pause" {
		err = l.Resume(ctx, victim)
	} else {
		const wipe = false
		err = l.Revive(ctx, victim, wipe, nil)
	}
	failed := err != nil && message.CodeOf(err) != message.AlreadyAlive
	if failed && l.stopping.Err() == nil {
		l.cfg.Notice(fmt.Sprintf("the monkey could not bring node %s back: %v", victim, err))
	}
}

// runOf returns the number of a node's current run, or 0 if there is no such node.
func (l *Launcher) runOf(id message.NodeID) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.find(id); m != nil {
		return m.run
	}
	return 0
}

// record appends a fault to the replay script, as a shell command.
func (k *monkey) record(p PlannedFault, words string, at time.Time) {
	line := words
	if p.Kind != "memory" { // the node ends that fault by itself
		line += " --for " + p.Duration.Round(time.Millisecond).String()
	}
	k.update(func(status *message.Monkey) {
		previous := k.began
		if status.Faults > 0 {
			previous = k.lastInjected
		}
		seconds := float64(at.Sub(previous).Milliseconds()) / 1000
		sleep := "sleep " + strconv.FormatFloat(seconds, 'f', -1, 64)
		status.Script = append(status.Script, sleep, line)
		if extra := len(status.Script) - monkeyScriptLines; extra > 0 {
			status.Script = slices.Delete(status.Script, 0, extra)
		}
		status.Faults++
		status.Kinds[p.Kind]++
	})
	k.lastInjected = at
	k.announce("the monkey ran: " + line)
}

// countElections updates the statistics on elections since the monkey started.
func (k *monkey) countElections(ctx context.Context) {
	all, err := k.witness.Elections(ctx)
	if err != nil {
		return
	}
	slices.SortFunc(all, func(a, b message.Tenure) int { return int(a.Term) - int(b.Term) })
	k.update(func(status *message.Monkey) {
		for _, t := range all { // a tenure is one leader's term, and GapMS is the time without a leader before it
			if t.FromMS >= status.BeganMS && t.Term > k.terms[t.Company] {
				k.terms[t.Company] = t.Term
				status.Elections++
				status.LongestMS = max(status.LongestMS, t.GapMS)
			}
		}
	})
}

// verify compares the replicas of all companies, and stops the monkey if they differ. If some owner could not be compared,
// verify calls again, and repeats the comparison if that returns true. Otherwise the partial comparison counts as one.
func (k *monkey) verify(ctx context.Context, again func() bool) {
	// The comparison reads all data, so the timeout applies to each of its steps, and not to the whole.
	ctx = wait.WithStepTimeout(ctx, monkeyCleanupTimeout)
	for {
		const allCompanies = true // the company argument is then ignored
		all, err := k.witness.Verify(ctx, 0, allCompanies)
		if err != nil {
			k.update(func(*message.Monkey) { k.uncompared = err.Error() })
			return
		}

		missing := "" // describes the first company of which an owner was not compared
		for _, v := range all {
			if missing == "" && v.Missing != "" {
				missing = fmt.Sprintf("company %s: %s", v.Company, v.Missing)
			}
			if v.Wrong != "" {
				k.update(func(status *message.Monkey) { status.Wrong = v.Wrong })
				k.announce("the monkey found replicas that differ: " + v.Wrong)
				k.stop()
			}
		}
		if missing == "" || !again() {
			k.update(func(status *message.Monkey) {
				status.Verified++
				k.uncompared = missing
			})
			return
		}
	}
}
