// Package matrix crosses every workload with every operation on a cluster. One run covers the cells of one operation: it starts a
// real cluster in virtual time, runs all workloads together, performs the operation several times among ordinary faults, heals the
// cluster, and checks the histories.
//
//	start ──▶ round ──▶ round … ──▶ heal ──▶ final reads ──▶ compare the replicas ──▶ check each workload
//	            │
//	            └─ a crash or a network fault, in some rounds; the operation; a wait until the cluster is healthy
//
// Throughout a run, nodes lose replies, links are slow, and slots move between companies. The run compares the output of `status`
// and other views with a timeline of the injected faults (truth.go, views.go).
//
// A cell is one pair of a workload and an operation. A world is the configuration of a run: the cluster's size and settings, and
// the speed of its network and disks. A finding is a violation that a check has detected.
//
// A run of Sequence has a different operation in each round, in a world that its seed chooses (world.go, thresholds.go, sequence.go).
//
// A new operation is a row in operations.go, and a new workload is one in package workload. Either gets all its cells without further
// code. An operation must tell the workloads what it may discard; see workload.Set.MayLose.
//
// A seed fixes the choices of faults and requests, but not the scheduling of goroutines, Raft's timeouts or random IDs. A failure
// therefore prints the rejected history, the world and what was done to the cluster. docs/design/testing.md has the commands.
package matrix
