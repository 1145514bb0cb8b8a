package admin

import (
	"context"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/picture"
	"dmalloc/internal/sys/wait"
)

// rateWindow is over how long Picture counts operations, if nobody else does at that time.
const rateWindow = 250 * time.Millisecond

// Picture is what people see of a cluster, all at one moment: what the web page and `dmalloc top` draw. Like Status it needs no
// majority and takes a second at most. The only error is that of ctx.
func (ac AdminClient) Picture(ctx context.Context) (picture.State, error) {
	if err := scope.Refuse(ctx); err != nil {
		return picture.State{}, err
	}
	annotate := ac.collectOnce(ctx)
	s := ac.pollOnce(ctx)
	annotate(&s)
	return s, ctx.Err()
}

// pollOnce is the picture without what happened.
func (ac AdminClient) pollOnce(ctx context.Context) picture.State {
	ctx, cancel := context.WithTimeout(ctx, rpc.StatusTimeout)
	defer cancel()
	p := newPoller(ctx, ac)
	p.tasks.Go(func() { p.queryLauncher() })
	for _, n := range ac.backend.Directory().Present() {
		p.tasks.Go(func() {
			pulse, version, err := p.pulse(n.ID, 0, 0)
			if err != nil { // a message may have been lost with its connection
				pulse, version, err = p.pulse(n.ID, 0, 0)
			}
			if err == nil && pulse.Work == nil && version > 0 {
				_, _, _ = p.pulse(n.ID, version, rateWindow) // without an answer the first one stands
			}
		})
	}
	p.tasks.Wait()
	return p.picture()
}

// WatchPicture shows the cluster's picture at once, and again whenever it changes, until ctx ends; it returns the error of ctx.
// News, such as another leader, is shown within a tenth of a second, and numbers once a second; in a cluster of more than 100
// nodes they come more slowly. It calls show from one goroutine. While show runs, changes are gathered.
func (ac AdminClient) WatchPicture(ctx context.Context, show func(picture.State)) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	tasks, cancel := context.WithCancel(ctx)
	p := newPoller(tasks, ac)
	defer p.tasks.Wait()
	defer cancel()
	events := ac.startCollector(tasks, func() {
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
		wait.Sleep(tasks, minPollDelay)
		p.startPolling()
		select {
		case <-p.changed:
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
