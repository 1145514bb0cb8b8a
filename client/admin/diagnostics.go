package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"dmalloc/client/registers"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// callHome sends a request to the user's node or, if that does not answer, to the next node that does. On return, m.Target is the
// node that got the request last. SQL uses callHome to choose the node that runs its query.
//
// If a node has not been heard from for a second, callHome first sends it a short probe, so that a dead node does not use up the
// timeout. The last node gets no probe, because there is no other to save the time for.
func (ac AdminClient) callHome(ctx context.Context, m *message.Message, timeout time.Duration) (*message.Message, error) {
	if n, ok := rpc.FixedNode(ctx); ok { // the caller has chosen a node with OnNode
		return ac.rpc.AskNode(ctx, n, m)
	}

	d := ac.rpc.Directory()
	var lastErr error
	nodes := d.From(ac.rpc.FirstNode()) // all nodes in ring order, the user's first
	for i := range nodes {
		n := nodes[i].ID
		hasFallback := i+1 < len(nodes)
		if hasFallback && time.Since(ac.rpc.LastHeard(n)) > time.Second {
			probe, err := ac.rpc.Call(ctx, n, message.New(message.TEST), rpc.StatusWait)
			if err != nil || probe.Status != message.Done {
				lastErr = err
				continue
			}
		}

		reply, err := ac.rpc.Call(ctx, n, m, timeout)
		if err == nil {
			if i > 0 {
				ac.rpc.Notify(fmt.Sprintf("node %s is unreachable; showing the result from node %s", ac.rpc.Config.Home, n))
			}
			return reply, reply.Err()
		}
		lastErr = err
		if ctx.Err() != nil {
			break
		}
	}

	if errors.Is(lastErr, context.DeadlineExceeded) {
		return nil, message.Errorf(message.Timeout,
			"node %s did not respond in time; request less data, or allow more time with `set timeout`", ac.rpc.Config.Home)
	}
	return nil, message.Errorf(message.Unavailable, "no node is reachable: %v", lastErr)
}

// SQL runs a read-only query on the page table of the user's node, which records what is or was stored on that node. Numbers
// in the rows have type json.Number. A query that needs the allocations may have to wait until the node has loaded them.
func (ac AdminClient) SQL(ctx context.Context, query string) (message.Rows, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Rows{}, err
	}

	// The query is a task (task.go): the node reports its progress, and finishTask polls until the result is ready. finishTask
	// takes over the outcome of the first request, including its error.
	var rows message.Rows
	m := newTask(message.SQL)
	m.Data = []byte(query)
	step, cancel := wait.Step(ctx)
	reply, err := ac.callHome(step, m, 10*time.Second)
	cancel()
	reply, err = ac.finishTask(ctx, m, reply, err, func(progress *message.Message) error {
		wait.Report(ctx, "%s", progress.Text) // shows it to the user
		return nil
	})
	switch {
	case errors.Is(err, errStalled):
		err = message.Errorf(message.Timeout, "the query timed out; narrow it, or use a longer timeout")
	case errors.Is(err, rpc.ErrSilent):
		err = message.Errorf(message.Unavailable, "node %s is unreachable", m.Target)
	}
	if err != nil {
		return rows, err
	}

	// Warn the caller about companies without a leader, because the node's copies of them may be out of date. m.Target is the
	// node that ran the query.
	if l := listing.From(ctx); l != nil { // the caller collects warnings about incomplete results
		for _, r := range ac.rpc.NodeStatus(ctx, m.Target).Replicas {
			if r.Leader == nil {
				l.MarkStale(r.Company)
			}
		}
	}

	decoder := json.NewDecoder(bytes.NewReader(reply.Data))
	decoder.UseNumber() // SQLite's integers have 64 bits, a float64 keeps 53
	err = decoder.Decode(&rows)
	return rows, err
}

// Stats returns the counters and latencies of all nodes that answer, sorted by node ID.
func (ac AdminClient) Stats(ctx context.Context) ([]message.NodeStats, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	// Only the client knows how many rounds its register reads took. Report those counts to a node first, so that the result has
	// them.
	oneRound, twoRounds := registers.TakeReadCounts(ac.registers)
	if oneRound+twoRounds > 0 {
		m := message.New(message.STATS)
		m.SetReadCounts(oneRound, twoRounds)
		nodes := ac.rpc.Directory().From(ac.rpc.FirstNode())
		_, _ = ac.rpc.Call(ctx, nodes[0].ID, m, rpc.StatusWait) // on failure, only these counts are lost
	}

	var all []message.NodeStats
	ac.rpc.Broadcast(ctx, message.STATS, func(_ message.NodeID, reply *message.Message) {
		var s message.NodeStats
		if json.Unmarshal(reply.Data, &s) == nil {
			all = append(all, s)
		}
	})

	// Tell the caller which nodes are missing from the result, unless it has asked for only one node (OnNode). If ctx collects no
	// such warnings, listing.From returns nil, and OmitNode does nothing.
	_, fixed := rpc.FixedNode(ctx)
	for _, n := range ac.rpc.Directory().Present() {
		answered := slices.ContainsFunc(all, func(s message.NodeStats) bool { return s.Node == n.ID })
		if !fixed && !answered {
			listing.From(ctx).OmitNode(n.ID)
		}
	}

	sort.Slice(all, func(i, j int) bool { return all[i].Node < all[j].Node })
	if len(all) == 0 {
		return nil, message.Errorf(message.Unavailable, "no node is reachable")
	}
	return all, ctx.Err()
}
