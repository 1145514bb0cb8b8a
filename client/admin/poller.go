package admin

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"dmalloc/client/control"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	pulseInterval   = time.Second           // between two metric updates from a node
	minPollDelay    = 50 * time.Millisecond // between two polls of a node, and between two pictures
	pulseGrace      = time.Second           // how much later than requested a reply may arrive
	pulseRetryDelay = 300 * time.Millisecond
)

// poller keeps the latest report of every node and of the launcher, on behalf of one viewer (a call of WatchPicture). It asks
// each node with PULSE, a long poll: the node holds the request until its state changes, or until pollTime has passed.
//
//	pollNode, one goroutine per node: PULSE ───────────┐
//	pollLauncher: processes and faults, once a second ─┴─▶ reports ──▶ picture
//
// A pulse is the reply to PULSE. A picture (picture.State) is the summary of all reports that the viewer displays.
//
// All goroutines end with ctx, and tasks waits for them.
type poller struct {
	admin    AdminClient
	ctx      context.Context
	interval time.Duration // between two pictures if nothing changes, and between two queries to the launcher
	pollTime time.Duration // how long a node may hold a poll; a paused node is noticed pulseGrace later
	tasks    sync.WaitGroup

	// Each of these channels holds at most one pending signal.
	changed      chan struct{} // to the viewer: a state has changed, as opposed to mere metrics, so a new picture is due
	responded    chan struct{} // to awaitFirstRound: a node or the launcher has answered or proved unreachable
	needLauncher chan struct{} // from pollNode to pollLauncher: query the launcher now

	mu            sync.Mutex              // guards what follows
	reports       picture.Collector       // the latest report of each node and of the launcher
	tried         map[message.NodeID]bool // the nodes that have answered or proved unreachable
	polling       map[message.NodeID]bool // the nodes for which pollNode is running
	launcherTried bool                    // the launcher has been queried, or there is none
}

func newPoller(ctx context.Context, ac AdminClient) *poller {
	noLauncher := ac.launcher.States == nil && ac.launcher.Faults == nil
	p := &poller{
		admin:         ac,
		ctx:           ctx,
		changed:       make(chan struct{}, 1),
		responded:     make(chan struct{}, 1),
		needLauncher:  make(chan struct{}, 1),
		tried:         map[message.NodeID]bool{},
		polling:       map[message.NodeID]bool{},
		launcherTried: noLauncher,
	}

	// In a large cluster, each node is polled less often, so that a viewer gets about 100 replies per pulseInterval.
	nodes := len(ac.rpc.Directory().Present())
	p.pollTime = max(pulseInterval/2, time.Duration(nodes)*pulseInterval/100)
	p.interval = max(pulseInterval, p.pollTime)
	// A node's report counts as fresh until the reply to the next poll is overdue.
	p.reports.Fresh = (p.pollTime + pulseGrace + ac.rpc.Slack()).Milliseconds()
	return p
}

// startPolling starts pollNode for each node in the directory that is not being polled yet.
func (p *poller) startPolling() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.admin.rpc.Directory().Present() {
		if !p.polling[n.ID] {
			p.polling[n.ID] = true
			p.tasks.Go(func() { p.pollNode(n.ID) })
		}
	}
}

// pollNode polls a node until it leaves the cluster. A single reply may get lost, so the node counts as unreachable only
// after two failures in a row, or when its last report is no longer fresh.
//
//	outcome of a poll             the node's report   the next poll follows after
//	a reply to PULSE              is replaced         minPollDelay
//	a reply to STATUS (see pulse) is replaced         p.interval
//	the first failure             stays               minPollDelay
//	each further failure          is discarded        pulseRetryDelay
func (p *poller) pollNode(n message.NodeID) {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reports.Silent(n)  // discards its report
		delete(p.polling, n) // it may come back
	}()

	var seen uint64 // the version of the node's state in the last reply
	failures := 0   // consecutive failed polls
	for {
		if d := p.admin.rpc.Directory().Node(n); d == nil || d.Gone {
			return
		}
		_, version, err := p.pulse(n, seen, p.pollTime)
		if p.ctx.Err() != nil {
			return
		}

		// Decide when to poll next. After an error, version is 0, so the node answers the next poll at once.
		delay := minPollDelay
		if err == nil {
			failures = 0
			if version != seen {
				wait.Signal(p.changed)
			}
			if version == 0 { // the node has answered STATUS, which is not a long poll
				delay = p.interval
			}
		} else {
			failures++
		}
		seen = version

		unreachable := failures > 1
		if unreachable {
			delay = pulseRetryDelay
		}
		if err == nil || unreachable { // the node's state is known now, which awaitFirstRound waits for
			p.mu.Lock()
			if unreachable {
				p.reports.Silent(n)
			}
			p.tried[n] = true
			p.mu.Unlock()
			wait.Signal(p.responded)
		}

		// The node has just fallen silent (the first failure), or has just become unreachable (the second). The launcher may know
		// why, and the viewer needs a new picture. Further failures change nothing.
		if failures == 1 || failures == 2 {
			wait.Signal(p.needLauncher)
			wait.Signal(p.changed)
		}
		if !wait.Sleep(p.ctx, delay) {
			return
		}
	}
}

// pulse makes one long-poll request, and records the reply in p.reports. The node replies at once if its state is newer than
// version seen, and otherwise after wait. The caller passes the returned version to the next call. If the node is busy, pulse
// falls back to STATUS and returns version 0.
func (p *poller) pulse(n message.NodeID, seen uint64, wait time.Duration) (pulse message.Pulse, version uint64, err error) {
	m := message.New(message.PULSE)
	message.Set(m, message.PulseRequest{After: seen, WaitMS: uint64(wait.Milliseconds())})
	if seen == 0 {
		wait = 0 // a node answers the first poll at once
	}

	begin := time.Now()
	a, err := p.admin.rpc.Call(p.ctx, n, m, wait+pulseGrace)
	if err == nil {
		err = a.Err()
	}

	// Decode the pulse, and estimate how far the node's clock is from ours.
	var clock health.Clock
	switch message.CodeOf(err) {
	case message.Done:
		if err = json.Unmarshal(a.Data, &pulse); err == nil {
			version = a.Value
			// The node read its clock about half a round trip ago. The time for which it held the poll is not part of the trip.
			held := time.Duration(pulse.HeldMS) * time.Millisecond
			halfTrip := (time.Since(begin) - held) / 2
			localMS := time.Now().Add(-halfTrip).UnixMilli()
			clock = health.Clock{AheadMS: pulse.TimeMS - localMS, WithinMS: halfTrip.Milliseconds() + 1}
		}
	case message.Busy:
		pulse.NodeStatus, clock, err = p.admin.probeNode(p.ctx, n)
	}

	if err == nil && pulse.Epoch > p.admin.rpc.Directory().Epoch { // the node has a newer directory
		p.admin.rpc.SetDirectory(p.admin.rpc.FetchDirectory(p.ctx, n))
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.reports.Hear(time.Now().UnixMilli(), pulse, clock)
	}
	return pulse, version, err
}

// pollLauncher fetches the process states and active faults once per interval, and immediately when needLauncher is
// signalled.
func (p *poller) pollLauncher() {
	if p.launcherTried { // before the first query, this means that there is no launcher
		return
	}
	for {
		if p.queryLauncher() {
			wait.Signal(p.changed)
		}
		if !wait.Sleep(p.ctx, minPollDelay) {
			return
		}
		timer := time.NewTimer(p.interval)
		select {
		case <-timer.C:
		case <-p.needLauncher:
		case <-p.ctx.Done():
		}
		timer.Stop()
	}
}

// queryLauncher fetches the process states and active faults, and reports whether they have changed.
func (p *poller) queryLauncher() bool {
	ctx, cancel := p.admin.rpc.WithTimeout(p.ctx, rpc.StatusTimeout)
	defer cancel()
	var (
		processes map[message.NodeID]string
		faults    []health.Fault
		wg        sync.WaitGroup

		statesErr, faultsErr error
	)

	if p.admin.launcher.States != nil {
		wg.Go(func() {
			var nodes []control.Node
			nodes, statesErr = p.admin.launcher.States(ctx)
			if statesErr != nil {
				return // the nodes' own reports are enough
			}
			processes = map[message.NodeID]string{}
			for _, n := range nodes {
				processes[n.ID] = n.State
			}
		})
	}
	if p.admin.launcher.Faults != nil {
		wg.Go(func() { faults, faultsErr = p.admin.launcher.Faults(ctx) })
	}
	wg.Wait()

	p.mu.Lock()
	defer p.mu.Unlock()
	p.launcherTried = true
	wait.Signal(p.responded)

	// A cluster of standalone nodes has no launcher, and refuses both queries as Unsupported.
	refused := message.CodeOf(statesErr) == message.Unsupported && message.CodeOf(faultsErr) == message.Unsupported
	hasLauncher := p.admin.launcher.States != nil && !refused
	return p.reports.Launched(hasLauncher, processes, faults) // records them, and reports whether they have changed
}

// awaitFirstRound waits for firstRoundDone, but no longer than Status would.
func (p *poller) awaitFirstRound() {
	timer := time.NewTimer(rpc.StatusTimeout + p.admin.rpc.Slack())
	defer timer.Stop()
	for !p.firstRoundDone() {
		select {
		case <-p.responded:
		case <-timer.C:
			return
		case <-p.ctx.Done():
			return
		}
	}
}

// picture builds a picture from the reports received so far.
func (p *poller) picture() picture.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reports.State(time.Now().UnixMilli(), p.admin.rpc.Directory())
}

// firstRoundDone reports whether the launcher and every node have answered or proved unreachable.
func (p *poller) firstRoundDone() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.admin.rpc.Directory().Present() {
		if !p.tried[n.ID] {
			return false
		}
	}
	return p.launcherTried
}
