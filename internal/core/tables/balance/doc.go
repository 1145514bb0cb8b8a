// Package balance decides which slots of a table move to another company. It is pure.
//
// A company's fill is the fraction of its capacity that it uses, and two companies are level if their fills are equal. A packed
// cluster keeps its data in as few companies as possible, so a new table starts in one company. The companies that take new data
// are "in use", and their number grows when a leader is overloaded. A table's part is what one company stores of it.
//
// [Policy.Next] plans one move out of one company, by the first of four rules that applies:
//
//	unblock The company has refused a change for lack of space, in a packed cluster. Slots move to any emptier company, until the
//	        two are level. Empty slots of the refused table move too, if the target has more free space.
//	divert  Otherwise the slots of the refused change move, if it is certain to fit into the target.
//	relief  The company is at least 75% full, and another is at least 10 points emptier. Slots of any table move to the emptiest
//	        company that has space, until one of the two reaches the cluster's average.
//	share   A large table has much less than an equal share of its slots in some company, typically a new one. The company gives
//	        up the slots that it has beyond its own share. In a packed cluster, only the companies in use share a table until it
//	        takes a quarter of one company, and small tables are shared too once a leader has been overloaded.
//
// The rules keep these invariants:
//
//	BALANCE1  After a move of data, its target is no fuller than its source, so the sum of stored²/capacity falls. Only a share
//	          after an overload may go further, as long as its target stays at most half full, and a diversion, which
//	          lets a change succeed.
//	BALANCE2  The share rule lowers the sum of the squares of the table's slot counts. Other empty slots move only for a refused
//	          change, and only to more free space.
//	BALANCE3  A move fits into the free space of its target, even if its source is over capacity.
//
// Without new writes, the moves therefore end, and no placement is ever reached twice.
//
// Next: package internal/server/tables/rebalance, which runs the moves.
package balance
