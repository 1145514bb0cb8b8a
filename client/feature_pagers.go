package client

import (
	"dmalloc/client/documents"
	"dmalloc/client/pagers"
	"dmalloc/message"
)

// The types of package [pagers], which documents them.
type (
	Pager          = pagers.Pager
	PagerConfig    = pagers.Config
	PagerHandler   = pagers.Handler
	PagerCall      = pagers.Call
	PagerKind      = pagers.Kind
	PagerPoll      = pagers.Poll
	PagerBatch     = pagers.Batch
	PagerInstances = pagers.Instances
)

// The kinds of a [pagers.Call].
const (
	PagerRead    = pagers.Read
	PagerWatch   = pagers.Watch
	PagerUnwatch = pagers.Unwatch
	PagerPut     = pagers.Put
	PagerEdit    = pagers.Edit
	PagerDelete  = pagers.Delete
)

// ErrNoDocument is a pager's answer that a document does not exist, or is to be removed from the cache.
var ErrNoDocument = pagers.ErrNoDocument

// Reject returns the error with which a pager refuses a request for good. See [pagers.Reject].
func Reject(format string, args ...any) error { return pagers.Reject(format, args...) }

// CachedDocument opens a document for the broker of custom pagers. See [documents.OpenCached].
func (f ForNodes) CachedDocument(d *message.Directory, namespace, id string) (*documents.CachedDocument, error) {
	return documents.OpenCached(&f.h.keys, d, namespace, id)
}
