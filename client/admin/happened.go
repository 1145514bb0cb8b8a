package admin

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/control"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	chronicleWait  = 10 * time.Second       // for a question to the launcher that waits for news
	chronicleRetry = time.Second            // after one that failed
	electionsEvery = 250 * time.Millisecond // at most
)

// witness hears what happens while somebody watches the cluster, and has the story of it. Its goroutines ask the launcher and
// the nodes; tell waits for nobody.
//
//	launcher's chronicle ──▶ listen ──┐
//	nodes' elections ──────▶ recall ──┴─▶ heard ──▶ tell ──▶ Picture.Events
//	                           ▲                     │ of a leader nobody has told yet
//	                           └──────── ask ────────┘
type witness struct {
	heap  AdminClient
	story picture.Story // of the one who calls tell
	ask   chan struct{} // elections have to be asked for
	wake  func()
	stop  context.CancelFunc
	wait  sync.WaitGroup

	first chan struct{} // closed by the first tell

	mu        sync.Mutex          // guards what follows
	chronicle []message.Happening // that tell has yet to take, and the same for the elections
	elections []message.Tenure
	leaders   []ledBy // as they were told last
	spaces    map[message.CompanyID]picture.Space
}

// witness begins to listen until close. wake is called, from any goroutine, when tell has something new; it must not wait.
func (h AdminClient) witness(ctx context.Context, wake func()) *witness {
	ctx, stop := context.WithCancel(ctx)
	w := &witness{heap: h, ask: make(chan struct{}, 1), wake: wake, stop: stop, first: make(chan struct{}), spaces: map[message.CompanyID]picture.Space{}}
	if h.backend.Launcher().Chronicle != nil {
		w.wait.Go(func() { w.listen(ctx) })
	}
	w.ask <- struct{}{} // for the past
	w.wait.Go(func() { w.recall(ctx) })
	w.wait.Go(func() { w.survey(ctx) })
	return w
}

func (w *witness) close() {
	w.stop()
	w.wait.Wait()
}

// listen asks the launcher for news, again and again.
func (w *witness) listen(ctx context.Context) {
	last := uint64(0)
	for ctx.Err() == nil {
		news, err := w.heap.backend.Launcher().Chronicle(ctx, last, chronicleWait)
		if err != nil {
			wait.Sleep(ctx, chronicleRetry)
			continue
		}
		if len(news) == 0 {
			continue
		}
		last = news[len(news)-1].Number
		w.mu.Lock()
		w.chronicle = append(w.chronicle, news...)
		if more := len(w.chronicle) - mostUntold; more > 0 {
			w.chronicle = w.chronicle[more:]
		}
		w.mu.Unlock()
		w.wake()
	}
}

// mostUntold bounds what waits for tell: a story keeps no more events.
const mostUntold = 1024

// recall asks the nodes about elections whenever it is told to.
func (w *witness) recall(ctx context.Context) {
	for {
		select {
		case <-w.ask:
		case <-ctx.Done():
			return
		}
		if all, err := w.heap.Elections(ctx); err == nil && len(all) > 0 {
			w.mu.Lock()
			w.elections = all
			w.mu.Unlock()
			w.wake()
		}
		wait.Sleep(ctx, electionsEvery)
	}
}

// filled puts into a picture how full the addresses are.
func filled(s *picture.State, spaces map[message.CompanyID]picture.Space) {
	for i := range s.Companies {
		if x, ok := spaces[s.Companies[i].ID]; ok {
			s.Companies[i].Space = &x
		}
	}
}

// tell puts into the next picture what happened, and how full the addresses are. Pictures come one after the other.
func (w *witness) tell(s *picture.State) {
	w.mu.Lock()
	chronicle, elections := w.chronicle, w.elections
	w.chronicle, w.elections = nil, nil
	filled(s, w.spaces)
	if w.leaders == nil {
		close(w.first)
	}
	w.leaders = leadersIn(s)
	w.mu.Unlock()
	w.story.Tell(s, chronicle, elections)
	if w.story.Behind(s) {
		wait.Signal(w.ask)
	}
}

// past asks for what has happened, while other questions are under way, and returns what puts it into a picture.
func (h AdminClient) past(all context.Context) (tell func(*picture.State)) {
	ctx, cancel := context.WithTimeout(all, rpc.StatusTimeout)
	var (
		chronicle []message.Happening
		elections []message.Tenure
		wait      sync.WaitGroup
	)
	if h.backend.Launcher().Chronicle != nil {
		wait.Go(func() { chronicle, _ = h.backend.Launcher().Chronicle(ctx, 0, 0) }) // without it there are still the elections
	}
	wait.Go(func() { elections, _ = h.Elections(ctx) })
	return func(s *picture.State) {
		wait.Wait()
		cancel()
		some, _ := turn(leadersIn(s), 0)
		ctx, cancel := context.WithTimeout(all, spaceFirst)
		filled(s, h.layouts(ctx, some))
		cancel()
		var y picture.Story
		y.Tell(s, chronicle, elections)
	}
}

// Chronicle says what has happened to nodes and links, like that of Control. Without a launcher it is Unsupported.
func (h AdminClient) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.Happening, error) {
	if h.backend.Launcher().Chronicle == nil {
		return nil, control.NoLauncher(message.New(message.CHRONICLE))
	}
	return h.backend.Launcher().Chronicle(ctx, after, wait)
}
