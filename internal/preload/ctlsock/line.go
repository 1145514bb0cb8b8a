package ctlsock

// The messages of a line: a connection that a program opens at its start, and that its children inherit. They have no replies,
// because several processes share the connection. mapd answers in the heap's table, which a message names by its inode number.
const (
	Announce = iota + 64 // with a table: a process has a private heap
	Inherit              // table; with a child's table: copy the first into the second
	Attach               // table; with a userfaultfd: serve the heap's faults
	Nudge                // table: look at it, because it has changed
	Connect              // with a socket: serve it like a new connection
	Notify               // the address of a shared memory, an offset, 1 if they will write: wake the threads on other nodes that wait there
	Asleep               // the address of a shared memory, an offset, a thread, an owner ID or 0: that owner needs the page, and the thread does not
)
