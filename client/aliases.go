package client

import (
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/transport"
)

// These aliases name the types that the API uses from internal packages, which other modules cannot import.
type (
	// Report is the result of Heap.Status: a verdict, and the state of each part of the cluster.
	Report = health.Report
	// ReportState is the health of the cluster or of one of its parts.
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
	// ReportRepair is a case of damage in a replica, as a Report lists it.
	ReportRepair = health.Repair
	// Outage lists the companies and nodes without which a listing must do.
	Outage = listing.Outage
	// Clock is how far a node's clock is ahead of this client's.
	Clock = health.Clock

	// Picture is the result of Heap.Picture: everything needed to draw a cluster. The other Picture types are its parts.
	Picture        = picture.State
	PictureNode    = picture.Node
	PictureCompany = picture.Company
	PictureOwner   = picture.Owner
	PictureMark    = picture.Mark
	PictureLink    = picture.Link
	PictureEvent   = picture.Event

	// RaftView is the result of Heap.RaftLogs.
	RaftView    = raftlog.View
	RaftReplica = raftlog.Replica
	RaftEntry   = raftlog.Entry
	// RaftAction is the argument of Heap.StepRaft, and RaftStep its result.
	RaftAction   = stepping.Action
	RaftStep     = stepping.Step
	RaftMessage  = raftlog.Message
	RaftProgress = raftlog.Progress
	// RaftSelection chooses the messages of a RaftAction by their senders and receivers.
	RaftSelection = stepping.Selection

	// Past reads the heap as of a snapshot. PastChange is one difference between two snapshots.
	Past       = past.Heap
	PastChange = past.Change
	// PastLoss is a part of a snapshot that can no longer be read.
	PastLoss = past.Loss
	// Piece is a content-addressed chunk of a snapshot, and PieceName is its hash.
	Piece     = image.Piece
	PieceName = image.Name

	// Document is a collaboratively edited list of entries, with links to other documents. A DocumentEdit holds the changes that
	// one writer requests. A DocumentMet is a change that ran into a concurrent change, which its writer had not seen.
	Document       = document.Document
	DocumentEntry  = document.Entry
	DocumentChange = document.Change
	DocumentEdit   = document.Edit
	DocumentMet    = document.Met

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

// DocumentHash returns the hash of a document. Equal documents have equal hashes.
func DocumentHash(d *Document) string { return document.Hash(d) }

// DocumentChanges returns the changes that turn from into to, annotated with the previous values. Edit a document with its methods,
// and put the resulting changes into a DocumentEdit.
func DocumentChanges(from, to *Document) []DocumentChange {
	return document.Annotate(document.Diff(from, to), from)
}

// ReplayDocument applies changes to a document, as a watcher does.
func ReplayDocument(d *Document, changes []DocumentChange) *Document {
	return document.Replay(d, changes)
}

// ParseDocument parses a document from JSON.
func ParseDocument(text []byte) (*Document, error) { return document.Parse(text) }

// The states of a Report and of its parts.
const (
	Healthy     = health.Healthy
	Degraded    = health.Degraded    // it works, but tolerates fewer failures than configured
	Unavailable = health.Unavailable // it cannot be used now
)
