package node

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
		{"older version that reports no membership", message.ReplicaStatus{Replica: 4, Applied: applied}, true},
	} {
		if got := readyToLead(row.target, applied, configChangeID); got != row.want {
			t.Errorf("%s: %v", row.name, got)
		}
	}
}
