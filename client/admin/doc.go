// Package admin is the client's cluster administration API: health checks, monitoring, leadership transfer, replica
// consistency checks and recovery from the loss of a quorum.
//
// Programs call the methods of [AdminClient] on a client.Heap, which embeds it:
//
//	health       Status                                    status.go
//	inventory    Directory, Nodes, Companies               inventory.go
//	diagnostics  SQL, Log, Stats                           diagnostics.go
//	history      Chronicle, (Explain)Elections, TookOver   history.go
//	stepping     StepRaft, FindProposal, Steered           stepping.go
//	logs         Log, RaftLogs, OnNode                     logs.go
//	monitoring   Picture, WatchPicture, Graph, WatchGraph  picture.go, graph.go
//	replication  SetReplicas                                replicas.go
//	leadership   Lead, LeadAll, ClearMaster, Failover       leadership.go, failover.go
//	repair       Verify, Recover                           verify.go, recovery.go
//
// Inspection must work when the cluster does not. So it asks the nodes directly and in parallel (scatter-gather), with short
// timeouts, and needs no majority. An unreachable node is part of the result, not an error. In return, a result is not
// linearizable: its parts come from different nodes at slightly different times. The launcher's view of processes and faults
// is added if there is a launcher.
//
// WatchPicture long-polls each node with PULSE (poller.go), and gathers events and address occupancy in the background
// (collector.go, occupancy.go). All of its goroutines have ended when it returns. The evaluation is in pure packages: health
// computes the verdict, picture merges the reports, and dotgen renders the graphs.
//
// SQL and Verify may take any time. They poll the nodes for their progress (task.go).
//
// Only Lead, LeadAll, ClearMaster, SetReplicas and Recover change the cluster. Recover is the only one that can lose acknowledged writes,
// so it refuses while there is any evidence of a majority; docs/design/recovery.md has the argument.
//
// No method takes part in a transaction or reads a snapshot (SCOPE1 in package scope). Package control has the operations
// that act on the nodes' processes.
package admin
