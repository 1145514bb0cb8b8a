package integration_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// Nodes can be named as the prompt shows them, by their role, and several at once.
func TestShellNodeArguments(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1))
		for _, c := range [][2]string{
			{"lead 1 n2; kill leader", "node 2 killed\n"},
			{"revive all", "node 2 restarted and caught up"},
			{"revive all", "no node is dead"},
			{"kill 3 9", "node 9 does not exist; nothing was changed"},
			{"kill 3 n3", "node 3 is listed twice"},
			{"pause n3,4", "nodes 3,4 paused"},
			{"resume all", "nodes 3,4 resumed"},
			{"lead 1 0; partition leader|n1,2; heal", "ended fault 1: partition 0|1,2"},
			{"partition n0 | n1 n2; heal", "ended fault 2: partition 0|1,2"},
			{"partition 0, 1 > 2 --for 5s; heal", "ended fault 3: partition 0,1>2"},
			{"partition 0 1; heal all", "ended fault 4: partition 0,1|2,3,4"},
			{"partition 0 | | 1", "a group or a node ID is empty"},
			{"kill 0; kill 0 1 2", "nodes 1,2 killed\ncompanies 0,1 have no leader"},
			{"kill leader", "company 1 has no leader now"},
			{"revive 0", "but cannot catch up yet in company 1\nunavailable: company 1 has no majority"},
			{"revive 0 1 2", "node 0 is already alive"},
			{"kill 1, 2; revive 1 2", "nodes 1,2 restarted and caught up"},
		} {
			if _, out, said := l.run(repl.Options{}, c[0]); !strings.Contains(out+said, c[1]) {
				t.Errorf("%s: want %q in\n%s%s", c[0], c[1], out, said)
			}
		}
	})
}

// `kill` announces a replacement only if one will happen, and the shell reports it when it does.
func TestShellReportsReplacement(t *testing.T) {
	slow.Skip(t)
	sortedLines := func(text string) []string { return slices.Sorted(strings.Lines(text)) } // companies move in any order
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 4, testcluster.Companies(1), testcluster.ReplaceAfter(4*time.Second))
		for _, c := range [][2]string{
			{"kill 0 --for 2s; revive 0", ""},
			{"kill 3; revive 3", ""}, // it owns only the directory, which every node has
			{"kill 0; sleep 20s; revive 0", "note: the replicas of node 0 will move to other nodes after 4s of downtime, if they fit\n" +
				"note: the directory: removed node 0, which is down; owners: 1,2,3\n" +
				"note: company 1: node 3 replaced node 0, which is down; owners: 1,2,3\n"},
			{"partition 1|0,2,3; sleep 20s", "note: the directory: removed node 1, which is down; owners: 0,2,3\n" +
				"note: company 1: node 0 replaced node 1, which is down; owners: 0,2,3\n"},
		} {
			status, out, said := l.run(repl.Options{}, c[0])
			if said = shellProgress.ReplaceAllString(said, ""); status != repl.ExitOK || !slices.Equal(sortedLines(said), sortedLines(c[1])) {
				t.Errorf("%s: want %q, got status %d and\n%s%s", c[0], c[1], status, out, said)
			}
		}
	})
}

// The failure detectors of the minority must not make the majority look dead.
func TestShellShowsBothSidesOfAPartition(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1))
		for _, c := range [][2]string{
			// A failure detector reports as dead only a node that it has once seen alive.
			{"sleep 5s; partition 0,1,2|3,4; sleep 20s; status", "node 3 alive reported as dead by nodes 0,1,2"},
			{"status", "3 of 5 nodes and "},
			{"nodes", "0 alive alive"},
			{"companies", "nodes 0,1,2 and nodes 3,4 are partitioned from each other"},
		} {
			_, out, said := l.run(repl.Options{}, c[0])
			if squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }; !strings.Contains(squeeze(out+said), squeeze(c[1])) {
				t.Errorf("%s: want %q in\n%s%s", c[0], c[1], out, said)
			}
		}
	})
}
