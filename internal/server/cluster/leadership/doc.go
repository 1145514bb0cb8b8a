// Package leadership decides when the leadership of a company (a Raft group) moves to another of its owners (replicas). Elections
// replace a leader that has failed. This package covers the planned transfers, and has one type for each party that starts them:
//
//	[Transfers]  on the company's leader   `lead`, a planned stop, a slow disk, and a new company's move to its preferred owner
//	[Balancer]   on the directory's leader  spreads the leaders evenly after nodes or companies have come or gone
//	[Master]     on the master              takes the leadership of every company that it owns
//
// Balancer and Master send LEADER to the company's leader, as `lead` does. So every transfer ends in Transfers, which calls
// owner.Replica.HandOver.
//
// # Files
//
//	transfers.go  the handler of LEADER, and the transfers that the reconcile loop asks for
//	preferred.go  transfers to a company's preferred owner
//	resign.go     transfers before a planned stop
//	successor.go  which owner can take over
//	balance.go    Balancer
//	master.go     Master
//
// Each transfer has a goroutine, and Balancer and Master run at most one background task each. The node waits for them.
//
// Next: package placement, which moves the replicas themselves.
package leadership
