// Package paging has the pure parts of custom pagers: the messages between clients, the broker and the pager (wire.go), and the
// effect of a write and the pager's answer on a cached document (write.go).
//
// A custom pager is a user's program that supplies and validates the documents of a namespace, which the cluster caches. The
// broker is the service on a node that passes requests between clients and the pager. A call is one request from the broker to
// the pager, and its handle identifies it. A push is a document that the pager stores without being called. The steps of a PAGER
// message, such as PagerRead and PagerPoll, are constants of package message.
//
//	PAGING1  An answer or a push with the cached content leaves the stored bytes unchanged, so watchers get no event.
//	PAGING2  A document remembers the ID of an edit that the pager has accepted, however the pager changed its effect.
//
// Next: package internal/server/documents/pagers, the broker. docs/design/pagers.md describes the design.
package paging
