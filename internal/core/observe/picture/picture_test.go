package picture

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// cluster returns three nodes with the directory and one company, which node 1 leads.
func cluster() View {
	d := &message.Directory{Settings: message.Settings{Cluster: "c0ffee", Replicas: 3}}
	v := View{AtMS: 1000, Work: map[message.NodeID]Work{1: {Ops: 5, P99US: 300}}}
	v.Directory, v.Statuses, v.Processes = d, map[message.NodeID]message.NodeStatus{}, map[message.NodeID]string{}
	leader := message.NodeID(1)
	for id := range message.NodeID(3) {
		d.Nodes = append(d.Nodes, message.Node{ID: id, Host: "here"})
		s := message.NodeStatus{ID: id, CaughtUp: true}
		for c := range message.CompanyID(2) {
			s.Replicas = append(s.Replicas, message.ReplicaStatus{Company: c, Replica: uint64(id) + 1, Leader: &leader, Term: 4, Applied: 9, Used: 100, Count: 1})
		}
		v.Statuses[id] = s
	}
	for c := range message.CompanyID(2) {
		x := message.Company{ID: c, Capacity: 1 << 20}
		for id := range message.NodeID(3) {
			x.Owners = append(x.Owners, message.Owner{Node: id, Replica: uint64(id) + 1})
		}
		d.Companies = append(d.Companies, x)
	}
	return v
}

func drawn(v View) State {
	v.Report = health.Evaluate(v.View)
	return Make(v)
}

func TestMake(t *testing.T) {
	s := drawn(cluster())
	if s.State != health.Healthy || s.Ops != 5 || s.P99US != 300 || !s.Mesh || len(s.Nodes) != 3 {
		t.Errorf("a healthy cluster: %+v", s)
	}
	if want := []Owner{{0, Owns}, {1, Leads}, {2, Owns}}; !reflect.DeepEqual(s.Companies[1].Owners, want) {
		t.Errorf("owners %v, want %v", s.Companies[1].Owners, want)
	}
	if c := s.Companies[1]; c.Used != 100 || c.Allocations != 1 || c.Term != 4 || c.Capacity != 1<<20 {
		t.Errorf("company 1: %+v", c)
	}

	v := cluster()
	delete(v.Statuses, 2)
	v.Processes[2] = "dead"
	v.Faults = []health.Fault{{ID: 1, Kind: "slow", Fault: "slow 1 0 50ms"}, {ID: 2, Kind: "partition", Fault: "partition 0>2"}, {ID: 3, Kind: "drop", Fault: "drop 1 2 10%"}}
	s = drawn(v)
	if s.Nodes[2].State != "dead" || s.Companies[1].Owners[2].Mark != Away {
		t.Errorf("node 2 is dead: %+v", s)
	}
	if want := []Link{{A: 0, B: 1, SlowUS: 50_000}, {A: 0, B: 2, Cut: true}, {A: 1, B: 2, Loss: 0.1}}; !reflect.DeepEqual(s.Links, want) {
		t.Errorf("links %+v, want %+v", s.Links, want)
	}

	v = cluster()
	v.Faults = []health.Fault{{ID: 1, Kind: "partition", Fault: "partition 0,1|2"}}
	if s = drawn(v); s.Nodes[2].State != "alive" || s.Companies[1].Owners[2].Mark != Cut {
		t.Errorf("node 2 is cut off: %+v", s)
	}
}

// In a merge patch, a null list would mean that the field was removed.
func TestNoListIsNull(t *testing.T) {
	for name, s := range map[string]State{"nothing": Make(View{}), "a cluster": drawn(cluster())} {
		b, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(values(t, b), nil) {
			t.Errorf("%s: null in %s", name, b)
		}
	}
}

// values returns all values of a JSON text, at every depth.
func values(t *testing.T, b []byte) (all []any) {
	t.Helper()
	var walk func(x any)
	walk = func(x any) {
		switch x := x.(type) {
		case map[string]any:
			for _, y := range x {
				walk(y)
			}
		case []any:
			for _, y := range x {
				walk(y)
			}
		case nil:
			all = append(all, nil)
		}
	}
	var top any
	if err := json.Unmarshal(b, &top); err != nil {
		t.Fatal(err)
	}
	walk(top)
	return all
}

// PICTURE1.
func TestChangesGiveTheNextState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawState(t), drawState(t)
		change, err := Diff(a, b)
		if err != nil {
			t.Fatal(err)
		}
		got, err := Apply(a, change)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, b) {
			t.Fatalf("%+v\nand %s\ngive %+v\nwant %+v", a, change, got, b)
		}
		if change, _ := Diff(b, got); string(change) != "{}" {
			t.Fatalf("equal states differ by %s", change)
		}
	})
}

func drawState(t *rapid.T) State {
	v := cluster()
	v.AtMS = int64(rapid.IntRange(0, 2).Draw(t, "at"))
	for id := range message.NodeID(3) {
		switch rapid.SampledFrom([]string{"alive", "dead", "gone"}).Draw(t, "state") {
		case "dead":
			delete(v.Statuses, id)
		case "gone":
			delete(v.Statuses, id)
			v.Directory.Nodes[id].Gone = true
		}
	}
	first := rapid.IntRange(8, 11).Draw(t, "first") // an id of one digit, and of two
	for id := range rapid.IntRange(0, 3).Draw(t, "events") {
		v.Events = append(v.Events, Event{ID: uint64(first + id), Text: rapid.String().Draw(t, "text")})
	}
	s := drawn(v)
	if rapid.Bool().Draw(t, "looked") {
		s.Companies[1].Space = &Space{Cell: 4096, Used: rapid.StringMatching("[0-9]{0,5}").Draw(t, "used")}
	}
	return s
}

// Apply rejects an invalid diff without panicking.
func TestApplyRefuses(t *testing.T) {
	for _, change := range []string{"", "null", "[]", "7", `{"nodes":{"x":{}}}`, `{"nodes":7}`, `{"nodes":{"0":7}}`, `{"state":{"a":1}}`} {
		if s, err := Apply(drawn(cluster()), []byte(change)); err == nil && change != "null" {
			t.Errorf("%s gave %+v", change, s)
		}
	}
}

func TestLastOwnerIsNotCatchingUp(t *testing.T) {
	v := cluster()
	last := v.Statuses[0]
	last.CaughtUp = false
	v.Statuses = map[message.NodeID]message.NodeStatus{0: last}
	if n := drawn(v).Nodes[0]; n.CatchingUp {
		t.Errorf("%+v", n)
	}
}

func TestOwnerThatReplacesItsDiskCountsOnce(t *testing.T) {
	v := cluster()
	d := &v.Directory.Companies[1]
	d.Owners = append(d.Owners, message.Owner{Node: 2, Replica: 4, Joining: true, Instead: 3})
	v.Statuses[2].Replicas[1].Replica = 4
	c := drawn(v).Companies[1]
	if !slices.Equal(c.Owners, []Owner{{0, Owns}, {1, Leads}, {2, Away}}) || !c.IsVoter(c.Owners[2]) || len(d.OwnerNodes()) != 3 {
		t.Errorf("owners %v, learners %v, nodes %v", c.Owners, c.Learners, d.OwnerNodes())
	}
}
