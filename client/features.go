package client

import (
	"context"
	"net/url"
	"time"

	"dmalloc/client/admin"
	"dmalloc/client/batches"
	"dmalloc/client/documents"
	"dmalloc/client/mapped"
	"dmalloc/client/pagers"
	"dmalloc/client/proofs"
	"dmalloc/client/registers"
	"dmalloc/client/snapshots"
	"dmalloc/client/tables"
	"dmalloc/client/transfer"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file has the names of the feature packages under which programs know them.

// The results of register operations. Package registers documents them.
type (
	Register      = registers.Register
	RegisterEntry = registers.Entry
	RegisterPlace = registers.Placement
)

// Event is what SetTrace reports: one message of a call, or a note.
type Event = rpc.Event

// The types of batches: see package [batches] and [tables.TableClient.TablePutBatch].
type (
	Range      = batches.Range
	BatchError = batches.Error
	Put        = tables.Put
)

// ErrorAt returns the error of element i of a batch that returned err, or nil if that element succeeded.
func ErrorAt(err error, i int) error { return batches.ErrorAt(err, i) }

// The types of package [tables], which documents their methods: see [tables.Table.Put], for example. The method [Heap.Table] is
// unrelated; it lists allocations.
type (
	TableRow        = tables.TableRow
	Table[K, V any] = tables.Table[K, V]
	Content[V any]  = tables.Content[V]
	Ref[V any]      = tables.Ref[V]
)

// The types of watches on tables: see [tables.TableClient.WatchTable].
type (
	WatchOptions         = tables.WatchOptions
	TableEvent           = tables.TableEvent
	TableWatch           = tables.TableWatch
	EntryEvent[K, V any] = tables.EntryEvent[K, V]
)

// The kinds of a [tables.TableEvent] and a [tables.EntryEvent].
const (
	WatchReset  = tables.WatchReset
	WatchPut    = tables.WatchPut
	WatchRemove = tables.WatchRemove
	WatchExpire = tables.WatchExpire
	WatchReady  = tables.WatchReady
	WatchState  = tables.WatchState
)

// Conditions of a change of a key or a document. Any other number is the version that it must have.
const (
	AnyVersion      = kv.AnyVersion      // no condition
	ExistingVersion = kv.ExistingVersion // the key must exist, at any version
	NoVersion       = kv.NoVersion       // the key must not exist
)

// The limits and defaults of package [tables].
const (
	MaxTableList   = tables.MaxTableList
	MaxContentSize = tables.MaxContentSize
	DefaultRefs    = tables.DefaultRefs
)

// TableOf returns a typed handle for an existing table. See [tables.TableOf].
func TableOf[K, V any](h *Heap, name string) *Table[K, V] {
	return tables.TableOf[K, V](&h.TableClient, name)
}

// ContentOf returns a typed handle for an existing content-addressed table. It caches up to cacheBytes of objects that are
// not in use; 0 means DefaultRefs. See [tables.ContentOf].
func ContentOf[V any](h *Heap, name string, cacheBytes int64) *Content[V] {
	return tables.ContentOf[V](&h.TableClient, name, cacheBytes)
}

// The types of listings and counters, which package [tables] documents.
type (
	TableQuery           = tables.TableQuery
	TableRange[K any]    = tables.TableRange[K]
	TableCounter         = tables.TableCounter
	TableEntry[K, V any] = tables.TableEntry[K, V]
)

// KeepTTL, as the TTL of a put, leaves the key's deadline as it is. The key must exist.
const KeepTTL = message.KeepTTL

// ErrNoTable matches, with errors.Is, the Missing error for a table that does not exist. It tells that case from a missing key.
var ErrNoTable = kv.ErrNoTable

// The types of package [transfer].
type (
	ExportOptions  = transfer.ExportOptions
	Exported       = transfer.Exported
	ImportOptions  = transfer.ImportOptions
	Imported       = transfer.Imported
	ImportQuestion = transfer.Question
	ImportReading  = transfer.Reading
)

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

// Aliases for the types of package [snapshots], which documents them. They keep the names under which this package released them.
type (
	CreatedSnapshot = snapshots.CreateResult
	Restored        = snapshots.RestoreResult
	SnapFile        = snapshots.File
	SnapshotCheck   = snapshots.CheckResult
	KeptSnapshot    = snapshots.Status      // a snapshot and the state of its stored copies
	Pieces          = snapshots.ChunkReader // reads the chunks of snapshots from nodes
)

// Every returns the interval between the snapshots of a schedule as text, such as "1h", "1h30m" or "20s".
func Every(s message.Schedule) string { return snapshots.FormatInterval(s) }

type (
	// Receipts collects the IDs of the changes that were made with one context.
	Receipts = proofs.Receipts
	// LeafID identifies a provable change as a leaf of a company's Merkle tree.
	LeafID = proofs.LeafID
	// Receipt proves a change to anybody who has the cluster's public keys.
	Receipt = proofs.Receipt
)

// WithReceipts returns a context whose changes can be proved at any later time with Heap.Receipt. Each change takes slightly longer, and
// uses 64 bytes and a line of text on the disks of its company's owners.
func WithReceipts(ctx context.Context) (context.Context, *Receipts) { return rpc.WithReceipts(ctx) }

// ParseLeafID parses the result of LeafID.String.
func ParseLeafID(s string) (LeafID, error) { return rpc.ParseLeafID(s) }

// SharedPage is what the nodes have seen of one page of a shared memory.
type SharedPage = mapped.SharedPage

// The results of inspecting and administering a cluster. Package admin documents them.
type (
	Company   = admin.Company
	Moving    = admin.Moving
	Failover  = admin.Failover
	Successor = admin.Successor
	Mastery   = admin.Mastery
	Recovery  = admin.Recovery
	Survivor  = admin.Survivor
	Verified  = admin.Verified
)

// Wanted returns how many owners a company should have: its replication factor, capped by the number of nodes that are
// not leaving.
func Wanted(d *message.Directory, id message.CompanyID) int { return ring.Wanted(d, id) }

// Lacking returns how many live owners a company is short of. See [admin.Lacking].
func Lacking(d *message.Directory, id message.CompanyID, alive func(message.NodeID) bool) int {
	return admin.Lacking(d, id, alive)
}
