package repl

import (
	"slices"
	"strings"
	"testing"
)

// firstVerbs are the commands that take part in shortening. Later ones do not (whole), so this list never grows.
var firstVerbs = []string{"h", "t", "m", "f", "w", "r", "d", "cas", "add", "who", "reg", "job", "kill", "revive", "pause", "resume", "nodes", "memory",
	"status", "companies", "leaders", "lead", "graph", "sql", "log", "trace", "sysdump", "stats", "set", "history", "sleep", "echo", "exit", "recover",
	"clock", "corrupt", "disk", "drill", "drop", "faults", "heal", "lease", "leases", "node", "partition", "release", "slow", "sync", "verify"}

// What a shortened word means, it means for ever: scripts and fingers know it.
func TestAbbreviationsAreStable(t *testing.T) {
	for _, name := range firstVerbs {
		for n := 1; n <= len(name); n++ {
			short := name[:n]
			var fit []string
			for _, other := range firstVerbs {
				if len(other) > 1 && strings.HasPrefix(other, short) {
					fit = append(fit, other)
				}
			}
			want := ""
			if slices.Contains(firstVerbs, short) {
				want = short
			} else if len(fit) == 1 {
				want = fit[0]
			}
			v, err := find(short)
			switch {
			case want == "" && err == nil:
				t.Errorf("%s is %s now, and could be %s", short, v.Name, strings.Join(fit, ", "))
			case want != "" && (err != nil || v.Name != want):
				t.Errorf("%s is no longer %s: %v", short, want, err)
			}
		}
	}
	for _, v := range verbs() {
		if !v.NoAbbreviation && !slices.Contains(firstVerbs, v.Name) {
			t.Errorf("%s is new and must be whole", v.Name)
		}
	}
}
