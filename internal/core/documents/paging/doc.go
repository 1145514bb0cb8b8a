// Package paging has the pure parts of custom pagers: the messages between clients, the broker and the pager (wire.go), and the
// effect of a write and the pager's answer on a cached document (write.go).
//
//	PAGING1  An answer or a push with the cached content leaves the stored bytes unchanged, so watchers get no event.
//	PAGING2  A document remembers the ID of an edit that the pager has accepted, however the pager changed its effect.
//
// Next: package internal/server/documents/pagers, the broker. docs/design/pagers.md describes the design.
package paging
