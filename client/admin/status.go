package admin

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"dmalloc/client/registers"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Status reports the health of the cluster, and what would repair it. It asks all nodes directly and in parallel, so it
// needs no majority and takes at most a second, plus a few round trips. The only error is that of ctx.
func (ac AdminClient) Status(ctx context.Context) (health.Report, error) {
	if err := scope.Refuse(ctx); err != nil {
		return health.Report{}, err
	}
	return health.Evaluate(ac.collectHealth(ctx)), ctx.Err()
}

// collectHealth gathers the reports of all nodes and the launcher, and caches the newest directory that it finds.
func (ac AdminClient) collectHealth(ctx context.Context) health.View {
	ask, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusTimeout)
	defer cancel()
	v := health.View{
		Statuses:  map[message.NodeID]message.NodeStatus{},
		Processes: map[message.NodeID]string{},
		Refusals:  map[message.NodeID]string{},
		Clocks:    map[message.NodeID]health.Clock{},
	}
	var (
		mu sync.Mutex // guards v and newest
		wg sync.WaitGroup
	)
	newest := ac.rpc.Directory()

	// Ask the launcher for the processes and faults, and find the lying replicas of signed registers.
	if ac.launcher.States != nil {
		wg.Go(func() {
			processes, _ := ac.launcher.States(ask) // on failure, the nodes' own reports are enough
			mu.Lock()
			defer mu.Unlock()
			for _, p := range processes {
				v.Processes[p.ID] = p.State
				v.Refusals[p.ID] = p.Refusal
			}
		})
	}
	if ac.launcher.Faults != nil {
		wg.Go(func() {
			faults, _ := ac.launcher.Faults(ask)
			mu.Lock()
			defer mu.Unlock()
			v.Faults = faults
		})
	}
	if newest.Settings.Signed {
		wg.Go(func() {
			liars := registers.KnownLiars(ask, ac.registers)
			mu.Lock()
			defer mu.Unlock()
			v.Liars = liars
		})
	}

	// At the same time, ask each node for its status and for its directory.
	probe := func(n message.NodeID) {
		s, clock, err := ac.probeNode(ask, n)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			v.Statuses[n] = s
			v.Clocks[n] = clock
		} else if v.Processes[n] == "" && strings.Contains(err.Error(), health.Opening) { // the node is still opening its files
			v.Processes[n] = "starting"
		}
	}
	for _, n := range newest.Present() {
		wg.Go(func() { probe(n.ID) })
		wg.Go(func() {
			d := ac.rpc.FetchDirectory(ask, n.ID) // nil unless it differs from the cached one
			mu.Lock()
			defer mu.Unlock()
			if d != nil && d.Epoch > newest.Epoch {
				ac.rpc.SetDirectory(d)
				// Also probe the nodes that only the newer directory lists. New nodes are always appended to Nodes.
				for _, added := range d.Nodes[min(len(newest.Nodes), len(d.Nodes)):] {
					wg.Go(func() { probe(added.ID) })
				}
				newest = d
			}
		})
	}
	wg.Wait()

	ac.rpc.SetDirectory(newest)
	v.Directory = newest
	return v
}

// probeNode fetches a node's status and estimates its clock offset. The node read its clock during the round trip, so the
// error is at most half of that time.
func (ac AdminClient) probeNode(ctx context.Context, n message.NodeID) (s message.NodeStatus, c health.Clock, err error) {
	var begin time.Time
	a, err := ac.rpc.CallTwice(ctx, n, func() *message.Message { // called again if the node is silent
		begin = time.Now()
		return message.New(message.STATUS)
	})
	if err != nil {
		return s, c, err
	}
	err = json.Unmarshal(a.Data, &s)

	half := time.Since(begin) / 2
	c = health.Clock{
		AheadMS:    s.TimeMS - begin.Add(half).UnixMilli(),
		WithinMS:   half.Milliseconds() + 1,
		Unmeasured: s.TimeMS == 0, // the node has not reported its time
	}
	return s, c, err
}

// Timeout returns a time limit that suits one command in this cluster: 5 seconds, or more if its elections, network or disks are
// slow. It is long enough for an election with one split vote.
func Timeout(ac AdminClient) time.Duration {
	ac.rpc.RefreshSlack() // the cluster may have become slower since the last request
	forElections := 5 * ac.rpc.Directory().Settings.ElectionTimeout()
	forLatency := (6 * ac.rpc.Slack()).Round(time.Second)
	return max(5*time.Second, forElections, forLatency)
}
