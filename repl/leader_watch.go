package repl

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

const (
	leaderPollInterval = time.Second
	leaderPollTimeout  = 3 * time.Second // a poll has to wait for paused nodes
)

// leaderWatch polls every second whether each company has a leader, whether one is held, and whether a node has found damage. It
// pauses while a command runs, so that a trace shows only the command's messages.
type leaderWatch struct {
	cancel context.CancelFunc
	wait   sync.WaitGroup

	ownerDown    func() // called when an owner stops answering
	ownerMissing bool   // at the last poll, an owner did not answer

	others *otherWriters // is polled too

	repairs *repairNotes
	con     *Console // prints those notes

	pollNow chan struct{} // asks for a poll before the next tick

	mu         sync.Mutex         // guards what follows
	paused     int                // calls of pause that have not been undone
	cancelPoll context.CancelFunc // cancels the poll in progress
	leaderless bool               // the last report said that a company has no leader
}

// leaderReport receives the result of a poll: whether any company lacks a leader, and the company that is held, if any.
type leaderReport func(leaderless bool, held *message.CompanyID)

// newLeaderWatch starts the polling goroutine, which calls report, and calls ownerDown when an owner stops answering. stop ends it.
func newLeaderWatch(ctx context.Context, heap Heap, con *Console, others *otherWriters, report leaderReport, ownerDown func()) *leaderWatch {
	ctx, cancel := context.WithCancel(ctx)
	w := &leaderWatch{
		cancel:    cancel,
		others:    others,
		ownerDown: ownerDown,
		repairs:   newRepairNotes(time.Now()),
		con:       con,
		pollNow:   make(chan struct{}, 1),
	}
	w.wait.Go(func() {
		tick := time.NewTicker(leaderPollInterval)
		defer tick.Stop()
		for {
			w.poll(ctx, heap, report)
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			case <-w.pollNow:
			}
		}
	})
	return w
}

// poll checks the companies once, and calls report unless the watch is paused or got no usable reply.
func (w *leaderWatch) poll(ctx context.Context, heap Heap, report leaderReport) {
	ctx, cancel := context.WithTimeout(ctx, leaderPollTimeout)
	defer cancel()
	w.mu.Lock()
	paused := w.paused > 0
	w.cancelPoll = cancel
	w.mu.Unlock()
	if paused {
		return
	}

	defer w.others.poll(ctx) // last, because the prompt waits for the report

	var companies []client.Company
	err := CatchPanic(func() (err error) {
		companies, err = heap.Companies(ctx)
		return err
	})
	if ctx.Err() != nil || err != nil {
		return
	}

	for _, text := range w.repairs.news(companies) {
		w.con.Say(format.Yellow, "note: "+text)
	}

	missing := slices.ContainsFunc(companies, func(c client.Company) bool { return c.Missing > 0 })
	if missing && !w.ownerMissing {
		w.ownerDown()
	}
	w.ownerMissing = missing

	var held *message.CompanyID
	if i := slices.IndexFunc(companies, func(c client.Company) bool { return c.Held }); i >= 0 {
		held = &companies[i].ID
	}

	// A command that has started in the meantime has canceled ctx. It may make this result stale.
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil && len(companies) > 0 {
		w.leaderless = slices.ContainsFunc(companies, func(c client.Company) bool { return c.Leader == nil && !c.Held })
		report(w.leaderless, held)
	}
}

// pause suspends polling until the returned function is called.
func (w *leaderWatch) pause() func() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paused++
	if w.cancelPoll != nil {
		w.cancelPoll()
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.paused--
		if w.paused == 0 && w.leaderless { // the command may have been the repair, which the prompt must not contradict
			select {
			case w.pollNow <- struct{}{}:
			default: // a poll is already due
			}
		}
	}
}

func (w *leaderWatch) stop() {
	w.cancel()
	w.wait.Wait()
}
