package registers

import (
	"testing"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/rtt"
	"dmalloc/internal/core/register"
	"dmalloc/message"
)

// Who is asked first: the near in turns, then who is far, then who is in doubt. What was seen long ago counts no more.
func TestRank(t *testing.T) {
	now := time.Now()
	steady := func(d time.Duration) (t rtt.Estimate) {
		for range 20 {
			t = t.Add(d)
		}
		return t
	}
	trips := map[message.NodeID]seen{
		0: {trip: steady(time.Millisecond), at: now},
		1: {trip: steady(2 * time.Millisecond), at: now},
		2: {trip: steady(time.Millisecond), at: now, doubt: now.Add(time.Second)},
		3: {trip: steady(40 * time.Millisecond), at: now},
	}
	all := func(o ranking) (order []message.NodeID) {
		for _, m := range o.groups[0] {
			order = append(order, m.Node)
		}
		return order
	}
	first := map[message.NodeID]bool{}
	h := offlineClient(4)
	h.regs.nodes = trips
	for range 8 {
		r := h.newRun(message.RegisterID{Address: 7})
		r.rank(now)
		order := all(r.order)
		if order[0] > 1 {
			t.Errorf("not a near one first: %v", order)
		}
		if order[2] != 3 || order[3] != 2 {
			t.Errorf("the far and the doubted are not the last: %v", order)
		}
		if u := r.order.usual; u < 2*time.Millisecond || u > 3*time.Millisecond { // node 1's mean and four deviations
			t.Errorf("three of four take %v as a rule", r.order.usual)
		}
		r.rank(now.Add(2 * doubtFor))
		first[all(r.order)[0]] = true
	}
	if len(first) != 4 {
		t.Errorf("later on only %v were ever first", first)
	}
	trips[3] = seen{trip: rtt.Estimate{}.Add(40 * time.Millisecond), at: now}
	r := h.newRun(message.RegisterID{Address: 7})
	if r.rankOf(3, now, farLeast) != rankWell {
		t.Error("node 3 is far after it was slow once")
	}
	h.regs.cfg.Home, h.regs.cfg.HomeFirst = 1, true
	for range 4 {
		r := h.newRun(message.RegisterID{Address: 7})
		if order := all(r.order); order[0] != 1 {
			t.Errorf("node 1 is this process, and the order is %v", order)
		}
	}
}

// The caller is woken when there are as many answers as a round takes, or by one that needs something done.
func TestMail(t *testing.T) {
	h := offlineClient(3)
	begin := func() *quorumRun {
		r := h.newRun(message.RegisterID{Address: 7})
		r.op = register.NewRead(r.call())
		r.send(r.op.Start(), r.begin)
		if _, ok := r.next(); ok || len(r.asks) != 2 {
			t.Fatalf("%d requests, mail %v", len(r.asks), ok)
		}
		return r
	}
	woken := func(r *quorumRun) bool {
		select {
		case <-r.wake:
			return true
		default:
			return false
		}
	}
	answer := message.New(message.OK)
	r := begin()
	r.asks[0].Done(0, answer, nil)
	if woken(r) {
		t.Error("woken by one answer of two")
	}
	r.asks[1].Done(0, answer, nil)
	if !woken(r) {
		t.Error("not woken by two answers")
	}
	r.end()
	r = begin()
	r.asks[1].Done(0, nil, rpc.ErrSilent)
	if !woken(r) {
		t.Error("not woken by a failure")
	}
	r.end()
	if h.newRun(message.RegisterID{Address: 7}) == r {
		t.Error("a run is used again while a request of it is under way")
	}
}
