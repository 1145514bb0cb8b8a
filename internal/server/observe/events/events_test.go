package events

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/server/cluster/member"
	"dmalloc/message"
)

func TestRecorder(t *testing.T) {
	var out bytes.Buffer
	r := NewRecorder(slog.New(slog.NewTextHandler(&out, nil)))
	begin := time.Unix(1000, 0)
	v := View{
		Now: begin, DiskFree: 500, DiskTotal: 1000,
		Directory: &message.Directory{
			Nodes:     []message.Node{{ID: 0, Boot: 1}, {ID: 1, Address: "b:1"}},
			Companies: []message.Company{{Owners: []message.Owner{{Node: 0}, {Node: 1}}}},
		},
		Members:  []member.Status{{Node: 1, Since: begin}},
		Replicas: []message.ReplicaStatus{{Company: 1, Leader: new(message.NodeID), Capacity: 1000, Room: 1000}},
	}
	peer, replica := &v.Members[0], &v.Replicas[0]
	use := func(n uint64) { replica.Used, replica.Room = n, replica.Capacity-n }
	type dir = *message.Directory
	for i, step := range []struct {
		change func(d dir)
		want   []string
	}{
		{func(dir) {}, nil},
		{func(d dir) { d.Nodes[0].Boot = 2 }, nil}, // EVENTS2
		{func(d dir) { d.Nodes[0].Boot, v.Admitted = 3, true }, nil},
		{func(dir) { v.Now = begin.Add(unheardAfter) }, []string{`WARN msg="node is down" part=cluster node=1 address=b:1`}},
		{func(d dir) { peer.State, d.Nodes[1].Boot = member.Alive, 1 }, []string{`"node is up again" part=cluster node=1 address=b:1 down_for=10s`}},
		{func(d dir) { d.Nodes[1].Boot = 2 }, []string{"node restarted"}},
		{func(d dir) { d.Nodes[1].Boot, d.Nodes[1].Incarnation = 3, 1 }, []string{"lost its data directory"}},
		{func(d dir) { d.Nodes = append(d.Nodes, message.Node{ID: 2, Boot: 1, Host: "a\nb"}) }, []string{`"node joined" part=cluster node=2 host="a\nb"`}},
		{func(dir) { peer.State = member.Suspect }, nil},
		{func(dir) { peer.State = member.Dead }, []string{"node is down"}},
		{func(d dir) {
			d.Companies[0].Owners = append(d.Companies[0].Owners, message.Owner{Node: 2, Joining: true})
		}, nil},
		{func(d dir) { d.Companies[0].Owners = []message.Owner{{Node: 0}, {Node: 2}} }, []string{`"replica moved" part=cluster company=0 from=1 to=2 cause="node down"`, "node was replaced"}},
		{func(d dir) { d.Nodes[1].Leaving = true }, []string{"node is leaving"}},
		{func(d dir) { d.Nodes[1].Gone = true }, []string{"node removed"}},
		{func(d dir) { d.Companies[0].Owners = []message.Owner{{Node: 0}} }, []string{"replica removed"}},
		{func(d dir) { d.Companies[0].Generation++ }, []string{"recovered or restored"}},
		{func(dir) { replica.Leader = nil }, nil},
		{func(dir) { replica.SinceMS = 5000 }, []string{"company has no leader"}},
		{func(dir) { replica.SinceMS = 0 }, nil}, // a new term without a leader
		{func(dir) { replica.SinceMS = 5000 }, nil},
		{func(dir) { use(900); v.DiskFree = 99 }, []string{"company is nearly full", "disk is nearly full"}},
		{func(dir) { use(880); v.DiskFree = 120 }, nil}, // EVENTS3
		{func(dir) { use(950); v.DiskFree = 10 }, nil},
		{func(dir) { use(500); v.DiskFree = 150 }, []string{"company has free space again", "disk has free space again"}},
		{func(dir) { use(900); v.DiskFree, v.DiskTotal = 0, 0 }, []string{"company is nearly full"}},
	} {
		v.Directory = v.Directory.Clone()
		step.change(v.Directory)
		out.Reset()
		r.Observe(v)
		r.Observe(v) // EVENTS1
		lines := strings.SplitAfter(out.String(), "\n")
		if len(lines)-1 != len(step.want) {
			t.Fatalf("step %d: want %q, got:\n%s", i, step.want, &out)
		}
		for j, want := range step.want {
			if !strings.Contains(lines[j], want) {
				t.Errorf("step %d: want %s, got %s", i, want, lines[j])
			}
		}
	}
}
