package top

import (
	"regexp"
	"strings"
	"testing"
)

func TestPartialViewComesFirst(t *testing.T) {
	s := broken()
	s.Partial, s.Companies[1].Unknown, s.Companies[1].Votes = "only the view of node 0", true, nil
	text := Frame(s, View{Width: 100, NowMS: s.AtMS})
	if first, _, _ := strings.Cut(text, "\n"); !strings.Contains(first, s.Partial) || !regexp.MustCompile(`\? +\? +no owner is reachable`).MatchString(text) {
		t.Error(text)
	}
}

func TestFrameDoesNotLookBetterOrEmptierThanItIs(t *testing.T) {
	s := broken()
	s.Nodes[0].State = "silent"
	s.Companies[2].Votes.PreVote = true
	s.Companies[3].Used, s.Companies[3].Allocations = 9000, 0 // table rows
	text := Frame(s, View{Width: 80, NowMS: s.AtMS})
	for _, want := range []string{`(?m)^ 0 +silent.*\?$`, "no leader; pre-candidate n2", "<1%"} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}
