// Package ledger checks workloads that move money between accounts in transactions.
//
//	LEDGER1  At every instant, the balances add up to what was deposited (WrongTotal).
//	LEDGER2  Some order of the transactions agrees with real time and explains all that they read. An acknowledged transaction
//	    appears in that order exactly once, and an unanswered one at most once (Check).
//
// WrongTotal is cheap enough for any run. Check searches, so it suits histories of some dozens of transactions.
package ledger
