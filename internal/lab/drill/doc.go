// Package drill injects faults into a running cluster and checks the result, in the manner of Jepsen. A seed generates a script
// of faults. While the script plays, clients run workloads and record every call. Then the drill heals the cluster and checks
// the recorded history.
//
//	seed ──▶ Plan ──▶ steps ──▶ player ──▶ Faults.Do("kill 2")      the commands that were run are recorded
//	         (pure)               │                                 as a script, which can be replayed
//	                              ├──▶ clients ──▶ Heap ──▶ the cluster
//	                              │       └──────▶ Recorder         call, return, outcome; one log per client
//	                              ▼
//	  heal, wait until healthy, read every key from every node, free everything
//	                              │
//	                              ▼
//	  history.Check: linearizability of each key, and checks of the whole run ──▶ Result: verdict, report, HTML timeline
//
// Terms:
//
//   - A script is a list of steps, each a pause and a shell command. A plan is a script that was generated from a seed.
//   - A victim is a placeholder for a node in a plan, such as "the leader of company 2". The player, which runs the steps,
//     replaces it with a node ID when the fault is injected.
//   - A node is out while it is down, paused or cut off.
//   - To heal is to end all active faults.
//   - A worker is one of the main clients. A target, or key, is what it operates on: a register, or a cell, which is a few bytes
//     of an allocation. Hot targets are shared by all workers; a private target is written by only one.
//   - The load is everything that runs besides the workers: package workload, the probes, the filler and the slot moves.
//   - A finding is a violation that a check has found. A stamp is a reading of the recorder's clock. Package history
//     defines both.
//
// The workers are separate from package workload, because they find bugs that its few requests on each cell do not: a register read
// that skips its write-back, and a cached write that is lost without a report. TestPlantedBugsFail plants both.
//
// The script (schedule.go, state.go, script.go)
//
//	DRILL1  A seed always generates the same steps, on every machine.
//	DRILL2  At most a minority of a company's replicas is out at once, except with kind "majority" or a power failure of all
//	    nodes. Of the 3f+1 replicas of a signed register, at most f are out or lying.
//	DRILL3  A node's files are corrupted or wiped only while no other node is out, and none goes out until the node is back.
//	DRILL4  Every fault ends: by the opposite command, by --for, or by the final heal and revives.
//	DRILL5  A plan that runs late catches up between faults (pace.go). Each lasts as long as planned, and DRILL2 and DRILL3 hold.
//
// Membership may change (schedule_membership.go, membership.go) by the kinds join, leave and replace. Replace keeps a node dead
// until its replicas are reassigned. A plan pauses while a node is added or drained. A node leaves or is replaced only while no
// other node is out, and faults that take nodes out wait while a company lacks owners, so DRILL2 and DRILL3 still hold. Clients
// move to the current members. At the end, every company must have all its owners and no change in progress.
//
// A script may also move the registers (reg spread 0,1,2). The drill does not move them back.
//
// The verdict. Package history records the calls and checks them.
//
//	DRILL21  It is "pass" only if every fault was injected, every key's history was found legal in time, and nothing has leaked.
//	DRILL24  After the heal, everything that the clients use works within Config.RecoveryTimeout.
//	DRILL25  No node finds damage in a replica, unless the drill has corrupted that node before. A flip in memory explains only
//	    one case (repairs.go).
//	DRILL26  By the end, a flipped bit has been repaired, or no longer matters because it was overwritten, freed or lost in a restart.
//
// Clients also take short read and write leases, and release them or let them expire. Reads under a lease come from a cache,
// and must be linearizable too.
//
// Write-back (losses.go, private.go)
//
// If lease holders may cache writes, the reply to a write says whether it was cached ("absorbed"). Such a write may be lost, but
// only if its holder dies or the lease ends before the write-back, and a node that survives must report the loss. So the drill
// polls each node for its session and its lost bytes. Clients also write private allocations that others rarely read, where
// writes stay cached until they are synced or lost, or the lease is released or revoked.
//
// Snapshots (snapshots.go, restore.go), if the cluster supports them: one client takes snapshots during the faults. After the
// other checks, the drill reads each, restores one, compares the heap with it, and undoes the restore.
//
//	DRILL41  Counters in several companies are incremented in order, each after the previous one was acknowledged. So at any
//	    instant, and in every snapshot, none is greater than the one before it or more than 1 below the first. A snapshot may
//	    be missing only if a majority's worth of disks was lost after it was taken.
//	DRILL42  The heap returns to its state from before the restore, or a snapshot of that state is kept.
//
// Shared memory (mapped.go), if Config.Mapped is set: programs load, store, swap and add words that clients also use. Other
// programs compete for POSIX locks in a second shared memory (package lockdrill).
//
//	DRILL71  The calls of both form one history. No store by a program may be lost, so a script that kills a machine runs only the locks.
//	DRILL72  At the end the programs are killed, and the log has each word's last value.
//
// Signed registers (lies.go): their history is checked like any other.
//
//	DRILL81  There is evidence only against nodes that the script made lie. The drill removes that evidence at the end.
//
// Package workload tests every other feature, through Go clients and HTTP (load.go, http.go). Beside it, slots move (slots.go),
// probes check progress (probes.go, progress.go), a filler may keep the heap full (filler.go), and the user's own program may run
// (usercommand.go).
//
//	DRILL91  The workloads' data is checked in every acknowledged snapshot. It is removed before the allocation table is
//	    checked, so an allocation that a retried request left behind is found there.
//	DRILL92  While the faults leave every company a connected majority, each accepts a write through some node within
//	    Config.RecoveryTimeout plus Config.Timeout.
//	DRILL93  A drill with a user's program passes only if the program exits with status 0. None of its processes outlives the drill.
//	DRILL94  A deadline may be off by the offsets of the clock faults that were active around it, and by no more (clocks.go).
//
// Clients touch only what the run created, and report any other change of the table as an error. So no other program may use the
// heap during a drill, except the one that Cluster.Command starts. With that one, the drill does not check or free allocations
// that it cannot prove to be its own, and restores no snapshot.
//
// A pass is not a proof. A drill cannot detect a lost value that was overwritten before any client read it, or a bug that needs
// different timing.
//
// Goroutines: Run starts one for each client, probe and request of the filler, and for each node's final reads, and waits for
// all of them; the caller's goroutine plays the script. Next: package launcher, which injects the faults.
package drill
