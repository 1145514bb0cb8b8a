// Package balance decides which slots of a table move to another company. It is pure.
//
// [Next] plans one move out of one company, by the first of two rules that applies:
//
//	relief  The company is at least 75% full, and another is at least 10 points emptier. Slots of any table move to the emptiest
//	        company that has space, until one of the two reaches the cluster's average.
//	share   A large table has much less than an equal share of its slots in some company, typically a new one. The company gives
//	        up the slots that it has beyond its own share. Tables that predate format 6 are exempt, because a move locks out
//	        clients of released versions.
//
// Both rules keep these invariants:
//
//	BALANCE1  After a move, its target is no fuller than its source. So every move of data lowers the sum of stored²/capacity.
//	BALANCE2  Only the share rule moves empty slots, and it lowers the sum of the squares of the table's slot counts.
//	BALANCE3  A move fits into the free space of its target, even if its source is over capacity.
//
// Without new writes, the moves therefore end, and no placement is ever reached twice.
//
// Next: package internal/server/rebalance, which runs the moves.
package balance
