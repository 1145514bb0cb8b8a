package health

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// healthyView returns the view of a healthy cluster of n nodes.
func healthyView(n int) View {
	s := message.Settings{Cluster: "00000000000000aa", Nodes: n, Replicas: 3, Companies: n, Memory: 1 << 30}
	hosts := make([]string, n)
	d := ring.Plan(s, hosts)
	v := View{Directory: d, Statuses: map[message.NodeID]message.NodeStatus{}, Processes: map[message.NodeID]string{}, Clocks: map[message.NodeID]Clock{}}
	for i := range d.Nodes {
		id := message.NodeID(i)
		v.Processes[id] = "alive"
		v.Statuses[id] = message.NodeStatus{ID: id, CaughtUp: true, Version: "v1", DiskFree: 1 << 40, DiskTotal: 2 << 40, TimeMS: 1}
		v.Clocks[id] = Clock{AheadMS: 1, WithinMS: 2}
	}
	for _, c := range d.Companies {
		leader := c.Owners[0].Node
		for _, o := range c.Owners {
			st := v.Statuses[o.Node]
			st.Replicas = append(st.Replicas, message.ReplicaStatus{Company: c.ID, Replica: o.Replica, Leader: &leader, Term: 2, Applied: 100})
			v.Statuses[o.Node] = st
		}
	}
	return v
}

// without returns v with the given nodes in the given state.
func without(v View, state string, nodes ...int) View {
	for _, n := range ids(nodes...) {
		v.Processes[n] = state
		delete(v.Statuses, n)
	}
	// The remaining owners elect a leader where they can.
	for i := range v.Directory.Companies {
		c := &v.Directory.Companies[i]
		var alive []message.NodeID
		for _, o := range c.Owners {
			if _, ok := v.Statuses[o.Node]; ok {
				alive = append(alive, o.Node)
			}
		}
		if 2*len(alive) <= len(c.Owners) {
			continue
		}
		for _, o := range c.Owners {
			for k := range v.Statuses[o.Node].Replicas {
				if r := &v.Statuses[o.Node].Replicas[k]; r.Company == c.ID {
					leader := alive[0]
					r.Leader, r.Term = &leader, 3
				}
			}
		}
	}
	return v
}

// faulty returns v with injected faults that no node has noticed yet.
func faulty(v View, faults ...string) View {
	for i, f := range faults {
		kind, _, _ := strings.Cut(f, " ")
		v.Faults = append(v.Faults, Fault{ID: uint64(i) + 1, Kind: kind, Fault: f})
	}
	return v
}

func change(v View, n int, f func(*message.NodeStatus)) View {
	s := v.Statuses[message.NodeID(n)]
	f(&s)
	v.Statuses[message.NodeID(n)] = s
	return v
}

func TestVerdicts(t *testing.T) {
	nobodyLeads := healthyView(3)
	for i := range 3 {
		for k := range nobodyLeads.Statuses[message.NodeID(i)].Replicas {
			if r := &nobodyLeads.Statuses[message.NodeID(i)].Replicas[k]; r.Company == 2 {
				r.Leader = nil
			}
		}
	}
	lostDisk := healthyView(3)
	change(lostDisk, 1, func(s *message.NodeStatus) { s.Incarnation = 1 })
	noLauncher := without(healthyView(3), "dead", 1, 2)
	noLauncher.Processes = nil
	late := healthyView(3) // the node's reply was in flight when it was frozen
	late.Processes[0], late.Processes[2] = "paused", "dead"
	acksAll := without(healthyView(3), "dead", 1)
	acksAll.Directory.Settings.Acks = "all"
	for _, c := range []struct {
		name    string
		v       View
		state   State
		verdict string
	}{
		{"all well", healthyView(5), Healthy, "healthy: 5 nodes, 5 companies, all replicas available"},
		{"one dead", without(healthyView(3), "dead", 1), Degraded, "degraded: node 1 is unreachable, companies 0,1,2,3 and registers (1024 of 1024 shards) are under-replicated; revive 1"},
		{"two dead", without(healthyView(3), "dead", 0, 2), Unavailable, "unavailable: companies 0,1,2,3 have no majority, 1024 of 1024 register shards have no quorum; revive 0 or 2"},
		{"dead and frozen", without(without(healthyView(3), "dead", 0), "paused", 2), Unavailable, "unavailable: companies 0,1,2,3 have no majority, 1024 of 1024 register shards have no quorum; revive 0 or resume 2"},
		{"two frozen", without(healthyView(3), "paused", 0, 2), Unavailable, "unavailable: companies 0,1,2,3 have no majority, 1024 of 1024 register shards have no quorum; resume 0 or 2"},
		{"all frozen", without(healthyView(3), "paused", 0, 1, 2), Unavailable, "unavailable: companies 0,1,2,3 have no majority; resume all"},
		{"all dead", without(healthyView(3), "dead", 0, 1, 2), Unavailable, "unavailable: companies 0,1,2,3 have no majority; revive 0 and 1, or 0 and 2, or 1 and 2"},
		{"no launcher to ask", noLauncher, Unavailable, "unavailable: companies 0,1,2,3 have no majority, 1024 of 1024 register shards have no quorum; restart or reconnect node 1 or 2; if those nodes have lost their data, rescue the rest with `dmalloc snap salvage`"},
		{"late answers", late, Unavailable, "unavailable: companies 0,1,2,3 have no majority, 1024 of 1024 register shards have no quorum; resume 0 or revive 2"},
		{"all must acknowledge", acksAll, Unavailable, "unavailable: 1024 of 1024 register shards are missing a replica (acks all requires every one), writes to companies 1,2,3 are blocked until all of their owners are reachable; revive 1"},
		{"an election", nobodyLeads, Unavailable, "unavailable: company 2 has a majority but no leader yet (an election is due or in progress)"},
		{"a lost disk", lostDisk, Degraded, "degraded: registers (1024 of 1024 shards) are under-replicated"},
		{"behind", change(healthyView(3), 2, func(s *message.NodeStatus) { s.Replicas[1].Applied = 5; s.CaughtUp = false }), Degraded, "degraded: company 1 has owners that are catching up"},
		{"does not serve", change(healthyView(3), 2, func(s *message.NodeStatus) { s.Replicas[1].State = "its log is damaged" }), Degraded, "degraded: company 1 is under-replicated"},
		{"two versions", change(healthyView(3), 2, func(s *message.NodeStatus) { s.Version = "v2" }), Healthy, "healthy: 3 nodes, 3 companies, all replicas available; 1 warning"},
		{"a full disk", change(healthyView(3), 2, func(s *message.NodeStatus) { s.DiskFree = 1 << 20 }), Healthy, "healthy: 3 nodes, 3 companies, all replicas available; 1 warning"},
		{"cut in two", faulty(healthyView(5), "partition 0,1|2,3,4"), Unavailable, "unavailable: companies 0,2,5 have a majority but no leader yet (waiting for an election timeout); injected faults: partition 0,1|2,3,4 (end with `heal`)"},
		{"two of three cut off", faulty(healthyView(3), "partition 0|1"), Degraded, "degraded: companies 0,1,2 have owners that are cut off from the leader; injected faults: partition 0|1 (end with `heal`)"},
		{"cut in three", faulty(healthyView(3), "partition 0|1|2"), Unavailable, "unavailable: companies 0,1,2,3 have no majority of owners that can reach each other; injected faults: partition 0|1|2 (end with `heal`)"},
		{"all messages lost", faulty(healthyView(3), "drop 0 1 100%", "drop 1 2 100%", "drop 0 2 100%"), Unavailable, "unavailable: companies 0,1,2,3 have no majority of owners that can reach each other; injected faults: drop 0 1 100% (end with `heal`), drop 1 2 100% (end with `heal`), drop 0 2 100% (end with `heal`)"},
		{"killed, and the others cut off", faulty(without(healthyView(3), "dead", 1), "kill 1", "partition 0>2"), Unavailable, "unavailable: companies 0,1,2,3 have no majority of owners that can reach each other; injected faults: kill 1 (end with `revive 1`), partition 0>2 (end with `heal`)"},
		{"frozen", faulty(without(healthyView(3), "paused", 1), "pause 1"), Degraded, "degraded: node 1 is unreachable, companies 0,1,2,3 and registers (1024 of 1024 shards) are under-replicated; injected faults: pause 1 (end with `resume 1`)"},
		{"slow", faulty(healthyView(3), "slow 0 1 5ms", "disk slow 2 1s", "clock 1 +1s", "drop 0 1 1%", "clock 1 +2s"), Healthy, "healthy: 3 nodes, 3 companies, all replicas available; injected faults: slow 0 1 5ms (end with `heal`), disk slow 2 1s (end with `heal`), clock 1 +1s (end with `heal`), drop 0 1 1% (end with `heal`), 1 more (see `faults`)"},
		{"nothing", View{}, Unavailable, "unavailable: no information about the cluster"},
	} {
		r := Evaluate(c.v)
		if r.State != c.state || r.Verdict != c.verdict {
			t.Errorf("%s: %s\n got: %s\nwant: %s", c.name, r.State, r.Verdict, c.verdict)
		}
		b, err := json.Marshal(r)
		if err != nil || strings.Contains(string(b), ":null") && !strings.Contains(string(b), `"leader":null`) {
			t.Errorf("%s: %s %v", c.name, b, err)
		}
		for range 5 { // HEALTH4
			if again := Evaluate(c.v); !reflect.DeepEqual(again, r) {
				t.Fatalf("%s: judged again, it is %+v, not %+v", c.name, again, r)
			}
		}
	}
}

// A new owner can die while it joins. Only a node that answers is catching up.
func TestNewOwnerThatDoesNotAnswer(t *testing.T) {
	joining := func(v View) View {
		owners := v.Directory.Companies[1].Owners
		owners[slices.IndexFunc(owners, func(o message.Owner) bool { return o.Node == 2 })].Joining = true
		return v
	}
	if c := Evaluate(joining(healthyView(3))).Companies[1]; c.State != Degraded || c.Why != "node 2 catching up" {
		t.Errorf("while it answers: %+v", c)
	}
	r := Evaluate(joining(without(healthyView(3), "dead", 2)))
	if c := r.Companies[1]; c.State != Degraded || len(c.CatchingUp)+len(c.Missing) > 0 || c.Why != "waiting for node 2 to respond and join" {
		t.Errorf("while it is dead: %+v", c)
	}
	if !strings.Contains(r.Verdict, "company 1 has new owners that are unreachable") || strings.Contains(r.Verdict, "catching up") {
		t.Error(r.Verdict)
	}
}

// Without nodes 1 and 2 of twenty, only some companies are unavailable, and each names the nodes that would restore it.
func TestEachCompanyNamesNodesToRevive(t *testing.T) {
	r := Evaluate(without(healthyView(20), "dead", 1, 2))
	lost := 0
	for _, c := range r.Companies {
		switch {
		case c.ID == 0: // the directory has five owners
		case len(c.Missing) == 2:
			lost++
			if c.State != Unavailable || !reflect.DeepEqual(c.Revive, [][]message.NodeID{ids(1), ids(2)}) || !strings.HasSuffix(c.Why, "; revive 1 or 2") {
				t.Errorf("company %s: %+v", c.ID, c)
			}
		case len(c.Missing) == 1 && c.State != Degraded, len(c.Missing) == 0 && c.State != Healthy:
			t.Errorf("company %s: %+v", c.ID, c)
		}
	}
	g := r.Registers
	if g.Unavailable == 0 || g.Degraded == 0 || g.Unavailable+g.Degraded > g.Shards || !reflect.DeepEqual(g.Revive, [][]message.NodeID{ids(1), ids(2)}) || !reflect.DeepEqual(g.Down, ids(1, 2)) {
		t.Errorf("registers: %+v", g)
	}
	if !reflect.DeepEqual(r.Revive, [][]message.NodeID{ids(1), ids(2)}) || !r.Exact {
		t.Errorf("%v, exact %v", r.Revive, r.Exact)
	}
}

// In the line 0-1-2-3-4, a frozen node in the middle cuts off the end. Resuming it is enough, although nodes 3 and 4 are also
// silent. If a dead node is reachable only through another dead node, both must return.
func TestPaths(t *testing.T) {
	line := func() View {
		v := healthyView(5)
		for i := range message.NodeID(4) {
			v.Directory.Settings.Topology = append(v.Directory.Settings.Topology, message.Edge{A: i, B: i + 1})
		}
		return v
	}
	cut := without(without(without(line(), "dead", 0), "paused", 2), "alive", 3, 4)
	if r := Evaluate(cut); !reflect.DeepEqual(r.Revive, [][]message.NodeID{ids(2)}) || !r.Exact || !strings.HasSuffix(r.Verdict, "; resume 2") || r.Nodes[3].State != "silent" {
		t.Errorf("%s %v\n%+v", r.Verdict, r.Revive, r.Nodes)
	}
	behind := without(line(), "dead", 1, 2, 3)
	for _, c := range Evaluate(behind).Companies {
		if reflect.DeepEqual(c.Owners, ids(1, 2, 3)) && !reflect.DeepEqual(c.Revive, [][]message.NodeID{ids(1, 2), ids(1, 3), ids(2, 3)}) {
			t.Errorf("company %s: %v", c.ID, c.Revive)
		}
	}
	far := without(without(line(), "dead", 1, 2), "alive", 3, 4)
	for _, c := range Evaluate(far).Companies {
		if reflect.DeepEqual(c.Owners, ids(2, 3, 4)) && !reflect.DeepEqual(c.Revive, [][]message.NodeID{ids(1, 2)}) {
			t.Errorf("company %s behind two dead nodes: %v", c.ID, c.Revive)
		}
	}
	if r := Evaluate(without(line(), "dead", 0, 1, 2, 3, 4)); !reflect.DeepEqual(r.Revive, [][]message.NodeID{ids(0, 1, 2, 3), ids(1, 2, 3, 4)}) {
		t.Errorf("of a line without a living node: %v", r.Revive)
	}
	if r := Evaluate(without(healthyView(3), "alive", 0, 2)); !strings.HasSuffix(r.Verdict, "; reconnect 0 or 2") {
		t.Errorf("%s", r.Verdict)
	}
}

// While members change an operation needs a quorum of the old and of the new replicas.
func TestRegistersThatMove(t *testing.T) {
	v := without(healthyView(6), "dead", 4, 5)
	v.Directory.Registers.Members = []message.Member{{Node: 0}, {Node: 1}, {Node: 2}}
	if r := Evaluate(v); r.Registers.State != Healthy || r.Registers.Moving {
		t.Errorf("the members are there: %+v", r.Registers)
	}
	v.Directory.Registers.Next = []message.Member{{Node: 3}, {Node: 4}, {Node: 5}}
	if r := Evaluate(v); r.Registers.Unavailable != ring.Shards || !r.Registers.Moving || !reflect.DeepEqual(r.Registers.Revive, [][]message.NodeID{ids(4), ids(5)}) {
		t.Errorf("of the next members one is there: %+v", r.Registers)
	}
}

// Failure detectors and clock skew produce warnings, but do not change the verdict.
func TestWarnings(t *testing.T) {
	v := healthyView(3)
	v.Clocks[1] = Clock{AheadMS: -4000, WithinMS: 10}
	v.Clocks[2] = Clock{AheadMS: 4000, WithinMS: 3900}
	for i := range 2 {
		change(v, i, func(s *message.NodeStatus) { s.Detector = []message.PeerState{{Node: 2, State: "suspect"}} })
	}
	r := Evaluate(v)
	if r.State != Healthy || len(r.Warnings) != 2 || !strings.Contains(r.Warnings[0], "clock of node 1 is off by -4000 ms") || !strings.Contains(r.Warnings[1], "node 2 is responding, but") {
		t.Errorf("%s %q", r.State, r.Warnings)
	}
}

// HEALTH4: a tie between failure detectors does not depend on map iteration order.
func TestDetectorTieIsDeterministic(t *testing.T) {
	v := healthyView(3)
	change(v, 0, func(s *message.NodeStatus) { s.Detector = []message.PeerState{{Node: 2, State: "dead"}} })
	change(v, 1, func(s *message.NodeStatus) { s.Detector = []message.PeerState{{Node: 2, State: "suspect"}} })
	for range 50 {
		if r := Evaluate(v); r.Nodes[2].Detector != "suspect" {
			t.Fatalf("node 2 is held for %s", r.Nodes[2].Detector)
		}
	}
}

// Reviving nodes cannot restore a company whose owners respond but do not serve.
func TestNoRevivalHelpsBrokenOwners(t *testing.T) {
	v := healthyView(3)
	for i := range 2 {
		change(v, i, func(s *message.NodeStatus) { s.Replicas[1].State = "its log is damaged" })
	}
	r := Evaluate(v)
	if r.State != Unavailable || len(r.Revive) != 0 || !strings.Contains(r.Verdict, "company 1 has no majority") || !strings.Contains(r.Verdict, "will not help") || !strings.Contains(r.Companies[1].Why, "check the logs of nodes 0,1") {
		t.Errorf("%s\n%+v", r.Verdict, r.Companies[1])
	}
}

// A partition is reported once, based on the injected faults or on the failure detectors.
func TestPartitionWarnings(t *testing.T) {
	torn := healthyView(4)
	for _, pair := range [][2]int{{0, 2}, {0, 3}, {1, 2}, {1, 3}} {
		for i := range pair {
			change(torn, pair[i], func(s *message.NodeStatus) {
				s.Detector = append(s.Detector, message.PeerState{Node: message.NodeID(pair[1-i]), State: "dead"})
			})
		}
	}
	for warning, v := range map[string]View{
		"nodes 0,1 and nodes 2,3,4 are partitioned from each other":                                                            faulty(healthyView(5), "partition 0,1|2,3,4"),
		"node 0, node 1 and node 2 are partitioned from each other":                                                            faulty(healthyView(3), "partition 0|1|2"),
		"node 0 and nodes 1,2 cannot reach each other":                                                                         faulty(healthyView(4), "partition 0>1", "drop 2 0 100%"),
		"nodes 0,1 and nodes 2,3 consider each other dead: the network between them is partitioned, or was until a moment ago": torn,
	} {
		if r := Evaluate(v); len(r.Warnings) != 1 || r.Warnings[0] != warning {
			t.Errorf("%q, want %q", r.Warnings, warning)
		}
	}
}

// The cache does not change any report.
func TestMemory(t *testing.T) {
	remembers := &Memory{}
	for _, n := range []int{5, 12} {
		views := []View{healthyView(n), without(healthyView(n), "dead", 1), without(healthyView(n), "dead", 1, 2, 3), without(healthyView(n), "paused", 1, 2, 3), healthyView(n)}
		for i, v := range views {
			want := Evaluate(v)
			v.Memory = remembers
			for range 2 {
				if got := Evaluate(v); !reflect.DeepEqual(got, want) {
					t.Errorf("%d nodes, view %d: with a memory\n%+v\nwithout\n%+v", n, i, got, want)
				}
			}
		}
	}
}

func BenchmarkJudgeCached(b *testing.B) {
	v := without(healthyView(20), "dead", 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	v.Memory = &Memory{}
	for b.Loop() {
		Evaluate(v)
	}
}

func TestTolerance(t *testing.T) {
	fiveReplicas := healthyView(5)
	fiveReplicas.Directory = ring.Plan(message.Settings{Nodes: 5, Replicas: 5, RegisterReplicas: 5, Companies: 1, Memory: 1 << 30}, nil)
	for id, s := range fiveReplicas.Statuses {
		s.Replicas = nil
		for _, c := range fiveReplicas.Directory.Companies {
			s.Replicas = append(s.Replicas, message.ReplicaStatus{Company: c.ID, Replica: c.Owners[id].Replica, Leader: new(message.NodeID(0))})
		}
		fiveReplicas.Statuses[id] = s
	}
	acksAll := healthyView(3)
	acksAll.Directory.Settings.Acks = "all"
	earlier := func(applied, earlier uint64) View {
		return change(healthyView(3), 0, func(s *message.NodeStatus) { s.Replicas[1].Applied, s.Replicas[1].Earlier = applied, &earlier })
	}
	for name, c := range map[string]struct {
		view  View
		state State
		text  string
	}{
		"one node":                {healthyView(1), Healthy, "tolerates no node failure now"},
		"three nodes":             {healthyView(3), Healthy, "tolerates 1 node failure now"},
		"five nodes":              {healthyView(5), Healthy, "tolerates 1 node failure now, because each company needs a majority of its 3 owners"},
		"five replicas":           {fiveReplicas, Healthy, "tolerates 2 node failures now"},
		"one of five is dead":     {without(healthyView(5), "dead", 1), Degraded, "tolerates no node failure now"},
		"acks all":                {acksAll, Healthy, "tolerates no node failure now, because with acks all, writes need every owner"},
		"one is stopping":         {change(healthyView(3), 1, func(s *message.NodeStatus) { s.Stopping = true }), Degraded, "tolerates no node failure now"},
		"far behind, but brief":   {earlier(100_000, 100), Healthy, "tolerates 1 node failure now"},
		"one entry, but for long": {earlier(101, 101), Degraded, "tolerates no node failure now"},
	} {
		if r := Evaluate(c.view); r.State != c.state || r.Cluster.ToleranceText() != c.text {
			t.Errorf("%s: %s; %s", name, r.Verdict, r.Cluster.ToleranceText())
		}
	}
}

func TestRestoredCompanyIsNotLostWhileItLoads(t *testing.T) {
	v := healthyView(3)
	c := v.Directory.Company(2)
	c.Generation, c.Founders = 1, nil
	for i := range c.Owners { // the nodes still run the replicas of the old generation
		c.Owners[i].Replica += 3
		c.Founders = append(c.Founders, message.Founder{Node: c.Owners[i].Node, Replica: c.Owners[i].Replica})
	}
	r := Evaluate(v)
	if r.Verdict != "unavailable: company 2 has yet to load the restored data" || !strings.Contains(r.Companies[2].Why, "still loading on nodes") {
		t.Errorf("%s: %s", r.Verdict, r.Companies[2].Why)
	}
	for n := range 2 { // a wiped node has nothing to load
		change(v, n, func(s *message.NodeStatus) { s.Incarnation++ })
	}
	if r := Evaluate(v); !strings.Contains(r.Verdict, "no majority") {
		t.Error(r.Verdict)
	}
}

func TestLoadingExplainsAMissingLeader(t *testing.T) {
	v := healthyView(3)
	for n := range 3 {
		change(v, n, func(s *message.NodeStatus) {
			s.Work = "loading a snapshot of company 2 (1 GiB)"
			for k := range s.Replicas {
				if s.Replicas[k].Company == 2 {
					s.Replicas[k].Leader = nil
				}
			}
		})
	}
	if r := Evaluate(v); !strings.HasSuffix(r.Verdict, " is loading a snapshot of company 2 (1 GiB))") {
		t.Error(r.Verdict)
	}
}

// No launcher reports a real partition, and the followers of an idle company do not fall behind.
func TestUnheardOwnerIsCutOff(t *testing.T) {
	v := healthyView(3)
	owners := v.Directory.Companies[1].OwnerNodes()
	v.Statuses[owners[0]].Replicas[1].Unheard = owners[1:2]
	if r := Evaluate(v); len(r.Companies[1].CutOff) > 0 {
		t.Errorf("with a replica that has just started: %s", r.Verdict)
	}
	v.Statuses[owners[1]].Replicas[1].SinceMS = 5000
	if r := Evaluate(v); r.State != Degraded || r.Cluster.Tolerates != 0 || !slices.Equal(r.Companies[1].CutOff, owners[1:2]) {
		t.Errorf("%s; %s", r.Verdict, r.Cluster.ToleranceText())
	}
}

func TestDetectorsThatLagBehindAStart(t *testing.T) {
	for uptime, want := range map[int64]string{500: "it has only just started", 60_000: "its links may be slow or cut"} {
		v := healthyView(3)
		for n, s := range v.Statuses {
			s.UptimeMS, s.Detector = uptime, []message.PeerState{{Node: 2, State: "dead"}}
			v.Statuses[n] = s
		}
		if r := Evaluate(v); !slices.Equal(r.Warnings, []string{"node 2 is responding, but the failure detector reports it as dead: " + want}) {
			t.Errorf("after %d ms: %q", uptime, r.Warnings)
		}
	}
}

func TestPeopleReadTheNameOfTheDirectory(t *testing.T) {
	r := Evaluate(without(healthyView(3), "dead", 0, 2))
	if want := "unavailable: companies 0,1,2,3 have no majority"; !strings.HasPrefix(r.Verdict, want) {
		t.Errorf("the verdict is %q, want it to begin with %q", r.Verdict, want)
	}
	if want := "unavailable: the directory and companies 1,2,3 have no majority"; !strings.HasPrefix(r.Headline(), want) {
		t.Errorf("the headline is %q, want it to begin with %q", r.Headline(), want)
	}

	for want, ids := range map[string][]message.CompanyID{
		"the directory":                {0},
		"the directory and company 10": {0, 10},
		"companies 10,20":              {10, 20},
	} {
		if got := CompanyNames(ids); got != want {
			t.Errorf("CompanyNames(%v) = %q, want %q", ids, got, want)
		}
	}
}

// A move has begun, and then its company has lost the majority. The new owner's node has nobody to catch up with.
func TestJoiningALeaderlessCompanyIsNotCatchingUp(t *testing.T) {
	const joiner = 4
	v := without(healthyView(5), "dead", 1, 2)
	c := v.Directory.Company(1)
	c.Owners = append(c.Owners, message.Owner{Node: joiner, Replica: c.Next, Joining: true, Instead: c.Owners[1].Replica})
	status := v.Statuses[joiner]
	status.CaughtUp = false
	v.Statuses[joiner] = status

	if Evaluate(v).Nodes[joiner].CatchingUp {
		t.Errorf("node %d is reported as catching up, want it healthy", joiner)
	}
}
