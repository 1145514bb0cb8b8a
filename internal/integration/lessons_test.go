package integration_test

import (
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// LESSONS1. The lessons themselves need real processes, and are played in internal/e2e.
func TestLessonsLeaveOtherClustersAlone(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1))
		said := shellTranscript(t, l.tableOptions(), "slow 0 1 5ms\nlesson 1\n")
		wantText(t, "a cluster for work", said, "was not started with --learn; nothing was changed", "`./run.sh 5 --learn`")
		wantText(t, "its faults afterward", shellTranscript(t, l.tableOptions(), "faults\n"), "slow 0 1 5ms")
		wantText(t, "the list", shellTranscript(t, l.tableOptions(), "lesson\n"), "lesson 7  Figure 8", "lesson 9  A page that moves")
		wantText(t, "its advice", shellTranscript(t, l.tableOptions(), "lesson\n"), "cannot use this cluster", "`./run.sh 5 --learn`")
	})
}

func TestLessonsNeedFiveNodes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1), testcluster.Learn)
		wantText(t, "a small cluster", shellTranscript(t, l.tableOptions(), "lesson 1\n"), "need 5 nodes", "started with 3 nodes")
	})
}

func TestLessonMistakes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(1), testcluster.Learn)
		for script, want := range map[string]string{
			"lesson next":     "no lesson has been started",
			"lesson back":     "no lesson has been started",
			"lesson 0":        `there is no lesson "0"`,
			"lesson 10":       "expected a number from 1 to 9",
			"lesson nxt":      "next or back",
			"begin; lesson 1": "cannot run inside a transaction",
		} {
			wantText(t, script, shellTranscript(t, l.tableOptions(), script+"\n"), want)
		}
	})
}

func (l *shellLauncher) tableOptions() repl.Options {
	o := l.options()
	o.Output = "table"
	return o
}
