// Package admin is the client's cluster administration API: health checks, monitoring, leadership transfer, replica
// consistency checks and recovery from the loss of a quorum.
//
// Programs call the methods of [AdminClient] on a client.Heap, which embeds it:
//
//	health       Status                                    status.go
//	inventory    Directory, Nodes, Companies               inventory.go
//	diagnostics  SQL, Stats                                diagnostics.go
//	history      Chronicle, (Explain)Elections, TookOver   history.go
//	stepping     StepRaft, FindProposal, Steered           stepping.go
//	logs         Log, RaftLogs, OnNode                     logs.go
//	monitoring   Picture, WatchPicture, Graph, WatchGraph  picture.go, graph.go
//	replication  SetReplicas                               replicas.go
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
//
// # Terms
//
//   - A picture (picture.State) is the state of the whole cluster at one time, as the web page and `dmalloc top` display it.
//   - A pulse is one node's contribution to a picture: its status and its recent activity.
//   - The chronicle is the launcher's log of events, such as the death of a node. A tenure is one leader's time in office.
//   - A company's occupancy says which parts of its address range are allocated. Its map (heapmap.Map) lists ranges of blocks.
//   - A voter is an owner that has finished joining its company, and so counts toward a majority.
//   - A step of a context is one period of waiting with its own timeout (wait.Step). Long work starts a new step whenever it has
//     made progress, so the timeout limits the time without progress, and not the whole call.
//   - The slack (rpc.Slack) is the extra time that timeouts allow for a distant or slow cluster.
package admin
