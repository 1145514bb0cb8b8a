package chunkstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

// This file gives a Ledger the leaves that it lacks: from other nodes (Complete), or from the ledgers that it has replaced (Salvage).

const salvageBatchBytes = 1 << 20

// LeafSource is another node's copy of one tree, of the size that is given to Complete. Its answers are not trusted.
type LeafSource interface {
	// Leaves returns the texts of one or more consecutive leaves, beginning with the leaf from.
	Leaves(from int64) ([][]byte, error)
	// Extends returns the proof that the tree extends the tree of its first old leaves.
	Extends(old int64) (tlog.TreeProof, error)
}

// Complete makes sure that the ledger has the first size leaves of a tree, which have the given root (LEDGER3). It durably stores
// those that it has to fetch. The error has the code Missing only if every source has answered that it lacks a leaf.
func (l *Ledger) Complete(t Tree, size int64, root translog.Hash, sources []LeafSource) error {
	count, err := l.completeCount(t)
	if err != nil {
		return err
	}
	c := completion{l: l, tree: t, size: size, root: root, sources: sources}
	if c.edge, err = translog.EdgeOf(min(count, size), l.Hashes(t)); err != nil {
		return err
	}

	err = c.run(true)
	if c.mismatched && err != nil {
		// The stored leaves may be the wrong ones, such as those of a replica that had diverged. So fetch them all.
		c.edge = translog.Edge{}
		err = cmp.Or(c.run(false), c.recordCount(newBatch()))
	}
	if c.fetched {
		err = cmp.Or(err, l.Sync())
	}
	return err
}

// completion is the state of a call of Complete. It appends the leaves to an edge, which yields their hashes, and finally the root.
type completion struct {
	l       *Ledger
	tree    Tree
	size    int64
	root    translog.Hash
	sources []LeafSource

	edge       translog.Edge // of the leaves so far
	fetched    bool          // some leaves have been stored
	mismatched bool          // some leaves did not lead to the root
}

// run extends the edge to the whole tree. useStored says whether to fetch only the leaves that are not stored.
func (c *completion) run(useStored bool) error {
	for c.edge.Size() < c.size {
		if useStored {
			if err := c.appendStored(); err != nil {
				return err
			}
		}
		if c.edge.Size() < c.size {
			if err := c.appendFetched(); err != nil {
				return err
			}
		}
	}
	return c.verify(&c.edge, nil)
}

// appendStored appends the stored leaves, up to the first that is missing.
func (c *completion) appendStored() error {
	from := c.edge.Size()
	err := c.l.db.scan(c.tree.key(keyLeaf, from), c.tree.key(keyLeaf, c.size), func(key, row []byte) error {
		if numberOf(key) != c.edge.Size() {
			return io.EOF // any error ends the scan
		}
		text, _, err := c.l.decodeRow(row)
		if err != nil {
			return err
		}
		c.edge.Append(translog.HashOf(text))
		return c.l.cfg.Context.Err()
	})
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if c.edge.Size() == from {
		return nil
	}
	return c.recordCount(newBatch())
}

// appendFetched appends and stores the next leaves, from the first source that can prove them (LEDGER2).
func (c *completion) appendFetched() error {
	failed := error(message.Errorf(message.Missing, "no other node has leaf %d of company %s", c.edge.Size(), c.tree.Company))
	for _, source := range c.sources {
		edge, rows, err := c.fetch(source)
		if err == nil {
			c.edge = edge
			c.fetched = true
			return c.recordCount(rows)
		}
		if message.CodeOf(err) != message.Missing {
			failed = err
		}
	}
	return failed
}

// fetch fetches and verifies the next leaves. It returns the edge after them, and the batch that stores them.
func (c *completion) fetch(source LeafSource) (edge translog.Edge, rows writeBatch, err error) {
	edge = c.edge
	texts, err := source.Leaves(edge.Size())
	if err != nil {
		return edge, rows, err
	}

	rows = newBatch()
	wanted := min(int64(len(texts)), c.size-edge.Size())
	for _, text := range texts[:wanted] {
		key := c.tree.key(keyLeaf, edge.Size())
		rows.set(key, encodeRow(text, edge.Append(translog.HashOf(text))))
	}

	var proof tlog.TreeProof // stays empty if the tree is complete
	if edge.Size() < c.size {
		if proof, err = source.Extends(edge.Size()); err != nil {
			return edge, rows, err
		}
	}
	return edge, rows, c.verify(&edge, proof)
}

// verify checks the proof that the whole tree extends the one with the given edge.
func (c *completion) verify(edge *translog.Edge, proof tlog.TreeProof) error {
	root := edge.Checkpoint(translog.Origin{}).Root // the root does not depend on the origin
	if tlog.CheckTree(proof, c.size, c.root, edge.Size(), root) == nil {
		return nil
	}
	c.mismatched = true
	return message.Errorf(message.Corrupt, "the first %d leaves of company %s do not produce the expected Merkle root", edge.Size(), c.tree.Company)
}

// recordCount commits a batch, together with the number of leaves so far as the tree's complete count.
func (c *completion) recordCount(b writeBatch) error {
	setCompleteCount(b, c.tree, c.edge.Size())
	return c.l.commit(b)
}

// completeCount returns the number of a tree's first leaves that are known to be stored (LEDGER3).
func (l *Ledger) completeCount(t Tree) (int64, error) {
	value, _, err := l.db.get(t.key(keyComplete, 0))
	if len(value) != 8 {
		return 0, err
	}
	return int64(binary.BigEndian.Uint64(value)), nil
}

func setCompleteCount(b writeBatch, t Tree, count int64) {
	b.set(t.key(keyComplete, 0), binary.BigEndian.AppendUint64(nil, uint64(count)))
}

// Salvage durably copies all leaves and hashes that can still be read from the ledgers that have been set aside, and returns their
// directories. open lists those of them that are still open.
func (l *Ledger) Salvage(open []*Ledger) (dirs []string, err error) {
	s := salvage{l: l, batch: newBatch(), counts: map[string]int64{}}
	for _, old := range open {
		// Its latest leaves are only in memory. Flush them, because the scan below may end before it reaches them.
		if err := unlessDamage(old.db.sync()); err != nil {
			return nil, err
		}
		// An open ledger can read more than its files have: its cache, and files that have been deleted.
		err := s.copyFrom(func(lower, upper []byte, f func(key, value []byte) error) error {
			if err := old.db.scan(lower, upper, f); message.CodeOf(err) != message.Corrupt {
				return err
			}
			return l.Damage() // nil unless it was f that met the damage
		})
		if err != nil {
			return nil, err
		}
	}

	dirs = findSetAside(l.cfg.Files, l.cfg.Dir)
	for _, dir := range dirs {
		remains, err := openRemains(l.cfg.Files, dir)
		if err != nil {
			return nil, err
		}
		err = s.copyFrom(func(lower, upper []byte, f func(key, value []byte) error) error {
			return remains.scan(lower, upper, func(v version) error { return f(v.key, v.value) }) // none is ever deleted
		})
		if err := errors.Join(err, remains.Close()); err != nil {
			return nil, err
		}
	}
	return dirs, cmp.Or(l.commit(s.batch), l.Sync())
}

// salvage is the state of a call of Salvage.
type salvage struct {
	l      *Ledger
	batch  writeBatch
	counts map[string]int64 // complete counts, by the part of a key that names the tree
}

// copyFrom copies the hashes and leaves that scan yields.
func (s *salvage) copyFrom(scan func(lower, upper []byte, f func(key, value []byte) error) error) error {
	for _, kind := range []byte{keyEdgeHash, keyLeaf} {
		err := scan([]byte{kind}, []byte{kind + 1}, func(key, value []byte) error {
			return cmp.Or(s.l.cfg.Context.Err(), s.copyKey(key, value))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// copyKey copies a key, unless it is a leaf that an earlier Complete has verified.
func (s *salvage) copyKey(key, value []byte) (err error) {
	tree := key[1:treeKeyLen]
	count, known := s.counts[string(tree)]
	if !known {
		t := Tree{message.CompanyID(binary.BigEndian.Uint32(tree)), binary.BigEndian.Uint64(tree[4:])}
		if count, err = s.l.completeCount(t); err != nil {
			return err
		}
		s.counts[string(tree)] = count
	}
	if key[0] == keyLeaf && numberOf(key) < count {
		return nil
	}

	s.batch.set(key, value)
	if batchOf(s.batch).Len() < salvageBatchBytes {
		return nil
	}
	full := s.batch
	s.batch = newBatch()
	return s.l.commit(full)
}
