// Package drill breaks a cluster on purpose and gives a verdict. A seed makes a script of faults. While the script
// plays, clients work and record every call. Then the cluster is healed and the record is judged.
//
//	seed ──▶ Plan ──▶ steps ──▶ runner ──▶ Faults.Do("kill 2")      what was really done is itself a script:
//	         (pure)               │                                 replayed, it does the same again
//	                              ├──▶ clients ──▶ Heap ──▶ the cluster
//	                              │       └──────▶ Recorder         call, return, outcome; one log a client
//	                              ▼
//	  heal, wait until healthy, read every key from every node, free everything
//	                              │
//	                              ▼
//	  history.Check: linearizability of each key, and plain checks of the whole run ──▶ Result: pass or fail, story, picture
//
// The script (schedule.go, state.go, script.go)
//
//	DRILL1  A seed makes the same steps wherever and whenever it is asked.
//	DRILL2  At most a minority of a company's replicas is down, frozen or cut off at once, except by kind "majority". Of the
//	    3f+1 replicas of a signed register at most f are, those that lie counted with them.
//	DRILL3  A node's files are damaged or thrown away only while every other node is whole, until it is back.
//	DRILL4  Every fault ends: by its opposite, by --for, or at the end by heal and revive.
//	DRILL5  A plan that is late catches up between faults (pace.go): each lasts as long as planned, and DRILL2 and DRILL3 hold.
//
// Nodes may come and go (schedule_membership.go, membership.go): join, leave, and replace, which leaves a node dead until others
// have taken its place. A plan stands still while a node is added or drained. A node leaves or is replaced only while no
// other node is out, and faults that take nodes out wait while a company lacks owners. So DRILL2 and DRILL3 hold there,
// too. Clients use the nodes that there are. In the end every company must have all its owners, and none may be changing.
//
// Registers may be moved by a script, too (reg spread 0,1,2); they stay there.
//
// The verdict. Package history records the calls and checks them.
//
//	DRILL21  It is "pass" only if every fault was injected, every key was judged legal in time, and nothing is left over.
//	DRILL24  After the heal all that the clients use works within Config.Stuck.
//
// Clients take short leases, too, to read and to write, work under them, and give them back or let them end: what
// they read then comes from copies, and must be just as linearizable.
//
// Write-back (losses.go, private.go)
//
// Where holders may keep writes to themselves, the answer to a write says that it was absorbed. It may be lost, but only
// with its holder, or when a lease is over before it is written back; and a node that lives must say so. So while
// the clients work the nodes are asked how much they have lost, and in which session. Clients tend allocations that
// others seldom look at: there writes stay absorbed until they are synced, given back, revoked or lost.
//
// Snapshots (snapshots.go, restore.go), where the cluster has them: one client takes some while faults happen. When all else was judged,
// each is read, and one is restored, compared and undone.
//
//	DRILL41  Words in several companies are counted up one after the other, each after the answer of the one before. So at every
//	    instant none is greater than the one before it, nor smaller than the first by more than 1; and so it is in a snapshot.
//	    One may be gone only if as many disks were lost since as had to have it.
//	DRILL42  The heap is what it was before the restore, or a snapshot that has it is kept.
//
// A bank (bank.go), where the cluster has transactions: clients move money between accounts in several companies while faults
// happen, and another one counts.
//
//	DRILL51  Whoever reads all accounts in one transaction finds what was put in, and so does who reads them in a snapshot.
//	DRILL52  The accounts have in the end what follows from the transfers that were done. What was acknowledged was done, once. Of
//	    those without an answer the drill finds out, so none stays in doubt.
//
// Documents (documents.go), where the cluster has them: clients edit some while faults happen, and one watcher a node writes down what it is told.
//
//	DRILL61  An edit is repeated under its id until there is an answer. In the end each has been done, once.
//	DRILL62  The revs that a watcher is told of a document grow. It is told of each edit, and of the last state within Config.Stuck.
//
// Shared memory (mapped.go), where Config.Mapped asks for it: programs load, store, swap and add there, and clients call the same words.
//
//	DRILL71  The calls of both are one history. No machine dies and no loss is accepted, so nothing that a program has stored may be lost.
//	DRILL72  In the end the programs are killed, and the log has each word's last value.
//
// Signed registers (lies.go): their history is judged like any other.
//
//	DRILL81  Evidence is found only against nodes that the script has made lie. The drill drops it in the end.
//
// The paths that users take: HTTP (http.go, and package httpdrill), progress (progress.go) and the user's own program (usercommand.go).
//
//	DRILL91  The HTTP clients check their own results as they go. They remove all they made before the table of allocations is
//	    judged, so an allocation that a repeated request left behind is found there.
//	DRILL92  While the faults leave every company a connected majority, each accepts a write through some node within
//	    Config.Stuck plus Config.Timeout.
//	DRILL93  A drill with a user's program passes only if the program exits with status 0. None of its processes outlives the drill.
//
// Expiring keys, locks, listings, watches, exports and slot moves (keys.go, and package keydrill), from format 6 on.
//
//	DRILL94  A deadline may be off by the offsets of the clock faults that were active around it, and by no more.
//
// Clients touch only what the run made, and report any other change of the table as an error. So no other program may use the heap
// during a drill, except the one that Cluster.Command starts. With that one, the drill does not judge or free allocations that it
// cannot prove to be its own, and restores no snapshot.
//
// A pass is no proof. A drill cannot see a lost value that no client read before its key was written again, nor what
// goes wrong only under other timing.
//
// Goroutines: Run starts one for each client and for each node's final reads, and waits for all of them; the
// caller's goroutine plays the script. Next: package cluster, which injects the faults.
package drill
