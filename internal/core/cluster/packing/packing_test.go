package packing

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

func plan(nodes, companies int, packed bool) *message.Directory {
	return ring.Plan(message.Settings{Nodes: nodes, Replicas: 3, Companies: companies, Memory: 48 << 20, Packed: packed}, nil)
}

func TestInUse(t *testing.T) {
	for _, c := range []struct {
		nodes, companies, widened int
		packed                    bool
		want                      string
	}{
		{3, 3, 0, false, "[1 2 3]"},
		{3, 3, 0, true, "[1]"},
		{3, 3, 1, true, "[1 2]"},
		{3, 3, 9, true, "[1 2 3]"},
		{1, 1, 0, true, "[1]"},
		{4, 4, 0, true, "[1 2 3 4]"}, // PACKING1
		{4, 8, 0, true, "[1 3 5 7]"},
	} {
		d := plan(c.nodes, c.companies, c.packed)
		d.Widened = c.widened
		if got := fmt.Sprint(InUse(d)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// planOn returns a packed cluster that has one node and one company for each word of hosts. A dash is an unknown host.
func planOn(hosts string) *message.Directory {
	names := strings.Split(strings.ReplaceAll(hosts, "-", ""), " ")
	return ring.Plan(message.Settings{Version: message.LatestFormat, Nodes: len(names), Replicas: 3, Memory: 48 << 20, Packed: true}, names)
}

func TestInUseOnSharedHosts(t *testing.T) {
	for _, c := range []struct {
		hosts   string
		widened int
		want    string
		spare   bool
	}{
		{"a a a a a", 0, "[1]", true},
		{"a a a a a", 1, "[1 2]", true},
		{"a a a a a", 4, "[1 2 3 4 5]", false},
		{"a a a a a a a a a", 0, "[1 2]", true}, // PACKING4
		{"a a a a a a a a a", 1, "[1 2 3]", true},
		{"a a a a a a a a a", 7, "[1 2 3 4 5 6 7 8 9]", false},
		{"a a b b c c", 0, "[1]", true},
		{"a b c d e", 0, "[1 2 3 4 5]", false}, // PACKING1
		{"a a a a b", 0, "[1 4]", true},
		{"- - - - -", 0, "[1 2 3 4 5]", false},
	} {
		d := planOn(c.hosts)
		d.Widened = c.widened
		if got, spare := fmt.Sprint(InUse(d)), HasSpare(d, 1); got != c.want || spare != c.spare {
			t.Errorf("got %s in use and spare %t, want %+v", got, spare, c)
		}
	}
}

// PACKING4, for every number of local nodes that has a company each.
func TestWeightsInUseAddUpToTheCompanies(t *testing.T) {
	for nodes := 4; nodes <= message.MaxCompany; nodes++ {
		d := planOn("a" + strings.Repeat(" a", nodes-1))
		inUse := InUse(d)
		weight := Weight(d, 1)
		enough := len(inUse)*weight >= nodes
		fewest := (len(inUse)-1)*weight < nodes
		if !enough || !fewest || weight > message.MaxWeight {
			t.Errorf("%d nodes use %v with weight %d, want the fewest companies that weigh %d together", nodes, inUse, weight, nodes)
		}

		var e Estimates
		e.Learn(d)
		for _, want := range slices.Repeat(inUse, 2) {
			if got, _ := e.Choose(ByHosts, 64, nil, time.Time{}); got != want {
				t.Fatalf("with %d nodes, a client chose company %s, want %s", nodes, got, want)
			}
			e.Took(want, 64)
		}
	}
}

func TestLearnersDoNotChangeWhatIsInUse(t *testing.T) {
	d := plan(3, 3, true)
	c := d.Company(2)
	c.Owners = append(c.Owners, message.Owner{Node: 3, Replica: 4, Joining: true, Instead: 1})
	if got := fmt.Sprint(InUse(d)); got != "[1]" {
		t.Errorf("while node 3 catches up: %s", got)
	}
	c.Owners[3].Joining, c.Owners = false, c.Owners[1:]
	if got := fmt.Sprint(InUse(d)); got != "[1 2]" {
		t.Errorf("after node 3 has replaced an owner: %s", got)
	}
}
