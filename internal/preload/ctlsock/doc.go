// Package ctlsock is how programs reach the mapd of their node: where its socket lies, what is said there, and who starts mapd at
// the first knock. The C library has the same in ctlsock.h and ctlsock.c of package preload.
//
//	program ──connect──▶ DIR/CLUSTER-NODE.sock ◀── Porter listens, and hands the socket to `dmalloc mapd`
//
// Requests and answers are Letters: 56 bytes, data, and at most one descriptor. All numbers are little endian.
//
//	u32 op, or the message.Code of an answer    u32 length of the data    6 × u64 arguments
//
//	CTLSOCK1  Only its owner can enter the directory. The socket itself is open to all, so a program that has found it can go on using
//	       it after it has changed its user.
//	CTLSOCK2  Two locks on the file beside the socket say that a Porter listens, and that mapd runs. So looking starts nothing.
//	CTLSOCK3  A connection keeps no state, except between Hold and Put. If one breaks, the request is sent again.
//	CTLSOCK4  A line (see line.go) is held open by mapd's supervisor, so it ends only when mapd has exited.
package ctlsock
