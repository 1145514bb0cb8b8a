package launcher

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"dmalloc/message"
)

// removeCopies deletes the nodes' copies of cluster.json.
func removeCopies(t *testing.T, data string) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(data, "node-*", clusterFile))
	if err != nil || len(found) == 0 {
		t.Fatalf("%v, %v", found, err)
	}
	for _, path := range found {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}

// Each change of the state increases its logical version, regardless of when the copies were written.
func TestLogicalVersionIncreases(t *testing.T) {
	k := func(change func(*clusterState)) *clusterState {
		all := &clusterState{Settings: message.Settings{Version: 4, Nodes: 3}, Formed: true, Hosts: []string{"", "", ""}, Incarnations: []uint64{0, 0, 0}}
		if change != nil {
			change(all)
		}
		return all
	}
	life := []*clusterState{
		k(nil),
		k(func(k *clusterState) { k.Incarnations[1], k.Lost = 1, []message.NodeID{1} }),
		k(func(k *clusterState) { k.Incarnations[1] = 1 }),
		k(func(k *clusterState) { k.Incarnations[1], k.Added = 1, []addedNode{{ID: message.NoNode, Key: 1}} }),
		k(func(k *clusterState) { k.Incarnations[1], k.Added = 1, []addedNode{{ID: 3, Key: 1}} }),
		k(func(k *clusterState) { k.Incarnations[1], k.Added = 1, []addedNode{{ID: 3, Key: 1, Formed: true}} }),
		k(func(k *clusterState) {
			k.Incarnations[1], k.Added, k.Leaving = 1, []addedNode{{ID: 3, Key: 1, Formed: true}}, []message.NodeID{3}
		}),
		k(func(k *clusterState) { k.Incarnations[1], k.Gone = 1, []message.NodeID{3} }),
		k(func(k *clusterState) {
			k.Incarnations[1], k.Gone, k.Settings.Version, k.Made = 1, []message.NodeID{3}, 5, 4
		}),
	}
	for i := 1; i < len(life); i++ {
		if slices.Compare(life[i-1].logicalVersion(), life[i].logicalVersion()) >= 0 {
			t.Errorf("step %d: %v is not further than %v", i, life[i].logicalVersion(), life[i-1].logicalVersion())
		}
	}
}
