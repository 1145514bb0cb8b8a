package company

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

// This file implements receipts (section 18 of package message), which prove that a change is a leaf of the company's Merkle tree.
// The company has one tree for each generation, which is the time between two restores or recoveries. A tree's origin names its
// cluster, company and generation, and a checkpoint is a tree's origin, size and root hash.
//
//	RECEIPT1  A change has a leaf if and only if it was applied and its request asked for a receipt. A retry gets the same leaf.
//	RECEIPT2  A generation's tree begins with the last root of the previous generation's tree, if that had leaves.

// receiptTree is the right edge of the Merkle tree: the few hashes that suffice to append a leaf and to compute the root. The owners
// store the rest on disk.
type receiptTree struct {
	cluster    string
	generation uint64
	edge       translog.Edge
	sum        uint32 // of the other fields (guard.go)
}

// ReceiptLeaf is a new leaf of the tree: its text, and the hashes to store with it.
type ReceiptLeaf struct {
	Generation uint64
	Number     int64 // from 0
	Text       []byte
	Hashes     []translog.Hash // numbered from translog.First(Number) on
}

// addReceipt appends the leaf for the change m, whose result is r. It returns the leaf's number plus one, so that 0 can mean no
// leaf.
func (c *Company) addReceipt(e *entry, m *message.Message, r *Result) uint64 {
	c.receipts.check()
	defer c.receipts.seal()

	now := translog.Origin{Cluster: c.cfg.Cluster, Company: c.cfg.ID, Generation: message.GenerationOf(e.index)}
	// After a restore or a recovery, begin a new tree. In the same cluster, its first leaf records how the previous tree ended.
	if t := &c.receipts; t.cluster != now.Cluster || t.generation != now.Generation {
		before := t.checkpoint(c.cfg.ID)
		*t = receiptTree{cluster: now.Cluster, generation: now.Generation}
		if before.Size > 0 && before.Origin.Cluster == now.Cluster { // RECEIPT2
			c.appendLeaf(e, (&translog.After{Origin: now, Before: before}).AppendText(nil))
		}
	}

	l := translog.Leaf{
		Origin:  now,
		Entry:   e.index,
		Place:   uint64(e.message),
		Client:  m.Client,
		Number:  m.Seq,
		Op:      m.Op,
		Address: m.Address,
		Size:    m.Size,
		Value:   m.Value,
		Data:    sha256.Sum256(m.Data),
		Answer:  r.Code,
		Result:  r.Value,
	}
	if m.Op == message.MALLOC || m.Op == message.COMMIT || m.Op == message.RESERVE {
		l.Result = 0 // the serial is no part of what a receipt proves
	}
	// The request of an allocation has no address, and that of a FREE has no size, so the leaf takes them from the result.
	if l.Address == 0 {
		l.Address = r.Address
	}
	if m.Op == message.FREE {
		l.Size = r.Size
	}
	c.appendLeaf(e, l.AppendText(nil))
	return uint64(c.receipts.edge.Size())
}

func (c *Company) appendLeaf(e *entry, text []byte) {
	n := c.receipts.edge.Size()
	e.Leaves = append(e.Leaves, ReceiptLeaf{
		Generation: c.receipts.generation,
		Number:     n,
		Text:       text,
		Hashes:     c.receipts.edge.Append(translog.HashOf(text)),
	})
}

func (t *receiptTree) checkpoint(id message.CompanyID) translog.Checkpoint {
	return t.edge.Checkpoint(translog.Origin{Cluster: t.cluster, Company: id, Generation: t.generation})
}

// ReceiptCheckpoint returns the current checkpoint and the right edge of the receipt tree.
func (c *Company) ReceiptCheckpoint() (translog.Checkpoint, translog.Edge) {
	c.receipts.check()
	return c.receipts.checkpoint(c.cfg.ID), c.receipts.edge
}

// MaxTree is the maximum length in bytes of a ReceiptTree.
const MaxTree = message.MaxText + 2*translog.MaxEdge

// ReceiptTree encodes the origin and the right edge of the receipt tree as text. It returns "" if there are no leaves.
func (s *Snapshot) ReceiptTree() string {
	t := &s.receipts
	t.check()
	if t.edge.Size() == 0 {
		return ""
	}
	return fmt.Sprintf("%s/%d/%s", t.cluster, t.generation, base64.StdEncoding.EncodeToString(t.edge.AppendBinary(nil)))
}

// SetReceiptTree replaces the receipt tree from the company's initial snapshot with one that ReceiptTree encoded: RECEIPT2.
func (c *Company) SetReceiptTree(tree string) error {
	if tree == "" {
		return nil
	}

	cluster, rest, _ := strings.Cut(tree, "/")
	generation, edge, _ := strings.Cut(rest, "/")
	g, generationErr := strconv.ParseUint(generation, 10, 64-message.IndexBits) // it must fit into the high bits of a log index
	b, edgeErr := base64.StdEncoding.DecodeString(edge)
	t := receiptTree{cluster: cluster, generation: g}
	err := errors.Join(generationErr, edgeErr)
	if err == nil {
		t.edge, err = translog.ParseEdge(b)
	}
	if err != nil {
		return fmt.Errorf("read the previous receipt tree: %w", err)
	}
	t.seal()
	c.receipts = t
	return nil
}

func (t *receiptTree) write(w *writer) {
	t.check()
	edge := t.edge.AppendBinary(nil)
	w.text(t.cluster)
	w.num(t.generation, uint64(len(edge)))
	w.bytes(edge)
	w.mark()
}

func (t *receiptTree) load(r *reader) {
	t.cluster = r.text(message.MaxText, "cluster ID of the receipt tree")
	t.generation = r.num(1<<(64-message.IndexBits)-1, "generation of the receipt tree")
	b := make([]byte, r.num(translog.MaxEdge, "length of the receipt tree's frontier"))
	r.bytes(b)
	if r.err != nil {
		return
	}

	var err error
	t.edge, err = translog.ParseEdge(b)
	if err != nil {
		r.fail("%v", err)
	}
	t.seal()
}
