package pagers

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
)

// Kind says why a pager is called.
type Kind = paging.Kind

// The kinds of a Call.
const (
	Read    = paging.Read    // a client reads or changes a document that is not cached
	Watch   = paging.Watch   // a document has its first watcher in the cluster; repeated after a failover
	Unwatch = paging.Unwatch // its last watcher has left
	Put     = paging.Put     // a client creates or replaces a document
	Edit    = paging.Edit    // a client merges changes into a document
	Delete  = paging.Delete  // a client deletes a document
)

// Call is a request to a pager. A document has one call at a time.
type Call struct {
	// ID is the same when a write is repeated: after a retry by its client, a failover, or a push that overtook it. A pager
	// that has already applied the write answers with its own version of the document, because Proposed may have the write twice.
	ID       string
	Handle   string // identifies this delivery, for AnswerPager
	Kind     Kind
	Document string          // the document's ID, without the namespace
	Options  json.RawMessage // the namespace's options, as a JSON object
	Deadline time.Time       // a later answer is refused

	Cached   *document.Document // what the cluster has; nil if it has nothing
	Proposed *document.Document // for Put and Edit: the document after the write
}

// Changes returns the difference between Cached and Proposed, or nil if the call is not a write. A missing document counts as
// empty.
func (c *Call) Changes() []document.Change {
	if !c.Kind.IsWrite() {
		return nil
	}
	orEmpty := func(d *document.Document) *document.Document {
		if d == nil {
			return document.New(c.Document)
		}
		return d
	}
	return document.Diff(orEmpty(c.Cached), orEmpty(c.Proposed))
}

// ErrNoDocument is a pager's answer that a document does not exist, or is to be removed from the cache. It is not a valid answer
// to Put or Edit.
var ErrNoDocument = errors.New("the document does not exist")

// rejection is the error that Reject returns.
type rejection string

func (r rejection) Error() string { return string(r) }

// Reject returns the error with which a pager permanently refuses a request. The client gets the code Rejected and this text.
func Reject(format string, args ...any) error { return rejection(fmt.Sprintf(format, args...)) }
