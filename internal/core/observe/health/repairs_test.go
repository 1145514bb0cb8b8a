package health

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// damaged returns v with a further case in the replica of company 2 on node n.
func damaged(v View, n int, stage message.RepairStage) View {
	return change(v, n, func(s *message.NodeStatus) {
		s.Repairs = append(s.Repairs, message.Repair{
			Number:  uint64(len(s.Repairs)) + 1,
			Company: 2,
			What:    "the index of keys",
			FoundBy: message.FoundByRead,
			FoundMS: s.TimeMS,
			Stage:   stage,
			TookMS:  12,
		})
	})
}

// follower returns an owner of company 2 that does not lead it in healthyView(3). which is 1 or 2.
func follower(which int) int { return int(healthyView(3).Directory.Company(2).Owners[which].Node) }

func TestRepairSentences(t *testing.T) {
	const found = "node 1 found damage in its replica of company 2 (the index of keys) during a read, and "
	for stage, want := range map[message.RepairStage]string{
		message.Reloading:  found + "is repairing it by reloading its own Raft snapshot and log",
		message.Reloaded:   found + "repaired it in 12 ms by reloading its own Raft snapshot and log",
		message.Replacing:  found + "is repairing it by copying the data from the other owners",
		message.Replaced:   found + "repaired it in 12 ms by copying the data from the other owners",
		message.Disputed:   "node 1 found that the owners of company 2 differ (the index of keys), and no majority of them agrees",
		message.Unrepaired: found + "cannot repair it yet, either from its own files or from the other owners",
		"newer":            found + "is repairing it (newer)",
	} {
		r := Evaluate(damaged(healthyView(3), 1, stage))
		if len(r.Repairs) != 1 || r.Repairs[0].Text != want {
			t.Errorf("at the stage %s, the report lists %+v, want one case with the text %q", stage, r.Repairs, want)
		}
	}
}

// HEALTH12
func TestAReplicaUnderRepairIsNoCopy(t *testing.T) {
	a, b := follower(1), follower(2)
	for _, c := range []struct {
		name  string
		v     View
		state State
		says  string
	}{
		{"one", damaged(healthyView(3), a, message.Reloading), Degraded, "company 2 is under-replicated, node "},
		{"two", damaged(damaged(healthyView(3), a, message.Reloading), b, message.Replacing), Unavailable, "company 2 has no majority"},
		{"one, and one dead", damaged(without(healthyView(3), "dead", b), a, message.Reloading), Unavailable, "; revive "},
	} {
		r := Evaluate(c.v)
		company := r.Companies[2]
		if r.State != c.state || company.State != c.state || r.Cluster.Tolerates != 0 {
			t.Errorf("%s: the cluster is %s and tolerates %d, and the company is %s; want %s and 0",
				c.name, r.State, r.Cluster.Tolerates, company.State, c.state)
		}
		if !strings.Contains(r.Verdict, c.says) || !strings.Contains(r.Verdict, "has damage in company 2 that is not repaired yet") {
			t.Errorf("%s: the verdict is %q, want %q and the repair", c.name, r.Verdict, c.says)
		}
		if !slices.Contains(company.Repairing, message.NodeID(a)) || strings.Contains(company.Why, "check the logs") {
			t.Errorf("%s: the company is %+v, want node %d under repair, which needs no help", c.name, company, a)
		}
		if Unready(c.v, message.NodeID(a)) == "" {
			t.Errorf("%s: node %d is ready during its repair", c.name, a)
		}
	}
}

// HEALTH12
func TestADisputeMakesACompanyUnavailable(t *testing.T) {
	a, b := follower(1), follower(2)
	for advice, v := range map[string]View{
		"--wipe": damaged(healthyView(3), a, message.Disputed), // the other owners have yet to notice
		"revive " + message.NodeID(b).String() + " to break the tie": damaged(without(healthyView(3), "dead", b), a, message.Disputed),
	} {
		r := Evaluate(v)
		const want = "unavailable: company 2 has owners that differ and no majority that agrees; "
		if !strings.HasPrefix(r.Verdict, want) || !strings.Contains(r.Verdict, advice) || !r.Companies[2].Disputed {
			t.Errorf("the verdict is %q, want %q and the advice %q", r.Verdict, want, advice)
		}
		if len(r.Warnings) > 0 {
			t.Errorf("the warnings are %q, want none, because nobody knows which owner is damaged", r.Warnings)
		}
	}
}

// HEALTH12
func TestACompleteRepairLeavesAWarningForAWhile(t *testing.T) {
	v := damaged(healthyView(3), 1, message.Reloaded)
	r := Evaluate(v)
	want := []string{r.Repairs[0].Text + "; if this node finds damage again, suspect its hardware"}
	if r.State != Healthy || r.Cluster.Tolerates != 1 || !slices.Equal(r.Warnings, want) {
		t.Errorf("the cluster is %s, tolerates %d and warns %q; want healthy, 1 and %q", r.State, r.Cluster.Tolerates, r.Warnings, want)
	}

	r = Evaluate(damaged(v, 1, message.Replaced))
	if len(r.Repairs) != 2 || len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "case 2 since the node started, which points to bad hardware") {
		t.Errorf("after a second case, %d are listed and the warnings are %q; want 2, and one warning that counts them", len(r.Repairs), r.Warnings)
	}

	r = Evaluate(damaged(damaged(healthyView(3), 1, message.Unrepaired), 1, message.Reloaded))
	if len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "start the owners that are down") {
		t.Errorf("the warnings are %q, want the advice for the earlier case, which is stuck", r.Warnings)
	}

	r = Evaluate(change(v, 1, func(s *message.NodeStatus) { s.TimeMS += 2 * RepairShownFor.Milliseconds() }))
	if len(r.Repairs)+len(r.Warnings) > 0 {
		t.Errorf("much later, the report has %+v and %q, want nothing", r.Repairs, r.Warnings)
	}
}

// A company without a serving owner cannot take part in `snap restore`.
func TestTheLastOwnerIsRestoredInANewCluster(t *testing.T) {
	r := Evaluate(damaged(healthyView(3), 1, message.Unrepaired))
	for _, want := range []string{"`dmalloc snap save last FILE --data DIR`", "`dmalloc up --data NEW --restore FILE`"} {
		if len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], want) {
			t.Errorf("the warnings are %q, want one with %s", r.Warnings, want)
		}
	}
}
