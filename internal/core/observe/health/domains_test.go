package health

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// placed returns a healthy cluster whose nodes got sites such as "zone/host" after its replicas were placed.
func placed(layout string) View {
	sites := strings.Fields(layout)
	v := healthyView(len(sites))
	for i, site := range sites {
		n := &v.Directory.Nodes[i]
		n.Zone, n.Host, _ = strings.Cut(site, "/")
	}
	return v
}

func TestNoReplicaWillMoveToALeavingNode(t *testing.T) {
	v := placed("/a /a /a /b /c")
	v.Directory.Nodes[4].Leaving = true
	if r := Evaluate(v); !strings.Contains(strings.Join(r.Warnings, ""), "over more hosts") {
		t.Errorf("%q", r.Warnings)
	}
}

func TestNodeWithoutAZoneFailsWithItsHost(t *testing.T) {
	r := Evaluate(placed("x/a /a y/b"))
	if got := domainNames(r.Cluster.CannotLose); got != "zone x or host a" {
		t.Errorf("cannot lose %s", got)
	}
}

func TestCannotLose(t *testing.T) {
	for _, c := range []struct{ layout, names, warning string }{
		{"/a /a /a", "", ""},
		{"/a /b /c", "", ""},
		{"x/a x/b x/c", "zone x", ""},
		{"x/a y/a z/a", "host a", ""},
		{"/a /a /b", "host a", "if host a fails, some companies lose their quorum; spread the nodes evenly over more hosts"},
		{"/a /a /b /b", "host a or host b", "if host a or host b fails"},
		{"x/a x/b y/c", "zone x", "more zones"},
		{"x/a /b y/c z/d x/b", "zone x or host b", "give node 1 the zone of its host"},
		{"/a /a /a /b /c", "host a", "replicas will move"},
		{"/a /b /c /a /b /c", "host a or host b or host c", ""}, // the verdict says that registers are being spread
	} {
		r := Evaluate(placed(c.layout))
		warnings := strings.Join(r.Warnings, "\n")
		if domainNames(r.Cluster.CannotLose) != c.names || (warnings == "") != (c.warning == "") || !strings.Contains(warnings, c.warning) {
			t.Errorf("%s: %s; warnings %q", c.layout, r.Cluster.ToleranceText(), warnings)
		}
		for _, host := range []string{"a", "b", "c"} { // HEALTH9
			v := placed(c.layout)
			for _, n := range v.Directory.Nodes {
				if n.Host == host {
					v = without(v, "dead", int(n.ID))
				}
			}
			named := slices.ContainsFunc(r.Cluster.CannotLose, func(d Domain) bool { return d.Name == host })
			if after := Evaluate(v); len(v.Statuses) > 0 && named != (after.State == Unavailable) {
				t.Errorf("%s: %s, but without host %s: %s", c.layout, r.Cluster.ToleranceText(), host, after.Verdict)
			}
		}
	}
}

func TestRegistersThatLagNameTheCommand(t *testing.T) {
	if text := (Cluster{Answering: 5, Replicas: 5, RegisterReplicas: 3, Tolerates: 1}).ToleranceText(); !strings.Contains(text, "`replicas 5`") {
		t.Error(text)
	}
}

func TestChangeInProgressIsNotAdvised(t *testing.T) {
	v := placed("/a /b /c /d /e")
	v.Directory.Replicas, v.Directory.RegisterReplicas = 5, 5
	if text := Evaluate(v).Cluster.ToleranceText(); !strings.Contains(text, "(more are being added)") {
		t.Error(text)
	}
}

func TestGrowingCompaniesNeedNoMoreZones(t *testing.T) {
	v := placed("x/a y/b z/c x/d y/e z/f")
	v.Directory.Replicas = 5
	r := Evaluate(ownedBy(v, 0, 1, 2, 3))
	if domainNames(r.Cluster.CannotLose) == "" || strings.Contains(strings.Join(r.Warnings, ""), "some companies lose") {
		t.Errorf("cannot lose %s; warnings %q", domainNames(r.Cluster.CannotLose), r.Warnings)
	}
}

func TestFourReplicasInThreeZones(t *testing.T) {
	v := placed("x/a y/b z/c x/d y/e z/f")
	v.Directory.Replicas = 4
	v = ownedBy(v, 0, 1, 2, 3)
	if r := Evaluate(v); !strings.Contains(strings.Join(r.Warnings, ""), "four replicas need four zones") {
		t.Errorf("%s: %q", r.Verdict, r.Warnings)
	}
}

func TestCompaniesThatCannotGetAllOwners(t *testing.T) {
	v := healthyView(5)
	v.Directory.Replicas = 5
	r := Evaluate(without(ownedBy(v, 0, 1, 2, 3), "dead", 4))
	if c := r.Companies[1]; c.State != Degraded || c.Why != "it should have 5 owners, but too few nodes are reachable" || !strings.Contains(r.Verdict, "companies 0,1,2,3,4,5 ") {
		t.Errorf("%s: %+v", r.Verdict, c)
	}
}

// ownedBy gives every company except the directory the same owners, and makes the first of them its leader.
func ownedBy(v View, owners ...message.NodeID) View {
	for n, s := range v.Statuses {
		s.Replicas = slices.DeleteFunc(s.Replicas, func(r message.ReplicaStatus) bool { return r.Company != 0 })
		v.Statuses[n] = s
	}
	for i := range v.Directory.Companies[1:] {
		c := &v.Directory.Companies[i+1]
		c.Owners = nil
		for _, n := range owners {
			s, replica := v.Statuses[n], uint64(n)+1
			c.Owners = append(c.Owners, message.Owner{Node: n, Replica: replica})
			s.Replicas = append(s.Replicas, message.ReplicaStatus{Company: c.ID, Replica: replica, Leader: &owners[0], Term: 2, Applied: 100})
			v.Statuses[n] = s
		}
	}
	return v
}
