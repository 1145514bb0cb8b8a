//go:build long

package e2e

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// format8VersionFloor was set by the drop of the table new-dropped.
const format8VersionFloor uint64 = 2199023256018

// expectFormat8Cluster reads everything that the released cluster stored.
func expectFormat8Cluster(t *testing.T, l *live) {
	t.Helper()
	heap := l.dial(0)
	d, err := heap.Decided(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	expectFormat8Directory(t, d)
	for _, g := range format8Generations {
		expectScratchMapping(t, heap, g.scratch)
		expectFormat8Retries(t, "http://"+d.Nodes[0].HTTP, g)
	}
	expectLaterChanges(t, l)
	expectFormat8Data(t, l)
}

// expectFormat8Directory checks the members of the directory that format 8 added.
func expectFormat8Directory(t *testing.T, d *message.Directory) {
	t.Helper()
	var zones []string
	for _, n := range d.Nodes {
		zones = append(zones, n.Zone)
	}
	var needs []uint64
	for _, c := range d.Companies[1:] {
		needs = append(needs, c.Need)
	}

	for _, c := range []struct {
		what      string
		got, want any
	}{
		{"the initial zones", d.Settings.Zones, []string{"east", "east", "east"}},
		{"the zones of the nodes", zones, []string{"east", "east", "east"}},
		{"the initial replicas", d.Settings.Replicas, 1},
		{"the replicas", d.Replicas, 3},
		{"the replicas of registers", d.Registers.Replicas, 3},
		{"whether registers are used", d.RegistersUsed, true},
		{"the needs of the companies", needs, []uint64{16810880, 74688, 2650768}},
		{"the minimum generation", d.MinGeneration, uint64(2)},
		{"the version floor", d.VersionFloor, format8VersionFloor},
		{"whether a restore is unfinished", d.Restoring != nil, false},
		{"the note of the last listed snapshot", d.Snapshots[len(d.Snapshots)-1].Note, "first"},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", c.what, c.got, c.want)
		}
	}
}

// expectScratchMapping checks the only mapping of the company that contains address.
func expectScratchMapping(t *testing.T, heap *client.Heap, address message.Addr) {
	t.Helper()
	company, _ := address.Company()
	mappings := mappingsOf(t, heap, company)
	if len(mappings) != 1 {
		t.Fatalf("company %d has the mappings %s, want one", company, message.JSON(mappings))
	}

	x := mappings[0]
	if x.Address != address || x.Size != 64<<10 || x.Reserve != 1<<20 {
		t.Errorf("company %d has the mapping %s, want 64 KiB at %s with a reserve of 1 MiB", company, message.JSON(x), address)
	}
}

// expectFormat8Retries repeats the keyed requests of one generation, which must return their original results.
func expectFormat8Retries(t *testing.T, node string, g format8Generation) {
	t.Helper()
	header := http.Header{"Idempotency-Key": {g.prefix + "-allocation"}}
	got := keyedRequest(t, "POST", node+"/v1/malloc", fmt.Sprintf(`{"size":%d}`, g.referredSize), header).body
	if !strings.Contains(got, g.referred.String()) {
		t.Errorf("the retry of the %s allocation got %s, want the address %s", g.prefix, got, g.referred)
	}

	header = http.Header{"Idempotency-Key": {g.prefix + "-document"}, "If-None-Match": {"*"}}
	got = keyedRequest(t, "PUT", node+"/v1/documents/"+g.prefix+"-todo/once", `{"entries":[{"text":"created"}]}`, header).body
	if !strings.Contains(got, `"rev":"`+g.onceRev+`"`) {
		t.Errorf("the retry that creates %s-todo/once got %s, want revision %s", g.prefix, got, g.onceRev)
	}
}
