// Package matrix crosses every workload with every operation on a cluster. One run covers the cells of one operation: it starts a
// real cluster in virtual time, runs all workloads together, performs the operation once or more among ordinary faults, heals the
// cluster, and checks the histories.
//
//	start ──▶ round ──▶ round … ──▶ heal ──▶ final reads ──▶ compare the replicas ──▶ check each workload
//	            │
//	            └─ a crash or a network fault, in some rounds; the operation; a wait until the cluster is healthy
//
// Throughout a run, nodes lose replies, links are slow, and slots move between companies. The run compares the output of `status`
// and other views with a timeline of the injected faults (truth.go, views.go).
//
// # Terms
//
//   - A cell is one pair of a workload and an operation. Package workload uses the same word for the objects that it checks.
//   - A world is the configuration of a run: the cluster's size and settings, and the speed of its network and disks. Some
//     clusters are created in an old data format, and some have nodes that imitate the previous release (upgrade.go).
//   - A fixed cell is a run of one operation, in the standard world for that operation. A sequence is a run with a different
//     operation in each round, in a world that is drawn from its seed (world.go, thresholds.go, sequence.go). The code tests
//     Operation.drawn to tell them apart: it is true in a sequence.
//   - A finding is a violation that a check has detected. The story is the log of what a run did to the cluster.
//   - A view is a command that shows the cluster's state, such as `status`. A look is one check of a view against the truth,
//     which is the recorded timeline of faults and replica states. A moment is one point on that timeline.
//   - The operator is the client run.admin, which performs the operations. The load is the set of running workloads.
//
// # Writing an operation
//
// An operation is a function of a run, which provides these methods:
//
//	await, operate  repeat a step until it succeeds; operate also counts it and adds it to the story
//	command         like operate, but in a sequence its first attempt may be delayed, crash, or overlap another operation
//	pass            lets time pass, with background faults, slot moves and looks
//	lasts           draws a random duration for a fault
//	running         lists the running nodes in random order, so running()[0] is a random node
//	victims         like running, but often puts a leader first
//	note, fault     only add a line to the story; the caller injects the fault itself
//	fail            records a finding
//
// The run embeds a testcluster.Cluster, so r.Nodes has the running nodes, and methods such as Kill, Host and Dial are the
// cluster's.
//
// The workloads treat every loss or refusal as a finding, unless the run has announced its cause. The methods of r.load whose
// names begin with May do that, and so do Snapshot and Restore, which only announce that one is in progress. Each returns a
// function that ends the announcement. r.load.Pause stops new requests until its result is called.
//
// Two constants recur. election (1 s) is how long a fault may still depose a leader after it has ended, and patience (30 s) is
// how long await keeps trying. The first argument of fail is the kind of the finding, such as history.Defect.
//
// A new operation is a row in operations.go, and a new workload is one in package workload. Either gets all its cells without further
// code. An operation must tell the workloads what it may discard; see workload.Set.MayLose.
//
// A seed fixes the choices of faults and requests, but not the scheduling of goroutines, Raft's timeouts or random IDs. A failure
// therefore prints the rejected history, the world and what was done to the cluster. docs/design/testing.md has the commands.
package matrix
