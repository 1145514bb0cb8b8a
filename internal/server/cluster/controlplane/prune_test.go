package controlplane

import (
	"maps"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

func TestObsolete(t *testing.T) {
	d := ring.Plan(message.Settings{Nodes: 3, Replicas: 3, Companies: 1, Memory: 1 << 20, RegisterReplicas: 3}, make([]string, 3))
	d.Nodes[0].Address, d.Nodes[1].Address = "a:1", "b:1"
	for _, address := range []string{"a:1", "c:1", "c:1", "b:1", "", ""} { // nodes 3 to 8 hold nothing
		d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(len(d.Nodes)), Address: address})
	}
	type lost = map[message.NodeID]time.Duration
	for _, c := range []struct {
		name string
		lost lost
		want []message.NodeID
	}{
		{"nobody is down", nil, nil},
		{"it has replicas", lost{0: 2 * pruneAfter}, nil},
		{"a later node has its address", lost{4: time.Minute}, []message.NodeID{4}},
		{"its successor is down too", lost{4: time.Minute, 5: time.Minute}, nil},
		{"an earlier node has its address", lost{6: time.Hour}, nil},
		{"neither has an address", lost{7: time.Hour}, nil},
		{"down for long", lost{6: pruneAfter, 7: pruneAfter - time.Minute}, []message.NodeID{6}},
		{"not in the directory", lost{9: pruneAfter}, nil},
	} {
		if got := slices.Sorted(maps.Keys(obsolete(d, c.lost))); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
