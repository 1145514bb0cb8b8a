package client

import (
	"context"
	"net/url"
	"time"

	"dmalloc/client/documents"
	"dmalloc/message"
)

// bindDocuments connects the document methods to h. A derived Heap shares the change feed of from.
func (h *Heap) bindDocuments(from *Heap) {
	if from != nil {
		h.DocumentClient = documents.Derive(&from.DocumentClient, &h.keys)
		return
	}
	h.DocumentClient = documents.New(&h.keys, documents.Config{
		Transport: caller{h},
		Leaders:   caller{h}.Leaders(),
		Pager:     h.cfg.Pager,
		Home:      h.cfg.Home,
		HomeFirst: h.cfg.HomeFirst,
		InNode:    h.cfg.Runs != nil,
	})
}

// NodeTimeout completes caller as a documents.Transport.
func (c caller) NodeTimeout(n message.NodeID) time.Duration {
	return max(c.h.nodeTimeout(n), c.Slack(n))
}

// The types of package [documents].
type (
	Edited           = documents.Edited
	DocumentRow      = documents.DocumentRow
	Seen             = documents.Seen
	DocumentEvent    = documents.DocumentEvent
	DocumentWatch    = documents.DocumentWatch
	DocumentWatchers = documents.DocumentWatchers
	DocumentPager    = documents.DocumentPager
	Remote           = documents.Remote
	Simulated        = documents.Simulated
)

// MaxWatched is the largest number of documents in one watch.
const MaxWatched = documents.MaxWatched

// The kinds of a [documents.DocumentEvent].
const (
	DocumentWhole      = documents.DocumentWhole
	DocumentChanged    = documents.DocumentChanged
	DocumentCurrent    = documents.DocumentCurrent
	DocumentGone       = documents.DocumentGone
	DocumentRolledBack = documents.DocumentRolledBack
	DocumentState      = documents.DocumentState
)

// NewDocumentID returns a random ID for a document, an entry or an edit. See [documents.NewDocumentID].
func NewDocumentID() string { return documents.NewDocumentID() }

// ParseRemote parses the options of the pager remote. See [documents.ParseRemote].
func ParseRemote(options []byte) (r Remote, nodes []*url.URL, err error) {
	return documents.ParseRemote(options)
}

// ParseSimulated parses the options of the pager sim. See [documents.ParseSimulated].
func ParseSimulated(ns string, options []byte) (far string, delay time.Duration, loss float64, err error) {
	return documents.ParseSimulated(ns, options)
}

// A mirrored document is the local copy of a document that a pager keeps elsewhere. Its sync note is stored with it, and records
// the state of their synchronization.

// Mirror changes a mirrored document and its sync note atomically. See [documents.Mirror].
func (f ForNodes) Mirror(
	ctx context.Context,
	name string,
	do func(d *Document, note []byte) (next *Document, noted []byte, pending bool, err error),
) error {
	return documents.Mirror(ctx, &f.h.keys, name, do)
}

// Mirrored reads the sync notes that a company has for a namespace. See [documents.Mirrored].
func (f ForNodes) Mirrored(ctx context.Context, ns string, c message.CompanyID) (notes map[string][]byte, err error) {
	return documents.Mirrored(ctx, &f.h.keys, ns, c)
}

// MirrorPlace returns the company that stores a document and its sync note.
func (f ForNodes) MirrorPlace(ctx context.Context, name string) (message.CompanyID, error) {
	return documents.MirrorPlace(ctx, &f.h.keys, name)
}

// MirrorName returns the name of the document of ns that has a stored key, or "" if the key is not a document's.
func (f ForNodes) MirrorName(ns string, key []byte) string {
	return documents.MirrorName(&f.h.keys, ns, key)
}

// NoteMirror sets the sync note that a company has for a namespace as a whole.
func (f ForNodes) NoteMirror(ctx context.Context, ns string, c message.CompanyID, note []byte) error {
	return documents.NoteMirror(ctx, &f.h.keys, ns, c, note)
}
