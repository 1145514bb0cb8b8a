package integration_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// pulseOf asks a node, and waits for the answer.
func pulseOf(t *testing.T, n *node.Node, seen, ms uint64) (message.Pulse, uint64) {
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

// A node replies as soon as something changes, and reports the votes that it saw and the rate of operations.
func TestPulse(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n := h.Nodes[0]
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, news := pulseOf(t, n, 0, 60_000) // at once

		// Another leader ends the wait long before its time, and is told.
		to := message.NodeID(1)
		for _, r := range n.Status().Replicas {
			if r.Company == 1 && r.Leader != nil && *r.Leader == to {
				to = 2
			}
		}
		lead := make(chan error)
		go func() { lead <- n.Heap().Lead(ctx, 1, to) }()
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
		a, err := n.Heap().Malloc(ctx, 100)
		if err != nil {
			t.Fatal(err)
		}
		for counted := false; !counted; {
			if err := n.Heap().Free(ctx, a.Address); err != nil {
				t.Fatal(err)
			}
			if a, err = n.Heap().Malloc(ctx, 100); err != nil {
				t.Fatal(err)
			}
			for _, x := range h.Nodes {
				p, _ := pulseOf(t, x, 0, 0)
				for _, k := range p.Work {
					counted = counted || k.Kind == "malloc" && k.Ops > 0 && k.P99US > 0
				}
			}
		}
	})
}

// A picture that is watched shows that a node is gone, without a launcher that says so, and who leads now.
func TestWatchedPictureFollows(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n := h.Nodes[0]
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		stage, stopped := 0, make(chan struct{})
		_ = n.Heap().WatchPicture(ctx, func(p client.Picture) {
			switch {
			case stage == 0 && p.State == "healthy":
				stage = 1
				go func() { defer close(stopped); h.Stop(2) }()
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
	})
}
