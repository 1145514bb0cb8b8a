package matrix

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/message"
)

// election is how long the consequences of a fault may depose a leader after the fault has ended.
const election = time.Second

// pass lets time pass. Meanwhile it injects background faults, moves slots and checks views.
func (r *run) pass(d time.Duration) {
	end := time.Now().Add(d)
	for time.Now().Before(end) {
		// Replace the previous background fault with a new one, a slot move, or nothing.
		ids := r.running()
		r.calm()
		switch kind := r.dice.IntN(4); {
		case len(ids) < 2: // a single node gets no background faults
		case kind == 0:
			r.fault("node %s loses replies", ids[0])
			r.view(ids[0]).DropReplies = 0.3
		case kind == 1: // not so slow that a leader is deposed
			delay := r.between(5*time.Millisecond, 30*time.Millisecond)
			r.fault("the links from node %s are slow by %v", ids[0], delay)
			for _, other := range ids[1:] {
				r.view(ids[0]).Links[other] = faults.Link{Cut: r.view(ids[0]).Links[other].Cut, Delay: delay}
			}
		case kind == 2 && r.moves:
			r.moveSomeSlots()
		}
		r.inject()

		// Report the findings of earlier looks, and start a look at a random view in the background.
		r.collectLooks()
		candidates := append(views(), (*look).status, (*look).status) // `status` is three times as likely as the others
		r.lookAt(shuffled(r.dice, candidates)[0])
		time.Sleep(min(time.Until(end), r.between(200*time.Millisecond, 800*time.Millisecond)))
	}
}

// calm ends the background faults, which are lost replies and slow links, and keeps cut links. With those faults, work of many
// steps can take longer than await allows.
func (r *run) calm() {
	for _, v := range r.faults {
		v.DropReplies = 0
		for other, l := range v.Links {
			v.Links[other] = faults.Link{Cut: l.Cut}
		}
	}
	r.inject()
}

// view returns the faults that a node injects into itself. Changes to them take effect at the next call of inject. It has nothing
// to do with the views that looks check.
func (r *run) view(id message.NodeID) *faults.View {
	if r.faults[id] == nil {
		r.faults[id] = &faults.View{Links: map[message.NodeID]faults.Link{}}
	}
	return r.faults[id]
}

// inject passes each node its current faults.
func (r *run) inject() {
	for id, n := range r.Nodes {
		n.SetFaults(*r.view(id))
	}
}

// endFaults ends all faults that the nodes inject into themselves, such as those that pass has begun.
func (r *run) endFaults() {
	clear(r.faults)
	r.inject()
	r.note("no more faults")
}

// moveSomeSlots begins moves in random tables, and does not wait long for them: the nodes finish an interrupted move.
func (r *run) moveSomeSlots() {
	ctx, cancel := context.WithTimeout(r.ctx, 300*time.Millisecond)
	defer cancel()
	d, err := r.admin.Directory(ctx)
	if err != nil {
		return
	}
	// A move needs two companies besides the directory.
	canMove := len(d.Tables) > 0 && len(d.Companies) >= 3
	if !canMove {
		return
	}

	var moves sync.WaitGroup
	defer moves.Wait()
	for _, t := range shuffled(r.dice, d.Tables)[:1+len(d.Tables)/8] {
		pair := r.dice.Perm(len(d.Companies) - 1)
		from, to := message.CompanyID(1+pair[0]), message.CompanyID(1+pair[1])
		slots := r.halfOf(&t, from)
		if len(slots) > 0 {
			r.result.Operations++
			r.note("move %d slots of %s from company %s to %s", len(slots), t.Name, from, to)
			moves.Go(func() { _ = r.admin.MoveSlots(ctx, t.Name, slots, to) }) // a fault may prevent it
		}
	}
}

// halfOf returns a random half of the slots that a company has of a table.
func (r *run) halfOf(t *message.Table, c message.CompanyID) []int {
	slots := shuffled(r.dice, t.SlotsOf(c))
	return slices.Sorted(slices.Values(slots[:len(slots)/2]))
}

// disturb begins an ordinary fault before an operation, which is a brief crash or a stall of one node. It returns the function
// that waits for the end of the fault and of any election.
func (r *run) disturb() (end func()) {
	id := r.victims()[0]
	length := r.between(200*time.Millisecond, 1500*time.Millisecond)
	over := r.load.MayLoseLeader()
	if r.dice.IntN(2) == 0 {
		r.burst() // in a sequence, the crash meets many requests in flight
		r.fault("crash node %s briefly", id)
		r.Kill(id)
		r.restart(id)
		return func() {
			time.Sleep(election)
			over()
		}
	}

	r.stallFor(id, length)
	done := time.After(length + election)
	return func() {
		<-done
		over()
	}
}

// outage wraps an operation that may depose leaders, so that the workloads are told about it. outage(kill)(r) runs kill in this
// way.
func outage(operation func(*run)) func(*run) {
	return func(r *run) {
		endOutage := r.load.MayLoseLeader()
		defer endOutage()
		r.burst() // in a sequence, the operation meets many requests in flight
		operation(r)
		r.pass(election)
	}
}

// restart starts stopped nodes, and does not wait for them.
func (r *run) restart(ids ...message.NodeID) {
	r.note("start nodes %v", ids)
	for _, id := range ids {
		r.Restart(id)
	}
	r.inject()
}
