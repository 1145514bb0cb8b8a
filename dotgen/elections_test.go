package dotgen

import (
	"strings"
	"testing"

	"dmalloc/election"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

func TestGapAfterAnUnseenEndIsABound(t *testing.T) {
	got := DrawElections(Elections{Tenures: []message.Tenure{
		{Company: 1, Term: 2, FromMS: 1000, ToMS: 2000, EndSeenBy: election.ByNobody}, {Company: 1, Term: 3, FromMS: 32_000, GapMS: 30_000}}})
	if !strings.Contains(got, "≤30.000 s") {
		t.Error(got)
	}
}

func TestPreCandidateIsNotACandidate(t *testing.T) {
	got := DrawCluster(picture.State{Nodes: []picture.Node{{State: alive}},
		Companies: []picture.Company{{ID: 1, Owners: []picture.Owner{{Mark: picture.Asks}}, Votes: &picture.Votes{PreVote: true}}}})
	if !strings.Contains(got, "pre-candidate") {
		t.Error(got)
	}
}
