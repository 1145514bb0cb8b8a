// Package ranks runs a parallel job: several processes (ranks) of one program, spread over the nodes of a cluster. It implements
// `dmalloc run -n`.
//
// Here, the launcher is the `dmalloc run -n` process, and a link is its connection to one supervisor. The job's heap is the
// shared memory in the cluster that all its ranks use. The preload library is loaded into each rank, and gives it access to that
// heap.
//
//	launcher ◀──link──▶ [remote shell] ◀──▶ supervisor ──▶ the rank ──▶ its descendants
//
// Each rank has a supervisor, which runs in a separate session and adopts the rank's orphans (it is a child subreaper). Local and
// remote supervisors speak the same protocol on their standard input and output: a greeting line, and then frames in gob encoding.
// The program's arguments travel in a frame, so no shell sees them. These frames mark the stages of a job:
//
//	launcher     prepare          start           end             closes the link
//	supervisor            ready          exited        finished
//
//	RANKS1  No rank starts until all supervisors are ready. Rank 0's supervisor creates the job's heap before it is ready, and holds it
//	        until its link closes, which the launcher does only when every rank has finished or is lost.
//	RANKS2  A supervisor whose link fails ends all its descendants. The kernel closes a local link even if the launcher is killed, and
//	        a remote link fails after too many missed heartbeats.
//	RANKS3  Both ends of a link keep reading, because each stream has credit-based flow control. A slow reader of the job's output
//	        therefore blocks the ranks' writes, but delays no heartbeat, signal or exit status.
//	RANKS4  Two ranks never share a line of output.
//	RANKS5  With Spec.Threads, rank 0 runs on the launcher's host, inherits the launcher's standard streams, and is the only rank
//	        that receives its signals. The first rank to exit determines the job's status, and the others are killed at once.
//
// Nodes take no part in this: a node never starts a process for a client.
package ranks
