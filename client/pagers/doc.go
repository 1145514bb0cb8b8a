// Package pagers lets a program serve a document namespace. The cluster is then a read-through and write-through cache in front
// of that program, which is the namespace's custom pager.
//
// Programs use it through package client: a client.Heap has all methods of [PagerClient]. [PagerClient.NewPager] is all that most
// of them need. The other methods are the steps of the protocol, which the HTTP API also offers.
//
//	standby ──acquires the lock pager:NAMESPACE──▶ active: polls for calls, answers them, pushes ──loses the lock──▶ standby
//
// Goroutines: [Pager.Serve] starts one for each call, one for Config.Active and one that lists a standby, and waits for them.
//
// docs/pagers.md is the manual. Package internal/server/documents/pagers is the node's side.
package pagers
