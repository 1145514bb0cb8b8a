// Package rebalance moves the slots of tables and namespaces onto new companies, and away from full ones.
//
// The leader of a company is responsible for the moves out of it. It measures the slots in its own replica, asks package balance
// for a plan, records the move in the directory and runs it. The directory and the companies hold all state, so after a crash or an
// election the next leader finds the move and continues it.
//
// A review is one such round of measuring, planning and moving. A packed cluster fills the companies that share their hosts one
// after another (package packing).
//
// A company's load is its capacity and how much it stores. It is blocked while changes wait for space in it, and such a change is
// called a waiter. The layout is a summary of the directory, whose changes cause a review.
//
// Every change of a table passes the stage [Service.AwaitSpace]. In a packed cluster, it marks the change as deferrable. If the
// company then replies that the change does not fit, the stage queues it, and proposes it again as the move frees space.
//
//	REBALANCE1  A leader reviews its company only when the placement, the capacities or its own usage have changed, or when it
//	            has work left. An idle cluster therefore sends no message for this service.
//	REBALANCE2  A move begins only while no other is in progress, unless that one has made the others wait for a minute.
//	            Of two moves that were planned at the same time, the directory accepts only the first.
//	REBALANCE4  After a company has refused a move for lack of space, the leader plans no other move to it until it has freed
//	            space, or for an hour. A cancelled move restores the loads, so the planner alone would repeat it forever.
//	REBALANCE6  In a packed cluster, a change is refused for lack of space only after a review that began later has found no move
//	            to make, or while reviews keep failing. Until then it waits, and the company stores no reply to it.
//
// One goroutine per node does the reviews and their moves. The first move of a new table runs in a goroutine of its request.
//
// Next: package balance, and the mover in package internal/client/kv.
package rebalance
