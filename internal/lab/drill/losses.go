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

// LossReport is a node's report on the writes that it cached as a lease holder.
type LossReport struct {
	Session uint64 // increases with every start of its process
	Lost    uint64 // cached bytes that it failed to write back since it started
}

// lossSample is one report, with the recorder's stamps of the request and the reply.
type lossSample struct {
	asked, answered int64
	LossReport
}

// lossMonitor polls every node for lost cached writes, which places each loss between two replies. A loss that a node does not
// report is not excused: it shows up in the clients' history and fails the drill.
type lossMonitor struct {
	ask   func(ctx context.Context, n message.NodeID) (LossReport, error)
	rec   *history.Recorder
	nodes func() []message.NodeID // returns the current members

	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex
	seen map[message.NodeID][]lossSample // only the first and last of each run of equal samples
}

const (
	lossPollInterval = 100 * time.Millisecond
	lossPollTimeout  = time.Second // a late reply says no more than the next poll
	finalLossPolls   = 20          // attempts at the end before a node is considered gone
)

// start polls each node in its own goroutine, until stop is called.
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

// follow polls one node until ctx ends.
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
		return false // dead, paused or cut off; it may report its losses later
	}
	s.answered, s.LossReport = w.rec.Stamp(), h
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.seen[n]
	if k := len(all); k > 1 && all[k-1].LossReport == h && all[k-2].LossReport == h {
		all[k-1] = s
		return true
	}
	w.seen[n] = append(all, s)
	return true
}

// stop ends the polling and polls each node once more, with retries because a healed cluster may be slow. It returns the windows in
// which writes may have been lost.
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

// lossWindows returns the windows between two samples in which a node restarted or reported more lost bytes. The times before the
// first sample and after the last were not observed, so the node may have died in them.
func lossWindows(n message.NodeID, all []lossSample, end int64) (out []history.Window) {
	if len(all) == 0 {
		return []history.Window{{Node: n, To: end, Died: true}}
	}
	for i, s := range all {
		before := lossSample{LossReport: LossReport{Session: s.Session - 1}} // it may have restarted before the first sample
		if i > 0 {
			before = all[i-1]
		}
		died := s.Session != before.Session
		if died {
			out = append(out, history.Window{Node: n, From: before.asked, To: s.answered, Died: true, Sure: i > 0}) // excuses a loss only if a command stopped the node
			before.Lost = 0
		}
		if s.Lost > before.Lost {
			out = append(out, history.Window{Node: n, From: before.asked, To: s.answered})
		}
	}
	return append(out, history.Window{Node: n, From: all[len(all)-1].asked, To: end, Died: true})
}

// stops reports whether the command may end the process of node n.
func (c Command) stops(n message.NodeID) bool {
	return c.Verb == "kill all" || (c.Verb == "kill" || c.Verb == "disk full" || c.Verb == "corrupt" || c.Verb == "node remove") && c.Nodes[0].Node == n
}

// faultsOf describes the commands of a run for the checker.
func faultsOf(done []Done) []history.Fault {
	out := make([]history.Fault, len(done))
	for i, d := range done {
		out[i] = history.Fault{At: d.At, Until: d.Until, Text: d.Command.String(), Details: d.note(), Stops: d.Command.stops}
	}
	return out
}
