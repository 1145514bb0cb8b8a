// Package pagers lets a program serve a document namespace. The cluster is then a read-through and write-through cache in front
// of that program, which is the namespace's custom pager.
//
// Programs use it through package client: a client.Heap has all methods of [PagerClient]. [PagerClient.NewPager] is all that most
// of them need. The other methods are the steps of the protocol, which the HTTP API also offers.
//
//	standby ──acquires the lock pager:NAMESPACE──▶ active: polls for calls, answers them, pushes ──loses the lock──▶ standby
//
// The broker is the part of a node that queues a namespace's calls until the pager has polled for them and answered. A token is
// the fencing token of the pager's lock, and proves that an instance is the active one. To push is to store a document without a
// call.
//
// Goroutines: [Pager.Serve] starts one for each call, one for Config.Active and one that lists a standby, and waits for them.
//
// docs/pagers.md is the manual. Package internal/server/documents/pagers is the node's side.
package pagers
