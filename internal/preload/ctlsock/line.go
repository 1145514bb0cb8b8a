package ctlsock

// The messages of a line. A line is a connection to the control socket that a program opens at its start, and that its children
// inherit. Its messages have no replies, because several processes share the connection, and any of them might read a reply.
//
// mapd answers in the process's table instead. That is the page table of its private heap (the memory from malloc), in a file that
// both the process and mapd map. A message names a table by the file's inode number.
//
// Each comment gives a message's arguments, the descriptor that accompanies it, and its meaning.
const (
	// Announce comes with a table. It says that a process has a private heap.
	Announce = iota + 64
	// Inherit names a table, and comes with a child's table. It copies the first into the second.
	Inherit
	// Attach names a table, and comes with a userfaultfd. It asks mapd to serve the heap's faults.
	Attach
	// Nudge names a table that has changed.
	Nudge
	// Connect comes with a socket, which mapd serves like a new connection.
	Connect
	// Notify has the address of a shared memory, an offset, and 1 if the woken threads will write. It wakes the threads on other
	// nodes that wait at that offset.
	Notify
	// Asleep has the address of a shared memory, an offset, a thread, and an owner ID or 0. An owner ID identifies the thread that
	// holds a lock. The message says that the first thread no longer needs the page at that offset, and that the lock's holder does.
	Asleep
)
