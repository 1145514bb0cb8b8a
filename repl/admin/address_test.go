package admin

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestNodeNamed(t *testing.T) {
	d := &message.Directory{Nodes: []message.Node{
		{ID: 0, Address: "10.0.0.1:7000"},
		{ID: 1, Address: "10.0.0.1:7001"},
		{ID: 2, Address: "[fd00::2]:7000"},
		{ID: 3, Address: "pod-4.svc:7000", Gone: true},
		{ID: 4, Address: "pod-3.svc:7000", Gone: true},
		{ID: 5, Address: "pod-3.svc:7000"},
		{ID: 6, Address: "pod-30.svc:7000"},
		{ID: 7, Address: "pod-30.svc:7000"}, // it has taken the address of a dead node
		{ID: 8},
	}}
	for word, want := range map[string]string{
		"4":               "node 4",
		"n4":              "node 4",
		"10":              "node 10", // a number is never part of an address
		"10.0.0.1:7001":   "node 1",
		"[fd00::2]:7000":  "node 2",
		"fd00::2":         "node 2",
		"pod-3":           "node 5",
		"POD-3.svc":       "node 5",
		"pod-3.svc:7000":  "node 5",
		"pod-4":           "node 3",
		"10.0.0.1":        "matches the addresses of nodes 0",
		"pod-30.svc:7000": "matches the addresses of nodes 6",
		"pod":             "neither the number nor the address",
		"pod-3.svc:7001":  "neither the number nor the address",
		"":                "neither the number nor the address",
		"99999":           "does not exist",
	} {
		id, err := nodeNamed(d, word)
		if err == nil && fmt.Sprint("node ", id) != want {
			t.Errorf("nodeNamed(%q) = node %s, want %s", word, id, want)
		}
		if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("nodeNamed(%q) = %v, want %s", word, err, want)
		}
	}
}
