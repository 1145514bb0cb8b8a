package raft

import (
	"context"

	"dmalloc/election"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: []repl.Verb{
			{Name: "leaders", Forms: []string{"[COMPANY]"}, Run: leaders, Effects: []repl.Effect{repl.NoChange},
				Does:     "list the elections, with their causes and votes",
				More:     "Each row is one Raft term. gap_ms is how long the company had no leader before that term began; <= marks an upper bound. The cause is start, timeout (the old leader fell silent), transfer (by `lead`), rebalance, slow_disk (the leader's disk alone was slow), shutdown or resumed (a silent leader continued its term). Timeouts, failed elections and current outages are explained below the table. Each node stores the elections that it saw, and the list combines the nodes that answer.",
				Examples: []string{"leaders", "leaders 1"}},
			{Name: "raft", NoAbbreviation: true, YieldsToAlias: true, Forms: []string{"[COMPANY]"}, Run: showLogs, Long: true, Effects: []repl.Effect{repl.NoChange},
				Does:     "show the Raft logs of a company side by side",
				More:     "Each numbered column is a log index, and each cell is the term of the replica's entry there. ? marks an entry that the replica does not know to be committed, s one that a snapshot has replaced, and . one that is unknown. A replica that does not answer is shown with its last known state. Without COMPANY, the command shows the company of _, or company 1. `watch raft` follows the logs.",
				Examples: []string{"raft", "raft 1"}},
		},
		Groups: map[string][]string{"monitoring": {"leaders", "raft"}},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	ExplainElections(ctx context.Context) (election.Report, error)
	// RaftLogs takes the last known state of unreachable replicas from before, which may be the zero View.
	RaftLogs(ctx context.Context, company message.CompanyID, before raftlog.View) (raftlog.View, error)
}

func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }

// name is a node's name in a table or a short sentence.
func name(n message.NodeID) string { return "n" + n.String() }
