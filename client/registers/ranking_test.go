package registers

import (
	"testing"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rtt"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// Near replicas come first, in rotation, then far ones, then suspected ones. Old observations expire.
func TestRank(t *testing.T) {
	now := time.Now()
	steady := func(d time.Duration) (t rtt.Estimate) {
		for range 20 {
			t = t.Add(d)
		}
		return t
	}
	trips := map[message.NodeID]replicaStats{
		0: {rtt: steady(time.Millisecond), lastReply: now},
		1: {rtt: steady(2 * time.Millisecond), lastReply: now},
		2: {rtt: steady(time.Millisecond), lastReply: now, suspectUntil: now.Add(time.Second)},
		3: {rtt: steady(40 * time.Millisecond), lastReply: now},
	}
	all := func(o ranking) (order []message.NodeID) {
		for _, m := range o.groups[0] {
			order = append(order, m.Node)
		}
		return order
	}
	first := map[message.NodeID]bool{}
	rc := offlineClient(4)
	rc.shared.nodes = trips
	for range 8 {
		r := rc.newCoordinator(message.RegisterID{Address: 7})
		r.rank(now)
		order := all(r.order)
		if order[0] > 1 {
			t.Errorf("not a near one first: %v", order)
		}
		if order[2] != 3 || order[3] != 2 {
			t.Errorf("the far and the doubted are not the last: %v", order)
		}
		if u := r.order.quorumRTT; u < 2*time.Millisecond || u > 3*time.Millisecond { // node 1's mean and four deviations
			t.Errorf("three of four take %v as a rule", r.order.quorumRTT)
		}
		r.rank(now.Add(2 * suspicionPeriod))
		first[all(r.order)[0]] = true
	}
	if len(first) != 4 {
		t.Errorf("later on only %v were ever first", first)
	}
	trips[3] = replicaStats{rtt: rtt.Estimate{}.Add(40 * time.Millisecond), lastReply: now}
	r := rc.newCoordinator(message.RegisterID{Address: 7})
	if r.rankOf(3, now, farThreshold) != rankHealthy {
		t.Error("node 3 is far after it was slow once")
	}
	rc.rpc.Config.Home, rc.rpc.Config.HomeFirst = 1, true
	for range 4 {
		r := rc.newCoordinator(message.RegisterID{Address: 7})
		if order := all(r.order); order[0] != 1 {
			t.Errorf("node 1 is this process, and the order is %v", order)
		}
	}
}

// The caller is woken when there are enough replies for a round, or by a reply that needs handling.
func TestMailbox(t *testing.T) {
	rc := offlineClient(3)
	begin := func() *coordinator {
		r := rc.newCoordinator(message.RegisterID{Address: 7})
		r.op = registers.NewRead(r.call())
		r.send(r.op.Start(), r.begin)
		if _, ok := r.nextReply(); ok || len(r.requests) != 2 {
			t.Fatalf("%d requests, mail %v", len(r.requests), ok)
		}
		return r
	}
	woken := func(r *coordinator) bool {
		select {
		case <-r.wake:
			return true
		default:
			return false
		}
	}
	answer := message.New(message.OK)
	r := begin()
	r.requests[0].Done(0, answer, nil)
	if woken(r) {
		t.Error("woken by one answer of two")
	}
	r.requests[1].Done(0, answer, nil)
	if !woken(r) {
		t.Error("not woken by two answers")
	}
	r.close()
	r = begin()
	r.requests[1].Done(0, nil, rpc.ErrSilent)
	if !woken(r) {
		t.Error("not woken by a failure")
	}
	r.close()
	if rc.newCoordinator(message.RegisterID{Address: 7}) == r {
		t.Error("a run is used again while a request of it is under way")
	}
}
