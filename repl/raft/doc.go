// Package raft has the shell's commands that show Raft at work: `raft` for the replicas' logs, and `leaders` for the elections.
//
// # Terms
//
//	view             what the replicas of one company report about their logs at one time (raftlog.View)
//	held             of a company: `raft hold` has stopped its timers and queues its messages
//	pending message  a queued message of a held company, which the user delivers or drops
//	pending write    a command whose change the held leader has appended to its log, and whose outcome is not known yet
//	decided          of a pending write: its entry is committed, or can no longer be committed
//	next, match      what a leader tracks for each follower: the next log index to send, and the last one known to be replicated
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options. A subcommand is c.Args[0].
//   - A command that is marked Long has no overall timeout. It calls c.RequestContext to limit a single request.
//   - In a Result, Fields are for JSON, and Columns and Rows for tables and CSV. Right marks the right-aligned columns. In table
//     output, Text replaces the rows. Note goes to standard error.
//   - format.Escape(text, false) makes text safe for a terminal. With true, it keeps newlines and tabs.
//   - repl.StateOf returns a map in which the package keeps state between the commands of one shell.
//   - Shell.QuickDirectory and Shell.QuickTable fetch optional information. They return nil if the node is slow.
package raft
