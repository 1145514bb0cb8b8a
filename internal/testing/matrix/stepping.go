package matrix

import (
	"context"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// stepRaft injects the fault `raft hold` into a company under load, which stops its timers and queues its messages. It then
// takes random steps, none of which may break Raft (STEPPING1 in package stepping): it delivers messages out of order, drops
// them, times out replicas, restarts nodes and cuts links.
func stepRaft(r *run) {
	id := shuffled(r.dice, r.directory().Companies)[0].ID
	r.fault("hold company %s", id)
	r.setHold(&id)
	defer r.setHold(nil)

	heal := func() {}
	taken := 0
	steps := 40 + r.dice.IntN(160)
	end := time.Now().Add(patience / 3)
	for ; steps > 0 && time.Now().Before(end); steps-- {
		ids := r.running()
		switch r.dice.IntN(60) {
		case 0:
			r.fault("power failure of node %s", ids[0])
			r.PowerOff(r.dice, ids[0])
			r.restart(ids[0])
		case 1:
			heal() // only one link is cut at a time
			r.fault("cut one way between node %s and node %s", ids[0], ids[1])
			// begin records the fault in the timeline, and calls the function both to inject it and to heal it.
			heal = r.truth.begin(fault{severed, ids[0], ids[1]}, func(on bool) {
				r.view(ids[0]).Links[ids[1]] = faults.Link{Cut: on}
				r.inject()
			})
		case 2, 3, 4, 5:
			time.Sleep(r.between(0, 300*time.Millisecond))
		default:
			taken += r.takeStep(id)
		}
	}

	heal()
	if taken == 0 {
		r.fail(history.Stuck, "no step in company %s has succeeded", id)
	}
	r.note("release company %s", id)
}

// setHold injects the fault `raft hold` for a company into all nodes, and records that in the timeline. nil ends it.
func (r *run) setHold(id *message.CompanyID) {
	r.truth.record(func(m *moment) {
		for n := range r.Nodes {
			r.view(n).Hold = id
		}
		r.inject()
		m.held = id
	})
}

// takeStep takes a random step, and returns 1 if it has succeeded and 0 otherwise. Most steps deliver the oldest message, so
// that Raft makes progress.
func (r *run) takeStep(id message.CompanyID) int {
	ctx, cancel := context.WithTimeout(r.ctx, patience/2)
	defer cancel()
	v, err := r.admin.RaftLogs(ctx, id, raftlog.View{}) // the company's replicas, and in Pending its queued messages
	if err != nil {
		return 0
	}

	a := stepping.Action{Do: stepping.Deliver}
	switch kind := r.dice.IntN(20); {
	case kind == 0 || len(v.Pending) == 0:
		a = stepping.Action{Do: stepping.Timeout, Node: oneOf(r.dice, v.Replicas...).Node}
	case kind < 3:
		a = stepping.Action{Do: stepping.Drop, IDs: []uint64{oneOf(r.dice, v.Pending...).ID}}
	case kind < 8: // deliver a random message instead
		a.IDs = []uint64{oneOf(r.dice, v.Pending...).ID}
	case kind < 10: // deliver everything that waits for one node
		a.Select = &stepping.Selection{To: []message.NodeID{oneOf(r.dice, v.Pending...).To}}
	}

	steps, err := r.admin.StepRaft(ctx, id, a)
	if err != nil {
		r.note("%s: %v", a.Do, err)
		return 0
	}
	r.note("%s: node %s %s", a.Do, steps[0].Node, steps[0].Text)
	return 1
}
