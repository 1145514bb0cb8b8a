//go:build long

package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// TestLessons covers the traces of elections.
func TestBannerAndTraceOfMembershipChange(t *testing.T) {
	t.Parallel()
	term := openTerminal(t, []string{"-n", "3", "--companies", "1", "--yes"})
	if strings.Count(term.banner, "http://") != 1 || !strings.Contains(term.banner, "`h`") {
		t.Errorf("the banner is\n%s", term.banner)
	}
	term.step("kill 2", false)
	short := term.step("trace revive 2 --wipe", false)
	if !regexp.MustCompile("(?s)n2 joins as a learner.*n2 is promoted.*`trace --last`").MatchString(short) {
		t.Errorf("the short form is\n%s", short)
	}
	term.step("set pager off", false)
	if all := term.step("trace --last", false); !strings.Contains(all, "co = company") || !strings.Contains(all, "RETIRE") {
		t.Errorf("the whole trace is\n%s", all)
	}
}
