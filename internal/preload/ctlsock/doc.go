// Package ctlsock implements the control socket through which programs reach their node's mapd: its path, its protocol, and socket
// activation, which starts mapd on the first connection. The C library's side is in ctlsock.h and ctlsock.c of package preload.
//
//	program ──connect──▶ DIR/CLUSTER-NODE.sock ◀── Activator listens, and passes the socket to `dmalloc mapd`
//
// A request or reply is a Message: a 56-byte header, data, and at most one descriptor. All numbers are little endian.
//
//	u32 op, or the message.Code of a reply    u32 length of the data    6 × u64 arguments
//
//	CTLSOCK1  Only its owner can access the directory. The socket itself is open to all users, so a program that has found it can
//	       keep using it after changing its user ID.
//	CTLSOCK2  Two locks on the socket's lock file show that an Activator is listening and that mapd is running. Checking either
//	       therefore needs no connection, and does not start mapd.
//	CTLSOCK3  A connection is stateless, except between Pin and Put. If it breaks, the client resends the request.
//	CTLSOCK4  A line (see line.go) is held open by mapd's supervisor, so it ends only when mapd has exited.
//	CTLSOCK5  With Config.Outlive, mapd keeps running when its Activator is gone, and the node's next Activator adopts it (adopt.go).
//	CTLSOCK6  The socket is in a directory that survives a logout and is the same for all of a user's sessions, if one is usable
//	       (dirs.go). The Activator protects it from cleaners of /tmp (maintain.go).
//	CTLSOCK7  mapd also accepts on a second socket, the alias, under XDG_RUNTIME_DIR. It serves the clients of earlier releases, and
//	       programs that do not share the node's /tmp. The Activator recreates it after a login, and sends it with the Config.
package ctlsock
