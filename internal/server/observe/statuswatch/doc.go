// Package statuswatch serves PULSE, a long poll on a node's status. Live views in the shell and the browser use it to show
// elections and failures as they happen.
//
// Every event (a new leader, a vote, a new directory, a verdict of the failure detector) increments a version. A poll
// names the version that its client has seen, and is held until there is a newer one or its timeout ends. The reply has
// the node's status, the votes since that version, and the rate of operations over the last second.
//
//	STATUSWATCH1  While nobody polls, the node records no votes and takes no samples.
//	STATUSWATCH2  The version in a reply is read before the status, so the next poll reports what happens in between.
//
// Each held poll has one goroutine, and their number is bounded. Next: package stats.
package statuswatch
