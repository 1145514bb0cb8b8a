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
