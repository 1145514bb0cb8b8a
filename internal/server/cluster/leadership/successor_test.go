package leadership

import (
	"testing"

	"dmalloc/message"
)

// The target of a leadership transfer must have caught up, and must know that it is a voter.
func TestReadyToLead(t *testing.T) {
	const applied, configChangeID = 5000, 40
	for _, row := range []struct {
		name   string
		target message.ReplicaStatus
		want   bool
	}{
		{"no status", message.ReplicaStatus{}, false},
		{"caught up", message.ReplicaStatus{Replica: 4, Applied: applied, Members: configChangeID}, true},
		{"ahead of the leader's status", message.ReplicaStatus{Replica: 4, Applied: applied + 10, Members: configChangeID + 3}, true},
		{"lagging", message.ReplicaStatus{Replica: 4, Applied: applied - maxLag - 1, Members: configChangeID}, false},
		{"has not applied its promotion", message.ReplicaStatus{Replica: 4, Applied: applied, Members: configChangeID - 1}, false},
		{"has not reported its membership yet", message.ReplicaStatus{Replica: 4, Applied: applied}, false},
	} {
		if got := readyToLead(row.target, applied, configChangeID); got != row.want {
			t.Errorf("%s: readyToLead = %v, want %v", row.name, got, row.want)
		}
	}
}

func TestSuccessor(t *testing.T) {
	own := message.ReplicaStatus{Company: 1, Applied: 5000}
	owners := []message.Owner{{Node: 1, Replica: 2}, {Node: 2, Replica: 3}}
	peer := func(replica, applied uint64, leads int) *candidate {
		return &candidate{leads: leads, NodeStatus: message.NodeStatus{CaughtUp: true, Replicas: []message.ReplicaStatus{{Company: 1, Replica: replica, Applied: applied}}}}
	}
	master, starting := peer(3, 5000, 9), peer(2, 5000, 0)
	master.master, starting.CaughtUp = true, false
	for name, c := range map[string]struct {
		one, two     *candidate
		want         message.NodeID
		found, later bool
	}{
		"the one that leads less": {peer(2, 5000, 2), peer(3, 5000, 1), 2, true, false},
		"the master":              {peer(2, 5000, 0), master, 2, true, false},
		"not one that starts":     {starting, peer(3, 5000, 9), 2, true, false},
		"not one that lags":       {peer(2, 10, 0), peer(3, 5000, 9), 2, true, true},
		"not another replica":     {peer(7, 5000, 0), nil, 0, false, true},
		"no answer yet":           {&candidate{}, nil, 0, false, true},
		"all are gone":            {nil, nil, 0, false, false},
	} {
		to, found, later := successor(owners, own, map[message.NodeID]*candidate{1: c.one, 2: c.two})
		if to.Node != c.want || found != c.found || later != c.later {
			t.Errorf("%s: node %s, found %v, later %v; want %s, %v, %v", name, to.Node, found, later, c.want, c.found, c.later)
		}
	}
}
