// Package lockdrill is a drill's workload for POSIX locks between nodes. Programs on several nodes compete for a robust mutex and
// for a flock on one shared memory object. Each program is this executable with the C library preloaded (see Serve). The workload
// kills holders and waiters, and replaces every program that ends. The drill injects all other faults.
//
// The holder of a lock reports "hold" every few milliseconds, and the workload replies that it must keep or release the lock. If
// a machine is cut off for so long that another node takes over its lock, its paging daemon (mapd) must fence the former holder,
// which means to kill it.
//
//	programs ──"7 enter", "7 hold", "7 leave"──▶ one pipe ──▶ Workload ──keep or release──▶ the holder's standard input
//
// A program writes to the pipe only while it holds its lock. All programs run on this machine, so the order of the lines is the
// order of the events, and the checks depend on neither shared memory nor a clock.
//
//	LOCKDRILL1  A lock never has two holders: after a program has entered, no earlier holder writes another line.
//	LOCKDRILL2  If the mutex's holder did not leave, the next one gets EOWNERDEAD.
//	LOCKDRILL3  After healing, every program gets its lock. The workload kills only programs that have just held one, so it never
//	    ends a wait that would have lasted forever.
//	LOCKDRILL4  If a program fails, and the workload did not kill it, dmalloc has written the reason to its standard error.
//
// Goroutines: Start starts one that reads the pipe, and one for each program. Finish waits for all of them.
package lockdrill
