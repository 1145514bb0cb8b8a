// Package stepping defines how a user steps through Raft, and explains each step. It is pure.
//
// The fault `raft hold` stops the timers of a company's replicas, and makes each of them queue the messages that it sends. A client
// then directs the replicas with STEP requests. It delivers one message like this:
//
//	client ── Expect ──▶ receiver            returns its state before the message
//	client ── Send ────▶ sender ══ message, over the real link ══▶ receiver
//	client ── Await ───▶ receiver            returns its state afterward, with what it has queued ──▶ Explain
//
//	STEPPING1  To Raft and to leader leases, a hold is only a slow clock and a network that delays, reorders and loses messages.
//	    No sequence of steps can therefore violate linearizability.
//	STEPPING2  A replica reports its state when it has no work left, and the client has one replica after another number its new
//	    messages. The same steps from the same state therefore give the same numbers.
//	STEPPING3  An explanation states only what the replica's state and its messages show.
//
// Next: hold.go in package owner, which queues the messages, and StepRaft in package admin, which sends the requests.
package stepping
