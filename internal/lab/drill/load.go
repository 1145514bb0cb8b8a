package drill

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
)

const (
	// loadSlowdown is how many times less often a workload sends requests than one of the main clients. Workloads do not wait
	// for replies, so at a higher rate they would crowd out the main clients on a busy machine.
	loadSlowdown = 40
	// maxLoadRate limits a workload's requests per second. A request may be repeated minutes later (longestDelay), and by then its
	// company must not have received so many other idempotency keys that it has forgotten this one.
	maxLoadRate = 10
	// loadRegisters is how far after Config.Registers the workloads' registers begin.
	loadRegisters = 1 << 39
	// registerRange is how many registers the workloads may use.
	registerRange = 16
	// settleEvery is how often old history is checked and discarded.
	settleEvery = 5 * time.Second
)

// load is everything that runs besides the main clients (DRILL91):
//   - the workloads of package workload, each of which exercises one feature and checks its own history;
//   - the probes, which check that every company keeps accepting writes;
//   - the filler, which keeps the heap nearly full;
//   - moves of table slots between companies.
//
// startLoad creates it, run runs during the faults, finish checks the histories after the heal, and remove cleans up.
type load struct {
	cfg    Config
	heap   *client.Heap
	prefix string        // of all names; it is random, so that no object of the user has it
	set    *workload.Set // the running workloads
	healed chan struct{} // closed when the faults are over
	filler filler        // idle without Config.FullHeap

	// Without access to HTTP, these are nil, and noHTTP says why.
	probes  *probes
	traffic *traffic // the workloads' HTTP transport, which counts their requests
	noHTTP  error

	// What run and finish have seen.
	stalls            []stall         // periods in which a company accepted no probe
	moves, movedSlots int             // slot moves that succeeded, and the slots in them
	fillErr           error           // why the filler failed
	report            workload.Report // one result for each workload
}

// startLoad starts the workloads, unless Cluster.Dial gives clients without the full API. It comes last in the preparation, because
// it may fill the heap, and because its allocations must not count as preexisting.
func (r *run) startLoad(ctx context.Context) error {
	heap, err := r.dialClient(ctx)
	if heap == nil || err != nil {
		return err
	}

	blocks := blockSet{heap: heap, timeout: r.cfg.Timeout} // an empty set of allocations; the filler and the probes get copies
	l := &load{
		cfg:    r.cfg,
		heap:   heap,
		prefix: "drill-" + strings.ToLower(rand.Text()[:8]) + "-",
		healed: make(chan struct{}),
		filler: filler{companies: r.cfg.Companies, base: blocks, slack: blocks},
	}
	r.load = l
	cfg := l.workloadConfig()
	cfg.FirstRegister, err = r.unwrittenRegisters(ctx)
	if err != nil {
		return err
	}

	// If the HTTP API is accessible, let the workloads use it too, and allocate a word in each company for the probes.
	api, err := r.dialHTTP(ctx)
	switch {
	case errors.Is(err, errNoAccess):
		l.noHTTP = err
	case err != nil:
		return err
	default:
		l.probes = &probes{api: api, blocks: blocks}
		l.traffic = newTraffic(api, api.access.Routes)
		cfg.HTTP = &http.Client{Transport: l.traffic}
		cfg.URLs = api.urls
		if err := l.probes.place(ctx, r.cfg.Companies); err != nil {
			return err
		}
	}

	var dialErr error // cfg.Dial cannot return an error, so it keeps the first one here and returns the existing client
	cfg.Dial = func() *client.Heap {
		h, err := r.dialClient(ctx)
		dialErr = cmp.Or(dialErr, err)
		return cmp.Or(h, heap)
	}
	l.set, err = workload.Start(ctx, cfg)
	if err != nil || dialErr != nil {
		return cmp.Or(dialErr, err)
	}

	// Tell the workloads which failures to excuse: clock skew while the player injects it, and lack of space.
	r.player.cluster.Faults = skewAnnouncer{r.cluster.Faults, l.set.MaySkew}
	l.set.MayFill() // for the whole run: the user's data, the filler and disk faults can all take the space
	if r.cfg.FullHeap {
		return l.filler.prepare(ctx)
	}
	return nil
}

// workloadConfig selects and configures the workloads.
func (l *load) workloadConfig() workload.Config {
	only := slices.DeleteFunc(workload.Names(), func(name string) bool {
		switch name {
		case "live documents": // they may lose changes whenever a leader is deposed, which can happen at any time in a drill
			return true
		case "preallocation": // its unanswered requests may leak
			return true
		case "leases", "leased model":
			return l.cfg.Leases == NoLeases
		}
		return false
	})

	return workload.Config{
		Only:     only,
		Seed:     l.cfg.Seed,
		Prefix:   l.prefix,
		Rate:     min(max(1, l.cfg.Rate/loadSlowdown), maxLoadRate),
		Timeout:  l.cfg.Timeout,
		Later:    longestDelay,               // before a request is repeated with the same idempotency key
		Patience: l.cfg.HealTimeout,          // for setting up, and for each final step
		Skew:     standingSkew(l.cfg.Active), // from clock faults that were active before the drill
	}
}

// dialClient connects a client for the rest of the run, each time to the next node. It returns nil if the client lacks the full API.
func (r *run) dialClient(ctx context.Context) (*client.Heap, error) {
	node := r.cfg.IDs[len(r.closers)%len(r.cfg.IDs)] // each connection adds a closer, so this cycles through the nodes
	heap, err := r.dial(ctx, node)
	h, _ := heap.(*client.Heap)
	return h, err
}

// unwrittenRegisters finds a range of registers that neither the user nor an earlier drill has written.
func (r *run) unwrittenRegisters(ctx context.Context) (first uint64, err error) {
	first = r.cfg.Registers + loadRegisters
	for n := first; n < first+registerRange && ctx.Err() == nil; n++ {
		if !r.workers[0].unwritten(ctx, n) {
			first = n + 1 // this register is in use, so start the range again after it
		}
	}
	return first, ctx.Err()
}

// run runs the probes, the filler and the slot moves until stop is closed. It ignores an interruption, because an interrupted drill
// still heals and cleans up.
func (l *load) run(ctx context.Context, stop <-chan struct{}) {
	interruptible := ctx // only Settle, which checks the history so far, may be interrupted
	ctx, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	var wg sync.WaitGroup

	if l.probes != nil {
		wg.Go(func() { l.stalls = l.probes.run(ctx, stop) })
	}
	if l.cfg.FullHeap {
		wg.Go(func() { l.fillErr = l.filler.run(ctx, l.healed) })
	}
	if l.cfg.Companies > 1 {
		wg.Go(func() { l.moveSlots(ctx, stop) })
	}

	// While the faults last, check and discard the workloads' history in rounds (Settle), so that it does not fill the memory.
	//
	// MayLoseLeader opens a window: a period in which the workloads excuse the losses that a deposed leader or an ended lease
	// can cause. A busy machine can cause those at any time, so one window is always open. But Settle handles only the history
	// before the open window. Each round therefore opens a new window, and then closes the previous one. The last one stays open.
	endWindow := l.set.MayLoseLeader()
	for sleepUnlessStopped(ctx, stop, settleEvery) {
		endNextWindow := l.set.MayLoseLeader()
		endWindow()
		endWindow = endNextWindow
		l.set.Settle(interruptible)
	}

	// Start no new requests, and give the goroutines above HealTimeout to finish. The workloads stay open for finish.
	l.set.Pause()
	deadline := time.AfterFunc(l.cfg.HealTimeout, giveUp)
	defer deadline.Stop()
	wg.Wait()
}

// finish makes the workloads' final requests on the healed cluster, and checks their histories.
func (l *load) finish(ctx context.Context) (found []history.Finding) {
	if l.fillErr != nil {
		text := fmt.Sprintf("cannot fill and free the heap: %v", l.fillErr)
		found = append(found, history.Finding{Check: history.Stuck, Text: text})
	}

	l.report = l.set.Finish(context.WithoutCancel(ctx), 0) // 0: no idle time before the last repeats
	for _, x := range l.report {
		for _, f := range x.Check() {
			// x is the result of one workload. Label its finding for the report, with the workload's name before the key.
			f.Check = releasedCheck(x.Name, f)
			f.Key = strings.TrimSuffix(x.Name+", "+f.Key, ", ")
			f.Requests = httpLines(f.Text)
			found = append(found, f)
		}
	}
	return history.AtMost(found) // shortens a long list
}

// releasedCheck returns the check name under which the JSON report lists a finding of the named workload. Earlier releases named
// some wrong results after their feature, and those names must not change.
func releasedCheck(name string, f history.Finding) string {
	wrongResult := slices.Contains([]string{history.NotLinear, history.Stale, history.Lost, history.Twice}, f.Check)
	switch {
	case !wrongResult:
		return f.Check
	case name == "transactions" && f.Key == "group":
		return "sum"
	case name == "key watches" && f.Check != history.NotLinear:
		return "watch"
	case name == "locks":
		return history.Locks
	case name == "expiry" || name == "deadlines":
		return "expiry"
	case name == "rows":
		return history.Torn
	}
	return f.Check
}

// remove removes all that startLoad has created, even if startLoad failed. l may be nil.
func (l *load) remove(ctx context.Context) (err error) {
	if l == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.cfg.HealTimeout)
	defer cancel()

	if l.set != nil {
		l.set.Close()
		err = l.set.Remove(ctx)
	}
	if l.probes != nil {
		err = errors.Join(err, l.probes.blocks.release(ctx))
	}
	return errors.Join(err, l.filler.base.release(ctx), l.filler.slack.release(ctx))
}
