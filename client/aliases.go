package client

import (
	"dmalloc/internal/core/document"
	"dmalloc/internal/core/health"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/core/picture"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/transport"
)

// The API names types of packages that other modules cannot import. These are their names here.
type (
	// Report is the answer of Heap.Status: a verdict, and the state of each part of the cluster.
	Report = health.Report
	// ReportState says how well something can be used.
	ReportState = health.State
	// ReportCluster is the part of a Report about the cluster's settings.
	ReportCluster = health.Cluster
	// ReportNode is the part of a Report about a node.
	ReportNode = health.Node
	// ReportCompany is the part of a Report about a company.
	ReportCompany = health.Company
	// ReportRegisters is the part of a Report about the registers.
	ReportRegisters = health.Registers
	// Liar is a replica of signed registers whose answers contradict its signatures.
	Liar = health.Liar
	// Clock says how far a node's clock is ahead of this client's.
	Clock = health.Clock

	// Picture is the answer of Heap.Picture: all that is drawn of a cluster. Its parts have names that begin with Picture, too.
	Picture        = picture.State
	PictureNode    = picture.Node
	PictureCompany = picture.Company
	PictureOwner   = picture.Owner
	PictureMark    = picture.Mark
	PictureLink    = picture.Link
	PictureEvent   = picture.Event

	// Past is the heap as a snapshot has it, and PastChange one difference between two snapshots.
	Past       = past.Heap
	PastChange = past.Change
	// PastLoss is what cannot be read any more of a snapshot.
	PastLoss = past.Loss
	// Piece is a part of a snapshot, and PieceName its name: it follows from what is in it.
	Piece     = image.Piece
	PieceName = image.Name

	// Document is what several people edit at once: a list of entries, with links to other documents. A DocumentEdit has the changes that
	// one of them asks for, and a DocumentMet is a change that came upon something that its writer had not seen.
	Document       = document.Document
	DocumentEntry  = document.Entry
	DocumentChange = document.Change
	DocumentEdit   = document.Edit
	DocumentMet    = document.Met

	// Change is a planned change of the directory, for ForNodes.Carry.
	Change = ring.Change
	// Sink hears what becomes of the requests that a Carrier has sent.
	Sink = transport.Sink
	// TLS is what Options.TLS returns.
	TLS = transport.TLS
)

// The kinds of a DocumentChange.
const (
	DocumentInsert  = document.Insert
	DocumentRemove  = document.Remove
	DocumentModify  = document.Modify
	DocumentMove    = document.Move
	DocumentSetHead = document.SetHead
	DocumentSetNext = document.SetNext
)

// DocumentHash is the hash of a document. Equal documents have equal ones.
func DocumentHash(d *Document) string { return document.Hash(d) }

// DocumentChanges are the changes that make a document of another one, with notes of what was there. Edit a document with its methods, and
// put them into a DocumentEdit.
func DocumentChanges(from, to *Document) []DocumentChange {
	return document.Annotate(document.Diff(from, to), from)
}

// ReplayDocument makes changes in a document, as those who watch it do.
func ReplayDocument(d *Document, changes []DocumentChange) *Document {
	return document.Replay(d, changes)
}

// ParseDocument reads a document as people and programs write it: JSON.
func ParseDocument(text []byte) (*Document, error) { return document.Parse(text) }

// The states of a Report and of its parts.
const (
	Healthy     = health.Healthy
	Degraded    = health.Degraded    // it works, but survives fewer failures than it was made for
	Unavailable = health.Unavailable // it cannot be used now
)
