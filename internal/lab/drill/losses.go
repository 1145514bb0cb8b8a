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

// Under write-back, the node that holds a lease acknowledges writes from its cache, and may lose them before they reach the log.
// The checker excuses such a loss only within a history.Window: a period in which the node reported lost bytes, or in which its
// process may have died. This file finds those windows by polling each node. Times are stamps of the recorder's clock.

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

const (
	lossPollInterval = 100 * time.Millisecond
	lossPollTimeout  = time.Second // a late reply says no more than the next poll
	finalLossPolls   = 20          // attempts at the end before a node is considered gone
)

// monitorLosses polls every node for lost cached writes, which places each loss between two replies. A loss that a node does not
// report is not excused: it shows up in the clients' history and fails the drill. finish ends the polling, and returns the windows
// in which writes may have been lost.
func (r *run) monitorLosses(ctx context.Context) (finish func() []history.Window) {
	ctx = context.WithoutCancel(ctx) // an interrupted drill is checked too
	var wg sync.WaitGroup
	stop := make(chan struct{})
	seen := map[message.NodeID]*[]lossSample{} // each poller stores its node's samples here when it ends

	// Start a poller for each node, including those that join later.
	wg.Go(func() {
		if !r.cfg.WriteBack || r.cluster.Losses == nil {
			return
		}
		for {
			for _, n := range *r.work.nodes.Load() { // the current members
				if seen[n] == nil {
					samples := new([]lossSample)
					seen[n] = samples
					wg.Go(func() { *samples = r.pollLosses(ctx, stop, n) })
				}
			}
			if !sleepUnlessStopped(ctx, stop, lossPollInterval) {
				return
			}
		}
	})

	return func() (all []history.Window) {
		close(stop)
		wg.Wait()
		for n, samples := range seen {
			all = append(all, lossWindows(n, *samples, r.rec.Stamp())...)
		}
		return all
	}
}

// pollLosses polls a node until stop is closed. If the node is still a member, it then polls once more, with retries because a
// healed cluster may be slow. Of consecutive equal samples, it keeps only the first and the last.
func (r *run) pollLosses(ctx context.Context, stop <-chan struct{}, n message.NodeID) (all []lossSample) {
	poll := func() (heard bool) {
		ctx, cancel := context.WithTimeout(ctx, lossPollTimeout)
		defer cancel()
		asked := r.rec.Stamp()
		report, err := r.cluster.Losses(ctx, n)
		if err != nil {
			return false // dead, paused or cut off; it may report its losses later
		}

		// If the last two samples equal this one, this one replaces the last.
		if k := len(all); k > 1 && all[k-1].LossReport == report && all[k-2].LossReport == report {
			all = all[:k-1]
		}
		all = append(all, lossSample{asked, r.rec.Stamp(), report})
		return true
	}

	for sleepUnlessStopped(ctx, stop, lossPollInterval) {
		poll()
	}
	for range finalLossPolls {
		member := slices.Contains(*r.work.nodes.Load(), n)
		if !member || poll() {
			break
		}
		wait.Sleep(ctx, lossPollInterval)
	}
	return all
}

// lossWindows turns the samples of node n into windows. end is the time at which the polling ended. There is a window:
//   - between two samples whose sessions differ, because the node has restarted (Died and Sure);
//   - between two samples in which the lost bytes have grown;
//   - before the first sample and after the last, because the node may have died unobserved (Died).
//
// The checker excuses a loss in a window with Died only if a command stopped the node.
func lossWindows(n message.NodeID, all []lossSample, end int64) (out []history.Window) {
	if len(all) == 0 {
		return []history.Window{{Node: n, To: end, Died: true}}
	}

	for i, s := range all {
		// The first sample is compared with a made-up one of another session, which gives the window before it.
		before := lossSample{LossReport: LossReport{Session: s.Session - 1}}
		if i > 0 {
			before = all[i-1]
		}

		died := s.Session != before.Session
		if died {
			out = append(out, history.Window{Node: n, From: before.asked, To: s.answered, Died: true, Sure: i > 0})
			before.Lost = 0 // a new process counts from 0
		}
		if s.Lost > before.Lost {
			out = append(out, history.Window{Node: n, From: before.asked, To: s.answered})
		}
	}
	return append(out, history.Window{Node: n, From: all[len(all)-1].asked, To: end, Died: true})
}

// stops reports whether the command may end the process of node n.
func (c Command) stops(n message.NodeID) bool {
	switch c.Verb {
	case "kill all":
		return true
	case "kill", "disk full", "corrupt", "node remove":
		return c.Nodes[0].Node == n && !c.Memory
	}
	return false
}

// faultsOf describes the commands of a run for the checker.
func faultsOf(done []Done) []history.Fault {
	out := make([]history.Fault, len(done))
	for i, d := range done {
		out[i] = history.Fault{At: d.At, Until: d.Until, Text: d.Command.String(), Stops: d.Command.stops}
		if d.Err != nil {
			out[i].Details = d.Err.Error()
		}
	}
	return out
}
