package sim

import (
	"context"
	"strings"
	"testing"
)

// failing returns a config that fails because of a planted bug.
func failing(t *testing.T, b bug) Config {
	t.Helper()
	r, ok := findBug(b)
	if !ok {
		t.Fatalf("no seed finds %s", b)
	}
	return r.Config
}

// A story has the lines about the failing register and none about others, and ends with the violation.
func TestStoryShowsOnlyRelevantLines(t *testing.T) {
	r := Run(failing(t, noWriteBack))
	last := r.Story[len(r.Story)-1]
	if !strings.HasPrefix(last, r.Check+" violated: ") || !strings.Contains(last, r.Err.Text[4:20]) {
		t.Errorf("it ends with %q, the error is %q", last, r.Err.Text)
	}
	about, other := "register 0", "register 1"
	if strings.Contains(last, other) {
		about, other = other, about
	}
	found := false
	for _, l := range r.Story[:len(r.Story)-1] {
		found = found || strings.Contains(l, "begins: ") && strings.Contains(l, about)
		if strings.Contains(l, other) {
			t.Errorf("a story about %s has %q", about, l)
		}
	}
	if !found {
		t.Errorf("the story has no operation on %s:\n%s", about, strings.Join(r.Story, "\n"))
	}
}

// A passing history is not shrunk, and has a story only with Config.Tell.
func TestNothingToShrink(t *testing.T) {
	if r := Shrink(context.Background(), Config{Seed: 1}); r.Failed() || len(r.Story) > 0 {
		t.Errorf("got %s", r)
	}
	if r := Run(Config{Seed: 1, Tell: true}); len(r.Story) < 20 {
		t.Errorf("%d lines", len(r.Story))
	}
}

// With all fault classes off, no fault occurs.
func TestWithoutFaults(t *testing.T) {
	for seed := range uint64(20) {
		r := Run(Config{Seed: seed, Without: allFaults, Clients: 2, Ops: 20})
		if r.Failed() || r.Unknown != 0 || r.Deeds[statEntryLost]+r.Deeds[statEntryDuplicated]+r.Deeds[statOwnerRestarted]+r.Deeds[statClientCrashed]+r.Deeds[statReplicaReplaced] != 0 {
			t.Errorf("%s, %s", r, r.Deeds)
		}
	}
}
