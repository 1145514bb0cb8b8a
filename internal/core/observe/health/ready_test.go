package health

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// HEALTH10. Node 0 leads company 1 and the directory, and node 1 follows it.
func TestReadinessAgreesWithTheReport(t *testing.T) {
	inCompany1 := func(node int, edit func(*message.ReplicaStatus)) View {
		return change(healthyView(3), node, func(s *message.NodeStatus) { edit(&s.Replicas[1]) })
	}
	unheard := inCompany1(0, func(r *message.ReplicaStatus) { r.Unheard = ids(1) })
	change(unheard, 1, func(s *message.NodeStatus) { s.Replicas[1].SinceMS = 60_000 })

	for name, c := range map[string]struct {
		view View
		want string
	}{
		"healthy":         {healthyView(3), ""},
		"hanging disk":    {change(healthyView(3), 1, func(s *message.NodeStatus) { s.DiskStalledMS = 7000 }), "has not responded for 7s"},
		"stopping":        {change(healthyView(3), 1, func(s *message.NodeStatus) { s.Stopping = true }), "shutting down"},
		"missing replica": {change(healthyView(3), 1, func(s *message.NodeStatus) { s.Replicas = s.Replicas[:3] }), "company 3 on node 1 is not serving"},
		"failed replica":  {inCompany1(1, func(r *message.ReplicaStatus) { r.State = "it failed to start" }), "company 1 on node 1 is not serving"},
		"lagging":         {inCompany1(0, func(r *message.ReplicaStatus) { r.Applied, r.Earlier = 300, new(uint64(200)) }), "catching up in company 1"},
		"unheard":         {unheard, "cut off from the leader of company 1"},
		"no majority":     {without(healthyView(3), "dead", 0, 2), "company 0"},
	} {
		why := Unready(c.view, 1)
		if !strings.Contains(why, c.want) || (why == "") != (c.want == "") {
			t.Errorf("%s: Unready = %q, want %q", name, why, c.want)
		}
		if r := Evaluate(c.view); (r.Cluster.Tolerates > 0) != (why == "") {
			t.Errorf("%s: the cluster tolerates %d failures, but Unready = %q; want them to agree", name, r.Cluster.Tolerates, why)
		}
	}
}

func TestFaultOfAnotherNodeLeavesANodeReady(t *testing.T) {
	for name, v := range map[string]View{
		"dead":         without(healthyView(3), "dead", 2),
		"hanging disk": change(healthyView(3), 2, func(s *message.NodeStatus) { s.DiskStalledMS = 7000 }),
	} {
		if why := Unready(v, 1); why != "" {
			t.Errorf("%s: Unready = %q, want ready", name, why)
		}
	}
}

func TestRejoiningNodeIsNotHealthy(t *testing.T) {
	r := Evaluate(change(healthyView(3), 1, func(s *message.NodeStatus) { s.CaughtUp = false }))
	if want := "degraded: node 1 is catching up after a start"; r.Verdict != want {
		t.Errorf("the verdict is %q, want %q", r.Verdict, want)
	}
}
