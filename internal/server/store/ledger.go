package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/chain"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Ledger keeps what proves receipts, for ever: the leaves of companies' trees, and the hashes that lead from them to a root.
//
//	LEDGER1  What was put is on the disk when Sync returns. Until then Raft's log has it, and a start puts it again.
//	LEDGER2  Of leaves that came with a state from another owner there is a Gap, until they are here.
//
// Keys of Pebble, with numbers in big endian behind company and generation:
//
//	r number ─▶ length of a leaf's text, the text, and the hashes that the tree got with it
//	h number ─▶ hash of the edge of a tree that came with a state
//	g first leaf ─▶ last leaf and one more, and the root that they lead to
type Ledger struct {
	db         database
	background background
}

// Tree names the leaves of one generation of a company.
type Tree struct {
	Company    message.CompanyID
	Generation uint64
}

func (t Tree) key(kind byte, number int64) []byte {
	b := binary.BigEndian.AppendUint32([]byte{kind}, uint32(t.Company))
	b = binary.BigEndian.AppendUint64(b, t.Generation)
	return binary.BigEndian.AppendUint64(b, uint64(number))
}

const treeKeyLen = 1 + 4 + 8 // bytes before the number

// Gap is leaves that a tree has and this node has not.
type Gap struct {
	Tree
	From, To int64
	Root     chain.Hash // of the first To leaves
}

// OpenLedger opens the ledger in a directory, or begins one. No files mean the machine's.
func OpenLedger(dir string, files vfs.FS) (*Ledger, error) {
	if files == nil {
		files = defaultFS
	}
	o := &pebble.Options{FS: files, DisableWAL: true, CacheSize: memTableBytes, MemTableSize: memTableBytes / 2, Logger: silentLogger{}, FormatMajorVersion: pebble.FormatValueSeparation}
	l := &Ledger{background: listen(o)}
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, fmt.Errorf("open the receipts in %s: %w", dir, err)
	}
	l.db = database{db}
	return l, nil
}

// Close ends the ledger.
func (l *Ledger) Close() error {
	l.background.stop()
	return dbOf(l.db).Close()
}

// Put keeps leaves of a company.
func (l *Ledger) Put(id message.CompanyID, leaves []company.ReceiptLeaf) error {
	b := dbOf(l.db).NewBatch()
	var row []byte
	for i := range leaves {
		x := &leaves[i]
		row = append(binary.AppendUvarint(row[:0], uint64(len(x.Text))), x.Text...)
		for _, h := range x.Hashes {
			row = append(row, h[:]...)
		}
		if err := b.Set(Tree{id, x.Generation}.key('r', x.Number), row, nil); err != nil {
			return errors.Join(err, b.Close())
		}
	}
	return errors.Join(b.Commit(pebble.NoSync), b.Close())
}

// Sync has all that was put on the disk: LEDGER1.
func (l *Ledger) Sync() error {
	select {
	case <-l.background.writeErrors: // of before
	default:
	}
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

// Adopt takes in the edge of a tree that came with a state. Leaves that are not here become a Gap.
func (l *Ledger) Adopt(t Tree, edge chain.Edge) error {
	size := edge.Size()
	have, err := l.Size(t, size)
	if err != nil || have == size {
		return err
	}
	b := dbOf(l.db).NewBatch()
	edge.Stored(func(at int64, h chain.Hash) { err = errors.Join(err, b.Set(t.key('h', at), h[:], nil)) })
	root := edge.Checkpoint(chain.Origin{}).Root
	err = errors.Join(err, b.Set(t.key('g', have), append(binary.BigEndian.AppendUint64(nil, uint64(size)), root[:]...), nil))
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return errors.Join(b.Commit(pebble.NoSync), b.Close())
}

// Size is how many leaves a tree has here, of the first most of them.
func (l *Ledger) Size(t Tree, limit int64) (int64, error) {
	all, err := dbOf(l.db).NewIter(&pebble.IterOptions{LowerBound: t.key('r', 0), UpperBound: t.key('r', limit)})
	if err != nil {
		return 0, readError(err)
	}
	size := int64(0)
	if all.Last() {
		size = int64(binary.BigEndian.Uint64(all.Key()[treeKeyLen:])) + 1
	}
	return size, all.Close()
}

// Gaps lists what is missing here, by company and place.
func (l *Ledger) Gaps() (out []Gap, err error) {
	all, err := dbOf(l.db).NewIter(&pebble.IterOptions{LowerBound: []byte{'g'}, UpperBound: []byte{'g' + 1}})
	if err != nil {
		return nil, readError(err)
	}
	for ok := all.First(); ok; ok = all.Next() {
		k, v := all.Key(), all.Value()
		if len(k) != treeKeyLen+8 || len(v) != 8+len(chain.Hash{}) {
			return nil, errors.Join(message.Errorf(message.Corrupt, "the receipts on this disk are damaged: a gap entry has a %d-byte key and a %d-byte value", len(k), len(v)), all.Close())
		}
		out = append(out, Gap{Tree{message.CompanyID(binary.BigEndian.Uint32(k[1:])), binary.BigEndian.Uint64(k[5:])},
			int64(binary.BigEndian.Uint64(k[treeKeyLen:])), int64(binary.BigEndian.Uint64(v)), chain.Hash(v[8:])})
	}
	return out, all.Close()
}

// Fill closes a gap with the texts of its leaves, of which next gives some at a time, from a number on.
func (l *Ledger) Fill(g Gap, next func(from int64) ([][]byte, error)) error {
	edge, err := chain.EdgeOf(g.From, l.Hashes(g.Tree))
	if err != nil {
		return err
	}
	for edge.Size() < g.To {
		texts, err := next(edge.Size())
		if err != nil {
			return err
		}
		leaves := make([]company.ReceiptLeaf, 0, len(texts))
		for _, text := range texts[:min(int64(len(texts)), g.To-edge.Size())] {
			n := edge.Size()
			leaves = append(leaves, company.ReceiptLeaf{Generation: g.Generation, Number: n, Text: text, Hashes: edge.Append(chain.HashOf(text))})
		}
		if err := l.Put(g.Company, leaves); err != nil {
			return err
		}
	}
	if edge.Checkpoint(chain.Origin{}).Root != g.Root {
		return message.Errorf(message.Corrupt, "leaves %d to %d of company %s, received from another node, do not produce the expected Merkle root", g.From, g.To-1, g.Company)
	}
	return dbOf(l.db).Delete(g.key('g', g.From), pebble.NoSync)
}

// Leaf is the text of a leaf.
func (l *Ledger) Leaf(t Tree, number int64) ([]byte, error) {
	text, _, err := l.row(t, number)
	return text, err
}

// row is a leaf with the hashes that the tree got with it.
func (l *Ledger) row(t Tree, number int64) (text, hashes []byte, err error) {
	what := fmt.Sprintf("leaf %d of generation %d of company %s", number, t.Generation, t.Company)
	b, err := l.get(t.key('r', number), what)
	if err != nil {
		return nil, nil, err
	}
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) || (uint64(len(b)-n)-size)%uint64(len(chain.Hash{})) != 0 {
		return nil, nil, message.Errorf(message.Corrupt, "the receipts on this disk are damaged: %s", what)
	}
	return b[n : n+int(size)], b[n+int(size):], nil
}

func (l *Ledger) get(k []byte, what string) ([]byte, error) {
	v, closer, err := dbOf(l.db).Get(k)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, message.Errorf(message.Missing, "%s is not stored on this node", what)
	}
	if err != nil {
		return nil, readError(err)
	}
	out := append([]byte(nil), v...)
	return out, closer.Close()
}

// Hashes reads the hashes of a tree, for package tlog.
func (l *Ledger) Hashes(t Tree) Hashes { return Hashes{l, t} }

// Hashes is a tlog.HashReader.
type Hashes struct {
	l *Ledger
	t Tree
}

// ReadHashes gives the hashes with these numbers.
func (h Hashes) ReadHashes(at []int64) ([]chain.Hash, error) {
	all := make([]chain.Hash, len(at))
	for i, n := range at {
		level, k := tlog.SplitStoredHashIndex(n)
		_, some, err := h.l.row(h.t, (k+1)<<level-1) // the leaf that has completed the part
		if message.CodeOf(err) == message.Missing {
			some, err = h.l.get(h.t.key('h', n), fmt.Sprintf("a Merkle tree hash of company %s", h.t.Company))
			level = 0
		}
		if err != nil {
			return nil, err
		}
		if len(some) < (level+1)*len(all[i]) {
			return nil, message.Errorf(message.Corrupt, "the receipts on this disk are damaged: a hash of company %s is missing", h.t.Company)
		}
		all[i] = chain.Hash(some[level*len(all[i]):])
	}
	return all, nil
}
