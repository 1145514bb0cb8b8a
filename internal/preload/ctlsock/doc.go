// Package ctlsock implements the control socket through which programs reach their node's mapd: its path, its protocol, and socket
// activation, which starts mapd on the first connection. The C library's side is in ctlsock.h and ctlsock.c of package preload.
//
//	program ──connect──▶ DIR/CLUSTER-NODE.sock ◀── Activator listens, and passes the socket to `dmalloc mapd`
//
// A request or reply is a Message: a 56-byte header, data, and at most one descriptor. All numbers are little endian.
//
//	u32 op, or the message.Code of a reply    u32 length of the data    6 × u64 arguments
//
// mapd is two processes: a worker, which serves the programs, and a supervisor, which replaces the worker after a crash. The
// Activator is part of the node's process. It starts the supervisor, and sends it a Config whenever that changes. A mapd whose node
// has exited is an orphan. The node's next process adopts it, by taking over its socket and sending it Configs again.
//
// Several files accompany a socket NAME.sock:
//
//	NAME.sock.lock     the two locks of CTLSOCK2
//	NAME.sock.address  the node's message address (address.go)
//	NAME.sock.paging   the state of paged-out pages (paging.go)
//	NAME.sock.main     only beside an alias (CTLSOCK7): a symbolic link to the main socket
//	NAME.mapd          the socket through which a node adopts an orphan (adopt.go)
//
// Invariants:
//
//	CTLSOCK1  Only its owner can access the directory. The socket itself is open to all users, so a program that has found it can
//	       keep using it after changing its user ID.
//	CTLSOCK2  Two locks on the socket's lock file show that an Activator is listening and that mapd is running. Checking either
//	       therefore needs no connection, and does not start mapd.
//	CTLSOCK3  A connection is stateless, except between Pin and Put. If it breaks, the client resends the request.
//	CTLSOCK4  A line is the long-lived connection of a program and its children (line.go). mapd's supervisor holds it open, so it
//	       survives a crash of the worker, and ends only when mapd has exited.
//	CTLSOCK5  With Config.Outlive, mapd keeps running when its Activator is gone, and the node's next Activator adopts it (adopt.go).
//	CTLSOCK6  The socket is in a directory that survives a logout and is the same for all of a user's sessions, if one is usable
//	       (dirs.go). The Activator protects it from cleaners of /tmp (maintain.go).
//	CTLSOCK7  mapd also accepts on a second socket, the alias, under XDG_RUNTIME_DIR. It serves programs that do not
//	       share the node's /tmp. The Activator recreates it after a login, and sends it with the Config.
package ctlsock
