package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestEveryFlagOfUpHasOneGroup(t *testing.T) {
	var help strings.Builder
	top := root()
	top.SetOut(&help)
	top.SetArgs([]string{"up", "--help"})
	up, err := top.ExecuteC()
	if err != nil {
		t.Fatal(err)
	}
	up.Flags().VisitAll(func(f *pflag.Flag) {
		if n := len(regexp.MustCompile(`(?m)^  (-., |    )--`+f.Name+" ").FindAllString(help.String(), -1)); n != 1 {
			t.Errorf("the help lists --%s %d times; put it in one of upFlagGroups", f.Name, n)
		}
	})
	if !strings.Contains(strings.Join(strings.Split(help.String(), "\n")[:6], "\n"), "-n, --nodes") {
		t.Errorf("the help does not begin with -n:\n%s", &help)
	}
}
