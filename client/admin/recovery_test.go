package admin_test

import (
	"sync"
	"testing"
	"testing/synctest"

	"dmalloc/message"
)

// replicaNode returns a fake node that reports r as its replica of company 1.
func replicaNode(d *message.Directory, r message.ReplicaStatus) func(m *message.Message) *message.Message {
	return func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		switch m.Op {
		case message.STATUS:
			r.Company = 1
			a.Data = message.JSON(message.NodeStatus{Replicas: []message.ReplicaStatus{r}})
		case message.DIRECTORY:
			a.Epoch, a.Data = d.Epoch, message.JSON(d)
		}
		return a
	}
}

// A company can be recovered if no majority answers and no stable voter has a leader. During a membership change, neither
// the joining nor the leaving replica is evidence of a majority or a leader.
func TestSurvey(t *testing.T) {
	steady := threeNodes()
	steady.Epoch = 2
	moving := threeNodes()
	moving.Epoch = 2
	moving.Nodes = append(moving.Nodes, message.Node{ID: 3})
	moving.Companies[1].Owners = append(moving.Companies[1].Owners, message.Owner{Node: 3, Replica: 4, Joining: true, Instead: 3})
	anew := threeNodes()
	anew.Epoch = 2
	anew.Companies[1].Generation = 1
	anew.Companies[1].Owners = []message.Owner{{Node: 0, Replica: 4}}
	anew.Companies[1].Founders = []message.Founder{{Node: 0, Replica: 4, From: 1}}
	one := message.NodeID(1)
	for name, c := range map[string]struct {
		d        *message.Directory
		replicas map[message.NodeID]message.ReplicaStatus
		code     message.Code
		best     message.NodeID
	}{
		"one survives":                    {steady, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}}, message.Done, 0},
		"two answer":                      {steady, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}, 2: {Replica: 3, Applied: 6}}, message.InvalidArgument, 0},
		"one is led by who is cut off":    {steady, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5, Leader: &one}}, message.InvalidArgument, 0},
		"one has nothing":                 {steady, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1}}, message.Unavailable, 0},
		"it has another replica":          {steady, map[message.NodeID]message.ReplicaStatus{0: {Replica: 9, Applied: 5}}, message.Unavailable, 0},
		"one who may be out is not asked": {moving, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}, 2: {Replica: 3, Applied: 6, Leader: &one}}, message.Done, 2},
		"who joins has most":              {moving, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}, 3: {Replica: 4, Applied: 7, Leader: &one}}, message.Done, 3},
		"while it moves, with a leader":   {moving, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5, Leader: &one}, 3: {Replica: 4, Applied: 7}}, message.InvalidArgument, 0},
		"while it moves, with a majority": {moving, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}, 1: {Replica: 2, Applied: 6}}, message.Done, 1},
		"while it moves, with all":        {moving, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}, 1: {Replica: 2, Applied: 6}, 2: {Replica: 3, Applied: 6}}, message.InvalidArgument, 0},
		"it has not begun yet":            {anew, map[message.NodeID]message.ReplicaStatus{0: {Replica: 1, Applied: 5}}, message.Unavailable, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := fakeNodes{}
				for id, r := range c.replicas {
					nodes[id] = replicaNode(c.d, r)
				}
				h, _ := open(t, nodes)
				r, err := h.Survey(t.Context(), 1)
				if message.CodeOf(err) != c.code || err == nil && r.Node != c.best {
					t.Errorf("%+v, %v; want %v and node %s", r, err, c.code, c.best)
				}
			})
		})
	}
}

// If the reply to RECOVER is lost, Recover reports success, not that a majority answers or that nothing survives.
func TestRecoverAfterLostReply(t *testing.T) {
	d := threeNodes()
	d.Epoch = 2
	asked := 0
	var mu sync.Mutex
	h, _ := open(t, fakeNodes{0: func(m *message.Message) *message.Message {
		mu.Lock()
		defer mu.Unlock()
		if m.Op != message.RECOVER {
			zero := message.NodeID(0)
			r := message.ReplicaStatus{Replica: d.Companies[1].Owners[0].Replica, Applied: 5}
			if r.Replica == 4 {
				r.Leader = &zero
			}
			return replicaNode(d, r)(m)
		}
		if asked++; asked == 1 {
			next := d.Clone()
			next.Epoch++
			c := &next.Companies[1]
			c.Generation, c.Owners, c.Founders = 1, []message.Owner{{Node: 0, Replica: 4}}, []message.Founder{{Node: 0, Replica: 4, From: 1}}
			d = next
		}
		a := m.Answer(message.Stale, "DIRECTORY6")
		a.Index = 7
		return a
	}})
	if r, err := h.Recover(t.Context(), 1, true); err != nil || r.Generation != 1 || r.Index != 5 || asked != 1 {
		t.Errorf("%+v, %v, asked %d times", r, err, asked)
	}
}
