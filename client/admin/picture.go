package admin

import (
	"context"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/picture"
	"dmalloc/internal/sys/wait"
)

// pictureWindow is over how long Picture counts operations, if nobody else does at that time.
const pictureWindow = 250 * time.Millisecond

// Picture is what people see of a cluster, all at one moment: what the web page and `dmalloc top` draw. Like Status it needs no
// majority and takes a second at most. The only error is that of ctx.
func (h AdminClient) Picture(ctx context.Context) (picture.State, error) {
	if err := scope.Refuse(ctx); err != nil {
		return picture.State{}, err
	}
	tell := h.past(ctx)
	s := h.present(ctx)
	tell(&s)
	return s, ctx.Err()
}

// present is the picture without what happened.
func (h AdminClient) present(ctx context.Context) picture.State {
	ctx, cancel := context.WithTimeout(ctx, rpc.StatusTimeout)
	defer cancel()
	w := newWatcher(ctx, h)
	w.tasks.Go(func() { w.askLauncher() })
	for _, n := range h.backend.Directory().Present() {
		w.tasks.Go(func() {
			p, news, err := w.ask(n.ID, 0, 0)
			if err != nil { // a message may have been lost with its connection
				p, news, err = w.ask(n.ID, 0, 0)
			}
			if err == nil && p.Work == nil && news > 0 {
				_, _, _ = w.ask(n.ID, news, pictureWindow) // without an answer the first one stands
			}
		})
	}
	w.tasks.Wait()
	return w.state()
}

// WatchPicture shows the cluster's picture at once, and again whenever it changes, until ctx ends; it returns the error of ctx.
// News, such as another leader, is shown within a tenth of a second, and numbers once a second; in a cluster of more than 100
// nodes they come more slowly. It calls show from one goroutine. While show runs, changes are gathered.
func (h AdminClient) WatchPicture(ctx context.Context, show func(picture.State)) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	tasks, cancel := context.WithCancel(ctx)
	w := newWatcher(tasks, h)
	defer w.tasks.Wait()
	defer cancel()
	past := h.witness(tasks, func() {
		wait.Signal(w.order)
		wait.Signal(w.news)
	})
	defer past.close()
	w.tasks.Go(w.followLauncher)
	w.follow()
	w.gather()
	numbers := time.NewTicker(w.every)
	defer numbers.Stop()
	for ctx.Err() == nil {
		now := w.state()
		past.tell(&now)
		show(now)
		wait.Sleep(tasks, picturePause)
		w.follow()
		select {
		case <-w.news:
		case <-numbers.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// gather waits until all nodes have told how they are, but no longer than Status would.
func (w *watcher) gather() {
	timer := time.NewTimer(rpc.StatusTimeout)
	defer timer.Stop()
	for !w.complete() {
		select {
		case <-w.heard:
		case <-timer.C:
			return
		case <-w.ctx.Done():
			return
		}
	}
}

// state is the picture of this moment.
func (w *watcher) state() picture.State {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.told.State(time.Now().UnixMilli(), w.h.backend.Directory())
}

// complete says whether there is nobody left to wait for: each node has answered, or cannot be reached.
func (w *watcher) complete() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range w.h.backend.Directory().Present() {
		if !w.tried[n.ID] {
			return false
		}
	}
	return w.launched
}
