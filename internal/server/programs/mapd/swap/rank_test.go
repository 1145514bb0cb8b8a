//go:build linux

package swap

import (
	"testing"

	"dmalloc/message"
)

func TestCopiesAreInDifferentZones(t *testing.T) {
	var group []message.Node
	for i, zone := range "aaabbb" {
		group = append(group, message.Node{ID: message.NodeID(i), Zone: string(zone)})
	}
	var load [6]int
	for turn := range 18 {
		got := rank(group, turn, 0)
		load[got[0].ID]++
		load[got[1].ID]++
		if repair := rank(group, turn, nodes(0).with(1)); got[0].Zone == got[1].Zone || repair[0].ID != 1 || repair[1].Zone != "b" {
			t.Errorf("turn %d: %v, and with a copy on node 1: %v", turn, got[:2], repair[:2])
		}
	}
	if load != [6]int{6, 6, 6, 6, 6, 6} {
		t.Errorf("uneven load: %v", load)
	}
}
