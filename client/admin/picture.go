package admin

import (
	"context"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/sys/wait"
)

// rateWindow is the period over which Picture measures operation rates, unless a node is already measuring them for another
// viewer.
const rateWindow = 250 * time.Millisecond

// Picture returns the state of the cluster as the web page and `dmalloc top` display it. Like Status, it needs no majority
// and takes at most a second. The only error is that of ctx.
func (ac AdminClient) Picture(ctx context.Context) (picture.State, error) {
	if err := scope.Refuse(ctx); err != nil {
		return picture.State{}, err
	}
	annotate := ac.collectOnce(ctx) // starts to fetch the events; annotate adds them and the occupancy
	s := ac.pollOnce(ctx)
	annotate(&s)
	return s, ctx.Err()
}

// pollOnce returns a picture without events and occupancy.
func (ac AdminClient) pollOnce(ctx context.Context) picture.State {
	ctx, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusTimeout)
	defer cancel()

	// Ask the launcher and all nodes in parallel. The poller records each reply, and p.picture merges them.
	p := newPoller(ctx, ac)
	p.tasks.Go(func() { p.queryLauncher() })
	for _, n := range ac.rpc.Directory().Present() {
		p.tasks.Go(func() {
			pulse, version, err := p.pulse(n.ID, 0, 0) // version 0 makes the node reply at once
			if err != nil {                            // a message may have been lost with its connection
				pulse, version, err = p.pulse(n.ID, 0, 0)
			}
			// A node measures its operation rates (pulse.Work) only while it has viewers, so ask again after it has had time to
			// do so. Version 0 means that the node has answered STATUS instead, which has no rates.
			if err == nil && pulse.Work == nil && version > 0 {
				_, _, _ = p.pulse(n.ID, version, rateWindow) // on failure, the first reply is used
			}
		})
	}
	p.tasks.Wait()
	return p.picture()
}

// WatchPicture calls show with the current picture, and again whenever it changes. It returns the error of ctx when that
// ends.
//
// State changes, such as a new leader, appear within a tenth of a second, and a node that falls silent within about two seconds.
// Metrics refresh once a second. Both take longer in a cluster of more than 100 nodes. show is called from one goroutine, and changes
// that occur while it runs are coalesced.
func (ac AdminClient) WatchPicture(ctx context.Context, show func(picture.State)) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	// The poller long-polls the nodes for their state. The collector gathers events and occupancy, which annotate adds.
	tasks, cancel := context.WithCancel(ctx)
	p := newPoller(tasks, ac)
	defer p.tasks.Wait()
	defer cancel()

	events := ac.startCollector(tasks, func() { // after a new event, refresh the launcher's report and show a new picture
		wait.Signal(p.needLauncher)
		wait.Signal(p.changed)
	})
	defer events.close()
	p.tasks.Go(p.pollLauncher)
	p.startPolling()
	p.awaitFirstRound()

	ticker := time.NewTicker(p.interval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		now := p.picture()
		events.annotate(&now)
		show(now)

		wait.Sleep(tasks, minPollDelay) // lets changes coalesce
		p.startPolling()                // for nodes that have joined since
		select {
		case <-p.changed:
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
