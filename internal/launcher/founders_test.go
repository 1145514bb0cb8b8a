package launcher

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestHostfileAfterARemoval(t *testing.T) {
	found := &clusterState{Settings: message.Settings{Nodes: 4}, Hosts: []string{"a", "b", "c", "d"}, Gone: []message.NodeID{1}}
	for hostfile, want := range map[string]string{
		"a,b,c,d":   "a c d",
		"a,c,d":     "a c d",
		"a,c,d,new": "a c d",
		"a,new,c,d": "a c d",
		"w,x,y,z":   "w y z", // renamed
		"w,y,z":     "w y z",
		"a,c":       "3 nodes were requested",
	} {
		hosts, _ := ParseHostfile("hosts", strings.NewReader(hostfile))
		assigned, err := assignFounders(hosts, 4, found)
		if err != nil {
			wantError(t, err, message.InvalidArgument, want)
		} else if got := assigned[0] + " " + assigned[2] + " " + assigned[3]; got != want {
			t.Errorf("with %s, the remaining nodes are on %s, want %s", hostfile, got, want)
		}
	}
}
