package drill

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Holding is what a node says of itself as a holder of leases.
type Holding struct {
	Session uint64 // grows with every start of its process
	Lost    uint64 // bytes that it absorbed and could not write back, since it started
}

// sight is one answer, with the stamps of the question and of the answer.
type lossSample struct {
	asked, answered int64
	Holding
}

// watcher asks every node again and again what it has lost, so that a loss is known to lie between two answers. What a
// node does not say is no loss: then the clients' calls tell of it, and the drill fails.
type lossMonitor struct {
	ask   func(ctx context.Context, n message.NodeID) (Holding, error)
	rec   *history.Recorder
	nodes func() []message.NodeID // that there are

	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex
	seen map[message.NodeID][]lossSample // only the first, and those that differ from the one before, with that one
}

const (
	lossPollInterval = 100 * time.Millisecond
	lossPollTimeout  = time.Second // for one answer; one that is later says as much as the next
	finalLossPolls   = 20          // at the end, until a node is taken to be gone
)

// watch begins to ask, one goroutine a node, until stop.
func (w *lossMonitor) start(ctx context.Context) {
	ctx, w.cancel = context.WithCancel(ctx)
	w.seen = map[message.NodeID][]lossSample{}
	w.wg.Go(func() {
		var under []message.NodeID
		for {
			for _, n := range w.nodes() {
				if !slices.Contains(under, n) {
					under = append(under, n)
					w.mu.Lock()
					w.seen[n] = nil // it may never answer
					w.mu.Unlock()
					w.wg.Go(func() { w.follow(ctx, n) })
				}
			}
			if !wait.Sleep(ctx, lossPollInterval) {
				return
			}
		}
	})
}

// follow asks one node until ctx ends.
func (w *lossMonitor) follow(ctx context.Context, n message.NodeID) {
	for wait.Sleep(ctx, lossPollInterval) {
		w.poll(ctx, n)
	}
}

func (w *lossMonitor) poll(ctx context.Context, n message.NodeID) (heard bool) {
	ctx, cancel := context.WithTimeout(ctx, lossPollTimeout)
	defer cancel()
	s := lossSample{asked: w.rec.Stamp()}
	h, err := w.ask(ctx, n)
	if err != nil {
		return false // dead, frozen or cut off: what it has lost meanwhile it says later, if ever
	}
	s.answered, s.Holding = w.rec.Stamp(), h
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.seen[n]
	if k := len(all); k > 1 && all[k-1].Holding == h && all[k-2].Holding == h {
		all[k-1] = s
		return true
	}
	w.seen[n] = append(all, s)
	return true
}

// stop ends the asking and asks once more: now all is healed, but may be slow. It returns the windows in which something
// was lost.
func (w *lossMonitor) stop(ctx context.Context) []history.Window {
	w.cancel()
	w.wg.Wait()
	var wg sync.WaitGroup
	for _, n := range w.nodes() {
		wg.Go(func() {
			for tries := 0; tries < finalLossPolls && !w.poll(ctx, n) && wait.Sleep(ctx, lossPollInterval); tries++ {
			}
		})
	}
	wg.Wait()
	var out []history.Window
	for n, all := range w.seen {
		out = append(out, lossWindows(n, all, w.rec.Stamp())...)
	}
	return out
}

// windows are those that a node's answers show: between two of them its process was another, or it had lost more. What
// was before the first and after the last nobody heard.
func lossWindows(n message.NodeID, all []lossSample, end int64) (out []history.Window) {
	if len(all) == 0 {
		return []history.Window{{Node: n, To: end, Died: true}}
	}
	for i, s := range all {
		before := lossSample{Holding: Holding{Session: s.Session - 1}} // there may have been another process
		if i > 0 {
			before = all[i-1]
		}
		died := s.Session != before.Session
		if died {
			out = append(out, history.Window{Node: n, From: before.asked, To: s.answered, Died: true, Sure: i > 0}) // of use only if a command stopped it
			before.Lost = 0
		}
		if s.Lost > before.Lost {
			out = append(out, history.Window{Node: n, From: before.asked, To: s.answered})
		}
	}
	return append(out, history.Window{Node: n, From: all[len(all)-1].asked, To: end, Died: true})
}

// stops says whether the command ends a node's process, or may.
func (c Command) stops(n message.NodeID) bool {
	return c.Verb == "kill all" || (c.Verb == "kill" || c.Verb == "disk full" || c.Verb == "corrupt" || c.Verb == "node remove") && c.Who[0].Node == n
}

// faultsOf describes the commands of a run for the checker.
func faultsOf(done []Done) []history.Fault {
	out := make([]history.Fault, len(done))
	for i, d := range done {
		out[i] = history.Fault{At: d.At, Until: d.Until, Text: d.Command.String(), Details: d.note(), Stops: d.Command.stops}
	}
	return out
}
