package raft

import (
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: []repl.Verb{
			{
				Name:    "leaders",
				Forms:   []string{"[COMPANY]"},
				Run:     leaders,
				Effects: []repl.Effect{repl.NoChange},
				Does:    "list the elections, with their causes and votes",
				More: "Each row is one Raft term. gap_ms is how long the company had no leader before that term began; <= marks " +
					"an upper bound. The cause is start, timeout (the old leader fell silent), transfer (by `lead`), " +
					"rebalance, slow_disk (the leader's disk alone was slow), unfit (its replica was damaged or stuck), " +
					"shutdown or resumed (a silent leader continued its term). " +
					"Timeouts, failed elections and current outages are explained below the table. Each node stores " +
					"the elections that it saw, and the list combines the nodes that answer.",
				Examples: []string{"leaders", "leaders 1"},
			},
			{
				Name:           "raft",
				NoAbbreviation: true,
				Forms: []string{
					"[COMPANY]",
					"hold [COMPANY]",
					"step all",
					"step from NODES [to NODES]",
					"step to NODES",
					"step [MESSAGE...]",
					"drop all",
					"drop from NODES [to NODES]",
					"drop to NODES",
					"drop MESSAGE...",
					"timeout NODE",
					"release",
				},
				Run:     runRaft,
				Long:    true,
				Effects: []repl.Effect{repl.NoChange},
				Does:    "show a company's Raft logs, or step through Raft",
				Each: []string{
					"show the Raft logs of a company side by side",
					"stop a company's timers and queue its messages",
					"deliver all messages that are pending now",
					"deliver those that these nodes have sent",
					"deliver those for these nodes",
					"deliver the oldest pending message, or these",
					"discard all pending messages",
					"discard those that these nodes have sent",
					"discard those for these nodes",
					"discard these pending messages",
					"end a node's election or heartbeat timer",
					"deliver all messages and restart the timers",
				},
				More: "Each numbered column is a log index, and each cell is the term of the replica's entry there. ? marks an " +
					"entry that the replica does not know to be committed, s one that a snapshot has replaced, and . one that " +
					"is unknown. A replica that does not answer is shown with its last known state. Without COMPANY, the " +
					"command uses the held company, the company of _, or company 1. `watch raft` follows the logs.\n" +
					"A hold is an injected fault, so `heal` also ends it, and a persistent cluster allows it only with " +
					"--drills. During a hold, `raft` adds the pending messages and, if there is a leader, each follower's next " +
					"and match index. A write returns as soon as the leader has appended it, and the step that decides it " +
					"prints its outcome. A killed node loses the messages that it has queued.\n" +
					"all, from and to select among the messages that are pending when the command begins, so the replies " +
					"stay pending. A terminal lists only the numbers of messages that are for dead nodes, or obsolete " +
					"because their election or leadership is over. They can be delivered like any other. `h lessons` lists " +
					"guided examples.",
				Examples: []string{
					"raft",
					"raft 1",
					"raft hold",
					"raft timeout 1",
					"raft step",
					"raft drop 2",
					"raft step from 1 to 0,2",
					"raft step all",
					"raft release",
				},
			},
		},
		Groups: map[string][]string{"monitoring": {"leaders", "raft"}},
		Values: map[string]string{
			"MESSAGE": "the number of a pending message, or a range such as 5-8. They are taken in order, so a later one may be " +
				"the reply to an earlier one",
			"NODES":    "one or more nodes, separated by commas, such as 1,2",
			"raft all": "every pending message",
			"from":     "selects messages by their senders",
			"to":       "selects messages by their receivers",
		},
		HeldChange: heldChange,
		After:      reportDecided,
		Close:      abandonWrites,
	}
}

// name returns a node's short name, such as n2.
func name(n message.NodeID) string { return "n" + n.String() }
