package integration_test

import (
	"strings"
	"testing"
	"time"

	"dmalloc/repl"
)

// PAST2: a restore also rolls deadlines back.
func TestDiffShowsDeadlines(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int; kv put t trial 1 --ttl 5s; kv put t gone 1 --ttl 5s; kv put t same 1 --ttl 1h; kv put t later 1 --ttl 1h; kv put t both 1; snap")
		l.do("kv persist t trial; kv put t later 1 --ttl 2h; kv put t both 2 --ttl 1h")
		time.Sleep(6 * time.Second)
		_, out, _ := l.run(repl.Options{}, "snap diff last; set output csv; snap diff last")
		expectReport(t, strings.Join(strings.Fields(out), " "), "2 keys would expire", `"trial" changed, would expire at once`, `"gone" removed, would expire at once`,
			`"later" deadline changed`, `"both" value, deadline changed`, "!same", "t,trial,,,,expired")
	})
}
