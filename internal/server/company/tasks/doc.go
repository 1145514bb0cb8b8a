// Package tasks runs queries whose work grows with the data, such as SQL and VERIFY. They have no time limit. The client polls for
// the result, sees the progress in each reply, and gives up when that stops changing. Section 9 of package message describes the
// wire format.
//
//	TASKS1  A poll is answered within pollWait, with the result or with the progress.
//	TASKS2  A task ends when its client cancels it, or has not polled for abandonAfter.
//	TASKS3  A task must be safe to repeat. Its result is delivered once, so a poll that is resent may start it again.
//
// A task runs in one of the node's query slots. At most one poll of each task waits, in a goroutine of the node.
package tasks
