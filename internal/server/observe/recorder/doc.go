// Package recorder keeps a node's recent events for `trace` and the web page. Package trace defines the events.
//
// There is no request to start or stop. Each TRACE request returns the events after its cursor, and keeps the node recording for
// a few more seconds. Any number of clients can therefore follow a node, and none has to clean up.
//
//	RECORDER1  While the recorder is off, a hook costs one atomic load and allocates nothing.
//	RECORDER2  Recording ends, and its memory is freed, five seconds after the last TRACE request.
//	RECORDER3  The events are in a ring of fixed capacity. A reply says how many its reader has missed.
//	RECORDER4  A node that restarts records its first five seconds, because it catches up before a client can reach it.
//
// Next: package rafttrace, which turns Raft's messages and log writes into events.
package recorder
