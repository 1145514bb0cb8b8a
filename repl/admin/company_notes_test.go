package admin

import (
	"slices"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

func TestBriefCompanyNotes(t *testing.T) {
	d := ring.Plan(message.Settings{Nodes: 5, Replicas: 3, Companies: 5, Memory: 1 << 30}, nil)
	if got := briefCompanyNotes(nil, d); got != nil {
		t.Errorf("a new cluster has the notes %q, want none", got)
	}

	// Nodes 1 and 2 have died while node 3 was joining company 1.
	d.Company(1).Owners = append(d.Company(1).Owners, message.Owner{Node: 3, Joining: true})
	companies := []client.Company{
		{ID: 0, Owners: []message.NodeID{0, 1, 2, 3, 4}, Alive: 3, Missing: 2},
		{ID: 1, Owners: []message.NodeID{0, 1, 2}, Alive: 1, Missing: 2, Moves: []client.Moving{{Node: 3}}},
		{ID: 2, Owners: []message.NodeID{1, 2, 3}, Alive: 1, Missing: 2},
		{ID: 4, Owners: []message.NodeID{3, 4, 0}, Alive: 3},
	}
	want := []string{
		"the directory: under-replicated (3 of 5 owners alive)",
		"companies 1,2: unavailable (1 of 3 owners alive)",
		"node 3 will join company 1 once that has a leader",
		"node 3 stores more than the usual 3 companies, so each gets less capacity",
	}
	if got := briefCompanyNotes(companies, d); !slices.Equal(got, want) {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}

func TestCompanyNotesNameOnlyOpenRepairs(t *testing.T) {
	complete := health.DescribeRepair(0, message.Repair{Company: 1, Stage: message.Reloaded})
	open := health.DescribeRepair(2, message.Repair{Company: 1, Stage: message.Replacing})
	companies := []client.Company{{ID: 1, Repairs: []health.Repair{complete, open}}}

	want := []string{open.Text}
	for _, got := range [][]string{companyNotes(companies), briefCompanyNotes(companies, nil)} {
		if !slices.Equal(got, want) {
			t.Errorf("the notes are %q, want %q", got, want)
		}
	}
}
