package admin

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/health"
	"dmalloc/internal/core/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	pictureEvery  = time.Second           // between two numbers from a node
	picturePause  = 50 * time.Millisecond // between two questions to a node, and between two pictures
	pictureGrace  = time.Second           // that an answer may take longer than it was asked to
	pictureRepeat = 300 * time.Millisecond
)

// watcher hears what nodes and launcher say, for one viewer.
//
//	follow ── a goroutine for each node: PULSE, one after the other ──┐
//	followLauncher ── processes and faults, once a second ────────────┴─▶ told ──▶ state
//
// All goroutines end with ctx, and tasks waits for them.
type watcher struct {
	h     AdminClient
	ctx   context.Context
	every time.Duration
	tasks sync.WaitGroup
	news  chan struct{} // one token: something has happened, and not only numbers have changed
	heard chan struct{} // one token: somebody has answered, or cannot be reached
	order chan struct{} // one token: the launcher is to be asked now

	mu       sync.Mutex // guards what follows
	told     picture.Told
	tried    map[message.NodeID]bool
	followed map[message.NodeID]bool
	launched bool // the launcher was asked, if there is one
}

func newWatcher(ctx context.Context, h AdminClient) *watcher {
	w := &watcher{h: h, ctx: ctx, news: make(chan struct{}, 1), heard: make(chan struct{}, 1), order: make(chan struct{}, 1),
		tried: map[message.NodeID]bool{}, followed: map[message.NodeID]bool{}, launched: h.backend.Launcher().States == nil && h.backend.Launcher().Faults == nil}
	w.every = max(pictureEvery, time.Duration(len(h.backend.Directory().Present()))*pictureEvery/100)
	w.told.Fresh = (w.every + 2*time.Second).Milliseconds()
	return w
}

// follow has each node of the directory followed.
func (w *watcher) follow() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range w.h.backend.Directory().Present() {
		if !w.followed[n.ID] {
			w.followed[n.ID] = true
			w.tasks.Go(func() { w.node(n.ID) })
		}
	}
}

// node follows a node until it leaves the cluster. One answer that fails to come may have been lost: only after a second one the
// node is silent.
func (w *watcher) node(n message.NodeID) {
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.told.Silent(n)
		delete(w.followed, n) // it may come back
	}()
	var seen uint64
	failed := 0
	for {
		if d := w.h.backend.Directory().Node(n); d == nil || d.Gone {
			return
		}
		_, news, err := w.ask(n, seen, w.every)
		if w.ctx.Err() != nil {
			return
		}
		delay := picturePause
		if err == nil {
			failed = 0
			if news != seen {
				wait.Signal(w.news)
			}
			if news == 0 { // an older program
				delay = w.every
			}
		} else if failed++; failed > 1 {
			delay = pictureRepeat
		}
		if seen = news; failed != 1 {
			w.mu.Lock()
			if failed > 1 {
				w.told.Silent(n)
			}
			w.tried[n] = true
			w.mu.Unlock()
			wait.Signal(w.heard)
		}
		if failed == 1 || failed == 2 {
			wait.Signal(w.order)
			wait.Signal(w.news)
		}
		if !wait.Sleep(w.ctx, delay) {
			return
		}
	}
}

// ask has a node say how it is: at once if something has happened since the news that was seen last, otherwise after a while.
// The next question names the news of this answer; 0 stands for none, as older programs have none.
func (w *watcher) ask(n message.NodeID, seen uint64, wait time.Duration) (p message.Pulse, news uint64, err error) {
	m := message.New(message.PULSE)
	m.Value, m.Size = seen, uint64(wait.Milliseconds())
	if seen == 0 {
		wait = 0
	}
	begin := time.Now()
	a, err := w.h.backend.Call(w.ctx, n, m, wait+pictureGrace)
	if err == nil {
		err = a.Err()
	}
	var clock health.Clock
	switch message.CodeOf(err) {
	case message.Done:
		if err = json.Unmarshal(a.Data, &p); err == nil {
			news = a.Value
			half := (time.Since(begin) - time.Duration(p.HeldMS)*time.Millisecond) / 2
			clock = health.Clock{AheadMS: p.TimeMS - time.Now().Add(-half).UnixMilli(), WithinMS: half.Milliseconds() + 1}
		}
	case message.InvalidArgument, message.Unsupported, message.Busy:
		var ok bool
		if p.NodeStatus, clock, ok = w.h.howAreYou(w.ctx, n); ok {
			err = nil
		}
	}
	if err == nil && p.Epoch > w.h.backend.Directory().Epoch {
		w.h.backend.SetDirectory(rpc.FetchDirectory(w.ctx, w.h.backend, n))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.told.Hear(time.Now().UnixMilli(), p, clock)
	}
	return p, news, err
}

// followLauncher asks what became of processes and which faults last: once a second, and at once when a node falls silent.
func (w *watcher) followLauncher() {
	if w.launched {
		return
	}
	for {
		if w.askLauncher() {
			wait.Signal(w.news)
		}
		if !wait.Sleep(w.ctx, picturePause) {
			return
		}
		timer := time.NewTimer(w.every)
		select {
		case <-timer.C:
		case <-w.order:
		case <-w.ctx.Done():
		}
		timer.Stop()
	}
}

// askLauncher says whether something has changed.
func (w *watcher) askLauncher() bool {
	ctx, cancel := context.WithTimeout(w.ctx, rpc.StatusTimeout)
	defer cancel()
	var (
		processes map[message.NodeID]string
		faults    []health.Fault
		both      sync.WaitGroup
	)
	if w.h.backend.Launcher().States != nil {
		both.Go(func() {
			nodes, err := w.h.backend.Launcher().States(ctx)
			if err != nil {
				return // there are still the nodes' own words
			}
			processes = map[message.NodeID]string{}
			for _, p := range nodes {
				processes[p.ID] = p.State
			}
		})
	}
	if w.h.backend.Launcher().Faults != nil {
		both.Go(func() { faults, _ = w.h.backend.Launcher().Faults(ctx) })
	}
	both.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.launched = true
	wait.Signal(w.heard)
	return w.told.Launched(w.h.backend.Launcher().States != nil, processes, faults)
}
