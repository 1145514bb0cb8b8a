package chunkstore

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

// Ledger permanently stores the data that proves receipts: the leaves of each company's Merkle tree, and the hashes that lead
// from them to a root.
//
// A company's replica keeps only the right edge of its tree: the few hashes that suffice to append a leaf and to compute the
// root. A replica that catches up by a state transfer (a Raft snapshot) therefore receives that edge, but not the leaves that it
// skipped.
//
//	LEDGER1  Leaves are durable when Sync returns. Until then they are in the Raft log, and a restart puts them again.
//	LEDGER2  If a state transfer from another owner skips leaves, a Gap records them until they have been fetched.
//
// A Pebble key consists of a prefix, the company, the generation and a number, all big-endian:
//
//	r leaf number ─▶ length of the leaf's text, the text, and the hashes that the leaf added to the tree
//	h hash index  ─▶ a hash from the right edge of a tree that arrived in a state transfer
//	g first leaf  ─▶ end of the gap (exclusive), and the root of the tree of that size
type Ledger struct {
	db         database   // dbOf returns the *pebble.DB in it
	background background // receives the errors of Pebble's background work
}

// Tree identifies the Merkle tree of one generation of a company.
type Tree struct {
	Company    message.CompanyID
	Generation uint64
}

// key returns the Pebble key with the given prefix and number, for this tree.
func (t Tree) key(kind byte, number int64) []byte {
	b := binary.BigEndian.AppendUint32([]byte{kind}, uint32(t.Company))
	b = binary.BigEndian.AppendUint64(b, t.Generation)
	return binary.BigEndian.AppendUint64(b, uint64(number))
}

const treeKeyLen = 1 + 4 + 8 // bytes of a key before its number

// The prefixes of the keys in a Ledger.
const (
	keyLeaf     = 'r'
	keyEdgeHash = 'h'
	keyGap      = 'g'
)

// Gap is a range of a tree's leaves, [From, To), that this node does not have.
type Gap struct {
	Tree
	From, To int64
	Root     translog.Hash // root of the tree of the first To leaves
}

// OpenLedger opens or creates the ledger in dir. If files is nil, it uses the operating system's file system.
func OpenLedger(dir string, files vfs.FS) (*Ledger, error) {
	if files == nil {
		files = defaultFS
	}
	o := &pebble.Options{
		FS:                 files,
		DisableWAL:         true,
		CacheSize:          2 * memTableBytes,
		MemTableSize:       memTableBytes,
		Logger:             silentLogger{},
		FormatMajorVersion: pebble.FormatValueSeparation,
	}
	l := &Ledger{background: listen(o)}
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, fmt.Errorf("open the receipts in %s: %w", dir, err)
	}
	l.db = database{db}
	return l, nil
}

// Close closes the ledger.
func (l *Ledger) Close() error {
	l.background.stop()
	return dbOf(l.db).Close()
}

// Put stores leaves of a company. They are not durable until Sync returns.
func (l *Ledger) Put(id message.CompanyID, leaves []company.ReceiptLeaf) error {
	b := dbOf(l.db).NewBatch()
	var row []byte
	for i := range leaves {
		x := &leaves[i]
		row = binary.AppendUvarint(row[:0], uint64(len(x.Text)))
		row = append(row, x.Text...)
		for _, h := range x.Hashes {
			row = append(row, h[:]...)
		}
		k := Tree{id, x.Generation}.key(keyLeaf, x.Number)
		if err := b.Set(k, row, nil); err != nil {
			return errors.Join(err, b.Close())
		}
	}
	return errors.Join(b.Commit(pebble.NoSync), b.Close())
}

// Sync makes all earlier writes durable (LEDGER1).
func (l *Ledger) Sync() error {
	select {
	case <-l.background.writeErrors: // discard an earlier error
	default:
	}

	// There is no write-ahead log, so only a flush makes writes durable. Pebble retries a failed flush without end, and reports
	// the error only to the background listener.
	done, err := dbOf(l.db).AsyncFlush()
	if err != nil {
		return fmt.Errorf("write receipts: %w", err)
	}
	select {
	case <-done:
		return nil
	case err := <-l.background.writeErrors:
		return fmt.Errorf("write receipts: %w", err)
	}
}

// Adopt stores the right edge of a tree that arrived in a state transfer, and records the missing leaves as a Gap.
func (l *Ledger) Adopt(t Tree, edge translog.Edge) error {
	size := edge.Size()
	have, err := l.Size(t, size) // the first leaf that is missing
	if err != nil || have == size {
		return err
	}

	b := dbOf(l.db).NewBatch()
	edge.Stored(func(at int64, h translog.Hash) { // for each hash of the edge, with its storage index (see ReadHashes)
		err = errors.Join(err, b.Set(t.key(keyEdgeHash, at), h[:], nil))
	})
	root := edge.Checkpoint(translog.Origin{}).Root // the root does not depend on the origin
	gap := binary.BigEndian.AppendUint64(nil, uint64(size))
	gap = append(gap, root[:]...)
	err = errors.Join(err, b.Set(t.key(keyGap, have), gap, nil))
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return errors.Join(b.Commit(pebble.NoSync), b.Close())
}

// Size returns one more than the highest stored leaf number below limit, or 0 if there is none. Earlier leaves may be missing.
func (l *Ledger) Size(t Tree, limit int64) (int64, error) {
	it, err := dbOf(l.db).NewIter(&pebble.IterOptions{LowerBound: t.key(keyLeaf, 0), UpperBound: t.key(keyLeaf, limit)})
	if err != nil {
		return 0, readError(err)
	}
	size := int64(0)
	if it.Last() {
		size = int64(binary.BigEndian.Uint64(it.Key()[treeKeyLen:])) + 1
	}
	return size, it.Close()
}

// Gaps returns all gaps, sorted by company, generation and first leaf.
func (l *Ledger) Gaps() (out []Gap, err error) {
	it, err := dbOf(l.db).NewIter(&pebble.IterOptions{LowerBound: []byte{keyGap}, UpperBound: []byte{keyGap + 1}})
	if err != nil {
		return nil, readError(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		k, v := it.Key(), it.Value()
		if len(k) != treeKeyLen+8 || len(v) != 8+len(translog.Hash{}) {
			damaged := message.Errorf(message.Corrupt, "the receipts on this disk are damaged: a gap entry has a %d-byte key and a %d-byte value", len(k), len(v))
			return nil, errors.Join(damaged, it.Close())
		}
		out = append(out, Gap{
			Tree: Tree{
				Company:    message.CompanyID(binary.BigEndian.Uint32(k[1:])),
				Generation: binary.BigEndian.Uint64(k[5:]),
			},
			From: int64(binary.BigEndian.Uint64(k[treeKeyLen:])),
			To:   int64(binary.BigEndian.Uint64(v)),
			Root: translog.Hash(v[8:]),
		})
	}
	return out, it.Close()
}

// Fill stores the missing leaves of a gap, and removes the gap if they produce the expected root. It calls next repeatedly for
// the texts of some consecutive leaves, starting at from.
func (l *Ledger) Fill(g Gap, next func(from int64) ([][]byte, error)) error {
	// Start from the edge of the tree before the gap, and append the leaves to it. That yields their hashes, and finally the
	// root.
	edge, err := translog.EdgeOf(g.From, l.Hashes(g.Tree))
	if err != nil {
		return err
	}

	for edge.Size() < g.To {
		texts, err := next(edge.Size())
		if err != nil {
			return err
		}
		leaves := make([]company.ReceiptLeaf, 0, len(texts))
		wanted := min(int64(len(texts)), g.To-edge.Size())
		for _, text := range texts[:wanted] {
			number := edge.Size()
			hashes := edge.Append(translog.HashOf(text))
			leaves = append(leaves, company.ReceiptLeaf{
				Generation: g.Generation,
				Number:     number,
				Text:       text,
				Hashes:     hashes,
			})
		}
		if err := l.Put(g.Company, leaves); err != nil {
			return err
		}
	}

	// The leaves are already stored, but only the root can verify them. If it differs, the gap stays, so that a later Fill
	// overwrites them.
	if edge.Checkpoint(translog.Origin{}).Root != g.Root {
		return message.Errorf(message.Corrupt, "leaves %d to %d of company %s, received from another node, do not produce the expected Merkle root", g.From, g.To-1, g.Company)
	}
	return dbOf(l.db).Delete(g.key(keyGap, g.From), pebble.NoSync)
}

// Leaf returns the text of a leaf.
func (l *Ledger) Leaf(t Tree, number int64) ([]byte, error) {
	text, _, err := l.row(t, number)
	return text, err
}

// row returns the text of a leaf and the hashes that the leaf added to the tree.
func (l *Ledger) row(t Tree, number int64) (text, hashes []byte, err error) {
	subject := fmt.Sprintf("leaf %d of generation %d of company %s", number, t.Generation, t.Company)
	b, err := l.get(t.key(keyLeaf, number), subject)
	if err != nil {
		return nil, nil, err
	}

	size, n := binary.Uvarint(b)
	hasText := n > 0 && size <= uint64(len(b)-n)
	if !hasText || (uint64(len(b)-n)-size)%tlog.HashSize != 0 {
		return nil, nil, message.Errorf(message.Corrupt, "the receipts on this disk are damaged: %s", subject)
	}
	end := n + int(size)
	return b[n:end], b[end:], nil
}

// get returns a copy of a key's value. subject names the value in an error.
func (l *Ledger) get(k []byte, subject string) ([]byte, error) {
	v, closer, err := dbOf(l.db).Get(k)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, message.Errorf(message.Missing, "%s is not stored on this node", subject)
	}
	if err != nil {
		return nil, readError(err)
	}
	out := append([]byte(nil), v...)
	return out, closer.Close()
}

// Hashes returns a reader of a tree's hashes, for package tlog.
func (l *Ledger) Hashes(t Tree) Hashes { return Hashes{l, t} }

// Hashes is a tlog.HashReader.
type Hashes struct {
	l *Ledger
	t Tree
}

// ReadHashes returns the hashes with the given storage indexes, which are package tlog's numbers for the nodes of a tree.
func (h Hashes) ReadHashes(at []int64) ([]translog.Hash, error) {
	all := make([]translog.Hash, len(at))
	for i, n := range at {
		// The nodes at a level, counted from 0 at the leaves, are the roots of subtrees of 2^level leaves. The hash n is node k of its
		// level. It is stored with the last leaf of its subtree, whose row has one hash for each level from 0 up.
		level, k := tlog.SplitStoredHashIndex(n)
		lastLeaf := (k+1)<<level - 1 // the leaf that completed this subtree
		_, hashes, err := h.l.row(h.t, lastLeaf)
		if message.CodeOf(err) == message.Missing { // the hash may have arrived in a state transfer
			hashes, err = h.l.get(h.t.key(keyEdgeHash, n), fmt.Sprintf("a Merkle tree hash of company %s", h.t.Company))
			level = 0 // that value is a single hash
		}
		if err != nil {
			return nil, err
		}

		if len(hashes) < (level+1)*tlog.HashSize {
			return nil, message.Errorf(message.Corrupt, "the receipts on this disk are damaged: a hash of company %s is missing", h.t.Company)
		}
		all[i] = translog.Hash(hashes[level*tlog.HashSize:])
	}
	return all, nil
}
