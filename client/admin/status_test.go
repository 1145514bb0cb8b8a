package admin_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// healthyNode returns a fake node that serves its status and the directory d. Its clock is an hour ahead.
func healthyNode(id message.NodeID, d *message.Directory) func(m *message.Message) *message.Message {
	return func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		switch m.Op {
		case message.STATUS:
			leader := message.NodeID(0)
			s := message.NodeStatus{ID: id, CaughtUp: true, TimeMS: time.Now().Add(time.Hour).UnixMilli()}
			for c := range message.CompanyID(2) {
				s.Replicas = append(s.Replicas, message.ReplicaStatus{Company: c, Replica: uint64(id) + 1, Leader: &leader, Term: 2})
			}
			a.Data = message.JSON(s)
		case message.DIRECTORY:
			a.Epoch = d.Epoch
			if m.Epoch != d.Epoch {
				a.Data = message.JSON(d)
			}
		}
		return a
	}
}

// Status works with whichever nodes answer, adopts the newest directory among them, and retries a lost request.
func TestStatus(t *testing.T) {
	newer := threeNodes()
	newer.Epoch = 7
	var lost atomic.Int32
	dropsFirst := func(m *message.Message) *message.Message {
		if m.Op == message.STATUS && lost.Add(1) == 1 {
			return nil
		}
		return healthyNode(1, threeNodes())(m)
	}
	for name, c := range map[string]struct {
		nodes    fakeNodes
		state    health.State
		answer   int
		epoch    uint64
		revive   int
		warnings int
	}{
		"all":                     {fakeNodes{0: healthyNode(0, newer), 1: healthyNode(1, threeNodes()), 2: healthyNode(2, threeNodes())}, health.Healthy, 3, 7, 0, 3},
		"one is gone, one forgot": {fakeNodes{0: healthyNode(0, threeNodes()), 1: dropsFirst}, health.Degraded, 2, 1, 0, 2},
		"one left":                {fakeNodes{1: healthyNode(1, newer), 2: silent}, health.Unavailable, 1, 7, 2, 1},
		"nobody":                  {nil, health.Unavailable, 0, 1, 3, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := open(t, c.nodes)
				r, err := h.Status(t.Context())
				if err != nil || r.State != c.state || r.Cluster.Answering != c.answer || r.Cluster.Epoch != c.epoch || len(r.Revive) != c.revive {
					t.Errorf("%v: %s, %d answer, epoch %d, revive %v", err, r.Verdict, r.Cluster.Answering, r.Cluster.Epoch, r.Revive)
				}
				if len(r.Warnings) != c.warnings { // their clocks are an hour ahead
					t.Errorf("%q", r.Warnings)
				}
				if d, err := h.Directory(t.Context()); err != nil || d.Epoch != c.epoch {
					t.Errorf("it goes by epoch %d, %v", d.Epoch, err)
				}
			})
		})
	}
}

func TestStatusAsksNewNodes(t *testing.T) {
	d, nodes := threeNodes(), fakeNodes{}
	d.Epoch, d.Nodes = 2, append(d.Nodes, message.Node{ID: 3})
	for _, n := range d.Nodes {
		nodes[n.ID] = healthyNode(n.ID, d)
	}
	synctest.Test(t, func(t *testing.T) {
		h, _ := open(t, nodes)
		if r, err := h.Status(t.Context()); err != nil || r.Cluster.Answering != 4 {
			t.Errorf("%s, %v", r.Verdict, err)
		}
	})
}
