package node

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// pulseOf asks a node, and waits for the answer.
func pulseOf(t *testing.T, n *Node, seen, ms uint64) (message.Pulse, uint64) {
	t.Helper()
	m := message.New(message.PULSE)
	m.Value, m.Size = seen, ms
	got := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { got <- a })
	a := <-got
	var p message.Pulse
	if err := json.Unmarshal(a.Data, &p); a.Status != message.Done || err != nil {
		t.Fatalf("%s, %v", a, err)
	}
	return p, a.Value
}

// A node answers when there is news, tells the votes that it saw, and keeps nothing for viewers when they are gone.
func TestPulse(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1)
	n := h.nodes[0]
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	n.pulse.voted(message.Vote{Company: 1, Term: 1})
	if n.pulse.votes != nil {
		t.Error("votes are noted while nobody looks")
	}
	_, news := pulseOf(t, n, 0, 60_000) // at once

	// Another leader ends the wait long before its time, and is told.
	to := message.NodeID(1)
	if leader, _, _ := n.host.Replica(1).Leader(); leader == to {
		to = 2
	}
	lead := make(chan error)
	go func() { lead <- n.heap.Lead(ctx, 1, to) }()
	told, leads := false, false
	for !told || !leads {
		var p message.Pulse
		p, news = pulseOf(t, n, news, 9000)
		for _, v := range p.Votes {
			told = told || v.Company == 1 && v.For == to
		}
		for _, r := range p.Replicas {
			leads = leads || r.Company == 1 && r.Leader != nil && *r.Leader == to
		}
		if ctx.Err() != nil {
			t.Fatalf("votes told: %v, new leader: %v", told, leads)
		}
	}
	if err := <-lead; err != nil {
		t.Fatal(err)
	}

	// What users do is counted while somebody looks.
	a, err := n.heap.Malloc(ctx, 100)
	if err != nil {
		t.Fatal(err)
	}
	for counted := false; !counted; {
		if err := n.heap.Free(ctx, a.Address); err != nil {
			t.Fatal(err)
		}
		if a, err = n.heap.Malloc(ctx, 100); err != nil {
			t.Fatal(err)
		}
		for _, x := range h.nodes {
			p, _ := pulseOf(t, x, 0, 0)
			for _, k := range p.Work {
				counted = counted || k.Kind == "malloc" && k.Ops > 0 && k.P99US > 0
			}
		}
	}

	n.pulse.mu.Lock()
	n.pulse.asked = n.pulse.asked.Add(-pulseRests)
	n.pulse.mu.Unlock()
	for looked := true; looked && ctx.Err() == nil; time.Sleep(time.Millisecond) { // until watch comes along
		n.pulse.mu.Lock()
		looked = n.pulse.looked
		n.pulse.mu.Unlock()
	}
	if n.pulse.votes != nil || n.pulse.before != nil {
		t.Error("the node keeps what nobody asks for")
	}
}

// Without a slot a question that would wait is refused at once, and open ones end with the node.
func TestMostPulses(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, -1)
	n := h.any()
	ask := func(seen uint64) <-chan *message.Message {
		m := message.New(message.PULSE)
		m.Value, m.Size = seen, 60_000
		answer := make(chan *message.Message, 1)
		n.Handle(m, func(a *message.Message) { answer <- a })
		return answer
	}
	_, news := pulseOf(t, n, 0, 0)
	for range 8 {
		ask(news)
	}
	for full := false; !full; {
		select {
		case n.pulse.slots <- struct{}{}:
		default:
			full = true
		}
	}
	for {
		a := <-ask(news)
		if a.Status == message.Busy {
			return
		}
		if a.Value == news { // otherwise there was news, which needs no slot
			t.Fatalf("a question too many is answered %s", a)
		}
		news = a.Value
	}
}

// What had the client ask again is no operation of a user's, but its time counts.
func TestTally(t *testing.T) {
	s, begin := newStats(), time.Now()
	before := s.tally(begin)
	for i := range 100 {
		code := message.Done
		if i%4 == 0 {
			code = message.NotLeader
		}
		s.answered(message.READ, code, time.Millisecond)
	}
	s.answered(message.FREE, message.Done, time.Second)
	work := s.tally(begin.Add(2 * time.Second)).since(before)
	want := []message.Work{{Kind: "all", Ops: 38}, {Kind: "read", Ops: 38}, {Kind: "free", Ops: 1}}
	if len(work) != len(want) {
		t.Fatalf("%+v", work)
	}
	for i, w := range want {
		if work[i].Kind != w.Kind || work[i].Ops != w.Ops || work[i].P99US < 1000 {
			t.Errorf("%+v, want %+v", work[i], w)
		}
	}
}

// A picture that is watched shows that a node is gone, without a launcher that says so, and who leads now.
func TestWatchedPictureFollows(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1)
	n := h.nodes[0]
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	stage, stopped := 0, make(chan struct{})
	_ = n.heap.WatchPicture(ctx, func(p client.Picture) {
		switch {
		case stage == 0 && p.State == "healthy":
			stage = 1
			go func() { defer close(stopped); h.stop(2) }()
		case stage == 1 && p.Nodes[2].State != "alive":
			led := true
			for _, c := range p.Companies {
				led = led && c.Leader != nil && *c.Leader != 2
			}
			if led && p.Nodes[2].SinceMS > 0 {
				stage = 2
				cancel()
			}
		}
	})
	if stage > 0 {
		<-stopped
	}
	if stage != 2 {
		t.Errorf("the story ends at stage %d", stage)
	}
}
