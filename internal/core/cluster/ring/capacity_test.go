package ring

import (
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func TestCapacitiesCoverNeedsThatFit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pages := rapid.Uint64Range(64, 1<<24).Draw(t, "pages")
		d := Plan(message.Settings{Nodes: rapid.IntRange(1, 7).Draw(t, "nodes"), Replicas: 3, Companies: rapid.IntRange(1, 9).Draw(t, "companies"),
			Memory: pages * message.PageSize}, nil)
		used := Usage{}
		for _, c := range d.Companies[1:] {
			used[c.ID] = rapid.Uint64Range(0, 9).Draw(t, "tenths") * pages / 10 >> rapid.IntRange(0, 3).Draw(t, "halvings") * message.PageSize
		}
		SetNeeds(d, used)
		needed, given := map[message.NodeID]uint64{}, map[message.NodeID]uint64{}
		for _, c := range d.Companies[1:] {
			for _, n := range c.OwnerNodes() {
				needed[n], given[n] = needed[n]+max(used[c.ID], message.PageSize), given[n]+c.Capacity
			}
		}
		for _, c := range d.Companies[1:] {
			fits := true
			for _, n := range c.OwnerNodes() {
				fits = fits && needed[n] <= d.Memory(n)
				if given[n] > d.Memory(n) {
					t.Fatalf("RING4: node %s gives %d of %d bytes", n, given[n], d.Memory(n))
				}
				if len(d.Nodes) <= 3 && given[n]+9*message.PageSize < d.Memory(n) {
					t.Fatalf("node %s gives only %d of %d bytes", n, given[n], d.Memory(n))
				}
			}
			if fits && c.Capacity < used[c.ID] {
				t.Fatalf("company %s uses %d bytes, and gets %d", c.ID, used[c.ID], c.Capacity)
			}
		}
	})
}

func TestFit(t *testing.T) {
	for _, tc := range []struct {
		used    Usage
		divides bool
		why     string
	}{
		{Usage{1: 8 << 20, 2: 0, 3: 0}, false, ""},
		{Usage{1: 16 << 20, 2: 7 << 20, 3: 0}, true, ""},
		{Usage{1: 16 << 20, 2: 9 << 20, 3: 0}, false, "company 1 uses 16 MiB, but its capacity would be 8 MiB, and other companies can spare the rest only with --memory 26MiB or more"},
	} {
		d := Plan(message.Settings{Version: message.LatestFormat, Nodes: 3, Replicas: 3, Memory: 48 << 20}, nil)
		if needs, why := Fit(d, WithMemory(d, 0, 24<<20), tc.used); why != tc.why || (needs != nil) != tc.divides {
			t.Errorf("%v: needs %v, %q", tc.used, needs, why)
		}
	}
}
