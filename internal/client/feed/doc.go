// Package feed long-polls the change feed of a company (FEED, section 19 of package message). It chooses an owner, notices
// when that owner fails, and continues at another one. Document watches and key watches are built on it.
//
// It does not interpret the changes, and it starts no goroutines.
package feed
