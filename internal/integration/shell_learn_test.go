package integration_test

import (
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// expectEach runs each command, and checks that its output contains the texts that follow it.
func (l *shellLauncher) expectEach(steps [][]string) {
	l.T.Helper()
	for _, step := range steps {
		status, out, said := l.run(repl.Options{}, step[0])
		for _, want := range step[1:] {
			if status != 0 || !strings.Contains(out, want) {
				l.T.Fatalf("%s: want %q, got status %d and\n%s%s", step[0], want, status, out, said)
			}
		}
	}
}

// The company, the directory, the registers and the snapshots of a cluster for learning all follow the number of nodes.
func TestShellLearnGrowsAndShrinks(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1), testcluster.Learn)
		l.do("m 100 as a; w a 5 hello; reg w 7 first; snap")
		l.expectEach([][]string{
			{"node add", "company 1 is growing to 6 owners, with a majority of 4"},
			{"node add; reg w 7 second", "company 1 is growing to 7 owners, with a majority of 4"},
			{"sleep 10; status", "7 owners per company, 7 replicas per register", "tolerates 3 node failures now"},
			{"reg members", " 7  0,1,2,3,4,5,6"},
			{"kill 5; revive 5 --wipe; sleep 10; snap ls", "7 of 7"},
			{"kill 1 2 3; r a 5; reg r 7; m 1 as b", "hello", "second"},
			{"revive all; node remove 1", "company 1 has 6 owners, with a majority of 4"},
			{"node remove 2; node remove 3", "company 1 has 4 owners, with a majority of 3"},
			{"status", "4 owners per company, 4 replicas per register", "tolerates 1 node failure now"},
			{"snap restore last --yes; r a 5; reg r 7", "hello", "first"},
		})
		if _, out, said := l.run(repl.Options{}, "node remove 4; status"); strings.Contains(out+said, "add a node") {
			t.Errorf("a smaller cluster is reported as a fault:\n%s%s", out, said)
		}
	})
}

func TestShellLearnAtTheLimitOfReplicas(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		newShellLauncher(t, 9, testcluster.Companies(1), testcluster.Learn).expectEach([][]string{
			{"node add", "company 1 stays at 9 owners, the most that a company can have\nnode 9 is a spare"},
			{"reg w 1 x; sleep 3; status", "9 owners per company, 9 replicas per register", "tolerates 4 node failures now"},
			{"node remove 1", "company 1 has 9 owners, with a majority of 5"},
		})
	})
}

// A held company changes only through the user's steps, so `node add` must not return while its effects are still arriving.
func TestShellLearnAddsANodeToAHeldCompany(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1), testcluster.Learn)
		l.do("lead 0 2; lead 1 0; m 100")

		for _, id := range []string{"3", "4", "5"} {
			l.expectEach([][]string{
				{"raft hold; node add; raft", "n" + id + "    learner", "node " + id + " joins as a learner"},
				{"raft release; sleep 10"},
			})
		}
	})
}
