// Package raft has the shell's commands that show Raft at work: `raft` for the replicas' logs, and `leaders` for the elections.
package raft
