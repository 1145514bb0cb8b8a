// Package raft has the HTTP routes of the dashboard's Raft panel: one streams a company's messages and logs, and one steps a held company.
//
//	each owner's recorder ──▶ followNode ──┐
//	RaftLogs ───────────────▶ followLogs ──┴─▶ buffer ──▶ frame, ten times a second
//
//	RAFT1  A frame contains only what a node has recorded or reported. It says how many events it omits.
//	RAFT2  Times are on the serving node's clock. Events wait briefly in the buffer, so that a frame has those of all nodes in order.
//
// A frame is one server-sent event, with what has happened since the previous frame. A recorder keeps a node's recent Raft
// events in memory for as long as somebody polls it. A held company is under the injected fault `raft hold`.
//
// A stream has one goroutine for each owner and one for the logs, and waits for them before it ends.
//
// Next: package recorder, which records the events.
package raft
