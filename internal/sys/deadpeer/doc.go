// Package deadpeer closes a TCP connection within 10 seconds after the peer's machine has stopped answering, for example because
// it lost power. Without it, the kernel retransmits for a quarter of an hour, and nobody dials the peer's new address.
//
//	state of the connection       what asks the peer    what closes the connection
//	idle                          keepalive probes      the kernel
//	data is unacknowledged        retransmissions       Linux: a timer that reads TCP_INFO; macOS and Windows: the kernel
//	the peer's buffer is full     window probes         Linux: the same timer, after two unanswered probes
//
// The peer's kernel answers all three, so a process that is paused or reads slowly keeps its connections. That is why Linux's
// TCP_USER_TIMEOUT is not used: it also ends a connection whose live peer has a full buffer. Window probes back off to two minutes,
// so a machine that fails in that state is noticed later, unless the caller has a write deadline.
//
// The package starts no goroutines. Next: package transport.
package deadpeer
