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
	"dmalloc/message"
)

const (
	// loadSlowdown is how much less often a workload sends requests than one of the main clients. Workloads do not wait for
	// replies, so a higher rate would crowd those out on a busy machine.
	loadSlowdown = 40
	// maxLoadRate keeps the keyed requests of longestDelay well below the number that a company remembers.
	maxLoadRate = 10
	// loadRegisters is how far after Config.Registers the workloads' registers begin, and registerRange how many they may use.
	loadRegisters, registerRange = 1 << 39, 16
	// settleEvery is how often old history is checked and discarded.
	settleEvery = 5 * time.Second
)

// load is package workload on the cluster of a drill, with the probes, the filler and the slot moves (DRILL91).
type load struct {
	cfg    Config
	heap   *client.Heap
	prefix string // of all names; it is random, so that no object of the user has it
	set    *workload.Set
	healed chan struct{} // closed when the faults are over
	filler filler        // idle without Config.FullHeap

	// Without access to HTTP, these are nil, and noHTTP says why.
	probes  *probes
	traffic *traffic
	noHTTP  error

	// What run and finish have seen.
	stalls            []stall
	moves, movedSlots int
	fillErr           error
	report            workload.Report
}

// startLoad starts the workloads, unless Cluster.Dial gives clients without the full API. It comes last in the preparation, because
// it may fill the heap, and because its allocations must not count as preexisting.
func (r *run) startLoad(ctx context.Context) error {
	heap, err := r.dialClient(ctx)
	if heap == nil || err != nil {
		return err
	}
	blocks := blockSet{heap: heap, timeout: r.cfg.Timeout}
	l := &load{cfg: r.cfg, heap: heap, prefix: "drill-" + strings.ToLower(rand.Text()[:8]) + "-", healed: make(chan struct{}),
		filler: filler{companies: r.cfg.Companies, base: blocks, slack: blocks}}
	r.load = l
	cfg := l.workloadConfig()
	if cfg.FirstRegister, err = r.unwrittenRegisters(ctx); err != nil {
		return err
	}
	switch api, err := r.dialHTTP(ctx); {
	case errors.Is(err, errNoAccess):
		l.noHTTP = err
	case err != nil:
		return err
	default:
		l.probes, l.traffic = &probes{api: api, blocks: blocks}, newTraffic(api, api.access.Routes)
		cfg.HTTP, cfg.URLs = &http.Client{Transport: l.traffic}, api.urls
		if err := l.probes.place(ctx, r.cfg.Companies); err != nil {
			return err
		}
	}
	var dialErr error
	cfg.Dial = func() *client.Heap {
		h, err := r.dialClient(ctx)
		dialErr = cmp.Or(dialErr, err)
		return cmp.Or(h, heap)
	}
	if l.set, err = workload.Start(ctx, cfg); err != nil || dialErr != nil {
		return cmp.Or(dialErr, err)
	}
	r.player.cluster.Faults = skewAnnouncer{r.cluster.Faults, l.set.MaySkew}
	l.set.MayFill() // for the whole run: the user's data, the filler and disk faults can all take the space
	if r.cfg.FullHeap {
		return l.filler.prepare(ctx)
	}
	return nil
}

// workloadConfig leaves out live documents, which promise nothing while any leader may be deposed, and preallocation, whose
// unanswered requests may leak.
func (l *load) workloadConfig() workload.Config {
	only := slices.DeleteFunc(workload.Names(), func(name string) bool {
		return name == "live documents" || name == "preallocation" || (name == "leases" || name == "leased model") && l.cfg.Leases == NoLeases
	})
	return workload.Config{Only: only, Seed: l.cfg.Seed, Prefix: l.prefix, Rate: min(max(1, l.cfg.Rate/loadSlowdown), maxLoadRate),
		Timeout: l.cfg.Timeout, Later: longestDelay, Patience: l.cfg.HealTimeout, Skew: standingSkew(l.cfg.Active)}
}

// dialClient connects to the nodes in turn, for the rest of the run. It returns nil if the client lacks the full API.
func (r *run) dialClient(ctx context.Context) (*client.Heap, error) {
	heap, err := r.dial(ctx, r.cfg.IDs[len(r.closers)%len(r.cfg.IDs)])
	h, _ := heap.(*client.Heap)
	return h, err
}

// unwrittenRegisters finds a range of registers that neither the user nor an earlier drill has written.
func (r *run) unwrittenRegisters(ctx context.Context) (first uint64, err error) {
	first = r.cfg.Registers + loadRegisters
	for n := first; n < first+registerRange && ctx.Err() == nil; n++ {
		if !r.workers[0].unwritten(ctx, n) {
			first = n + 1
		}
	}
	return first, ctx.Err()
}

// run works beside the workloads until stop is closed. It ignores an interruption, after which the drill still heals and cleans up.
func (l *load) run(ctx context.Context, stop <-chan struct{}) {
	interruptible := ctx
	ctx, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	var wg sync.WaitGroup
	if l.probes != nil {
		wg.Go(func() { l.stalls = l.probes.run(ctx, stop) })
	}
	if l.cfg.FullHeap {
		wg.Go(func() { l.fillErr = l.filler.run(ctx, l.healed) })
	}
	if l.cfg.Companies > 1 && l.cfg.Format >= message.SlotMovesFormat {
		wg.Go(func() { l.moveSlots(ctx, stop) })
	}
	// A busy machine can depose a leader or end a lease at any time, so the last window stays open. Only history before the open
	// window can be settled.
	for end := l.set.MayLoseLeader(); sleepUnlessStopped(ctx, stop, settleEvery); l.set.Settle(interruptible) {
		next := l.set.MayLoseLeader()
		end()
		end = next
	}
	l.set.Pause()
	defer time.AfterFunc(l.cfg.HealTimeout, giveUp).Stop()
	wg.Wait()
}

// finish makes the workloads' final requests on the healed cluster, and checks their histories.
func (l *load) finish(ctx context.Context) (found []history.Finding) {
	if l.fillErr != nil {
		found = append(found, history.Finding{Check: history.Stuck, Text: fmt.Sprintf("cannot fill and free the heap: %v", l.fillErr)})
	}
	l.report = l.set.Finish(context.WithoutCancel(ctx), 0)
	for _, x := range l.report {
		for _, f := range x.Check() {
			f.Check = releasedCheck(x.Name, f)
			f.Key, f.Requests = strings.TrimSuffix(x.Name+", "+f.Key, ", "), httpLines(f.Text)
			found = append(found, f)
		}
	}
	return history.AtMost(found)
}

// releasedCheck names a wrong result after its feature, where the JSON report has a released value for that.
func releasedCheck(name string, f history.Finding) string {
	switch {
	case !slices.Contains([]string{history.NotLinear, history.Stale, history.Lost, history.Twice}, f.Check):
		return f.Check
	case name == "transactions" && f.Key == "group":
		return "sum"
	case name == "key watches" && f.Check != history.NotLinear:
		return "watch"
	}
	return cmp.Or(map[string]string{"locks": history.Locks, "expiry": "expiry", "deadlines": "expiry", "rows": history.Torn}[name], f.Check)
}

// remove removes all that startLoad has created, even if that failed. l may be nil.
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
