// Package placement moves the replicas of companies between nodes as nodes join, leave or stay dead. Package ring makes the
// decisions. This package gives it the failure detector's view, and carries the decisions out. A move has four steps:
//
//  1. The directory's leader plans it, and records a joining owner in the directory (plan.go).
//  2. That owner's node sees the directory, and starts an empty replica (node/assignments.go).
//  3. The company's leader adds the replica to the Raft group as a learner, promotes it once it has caught up, removes the old
//     one, and reports the result to the directory (membership.go).
//  4. The old owner's node deletes its replica (node/assignments.go).
//
// All progress is recorded in the directory or in the Raft membership, so a new leader continues where the old one stopped. A
// company's leader also proposes the capacity that the directory specifies for it (capacity.go).
//
// Planning runs in at most one background task. Everything else runs in the node's reconcile loop. docs/design/membership.md explains
// the design. Next: package ring.
package placement
