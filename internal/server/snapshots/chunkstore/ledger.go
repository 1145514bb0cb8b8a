package chunkstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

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
//	LEDGER2  The ledger stores only leaves that this node has applied, or that are proven to be in a tree that it has computed.
//	LEDGER3  All leaves of a tree below its complete count are stored. Complete finds any others that are missing, for any reason.
//
// A Pebble key consists of a prefix, the company, the generation and a number, all big-endian:
//
//	r leaf number ─▶ length of the leaf's text, the text, and the hashes that the leaf added to the tree
//	h hash index  ─▶ a hash from the right edge of a tree that arrived in a state transfer
//	c 0           ─▶ the complete count
//
// Older releases also wrote keys with the prefix g, for ranges of missing leaves. They are ignored.
type Ledger struct {
	cfg LedgerConfig
	db  *database

	scrubbed atomic.Bool // the last Scrub has succeeded

	mu      sync.Mutex          // serializes writes; guards applied
	applied map[Tree]appliedRun // lets Sync raise the complete counts without reading the leaves
}

// appliedRun is the latest range of consecutive leaves, [from, to), that Put has stored for a tree.
type appliedRun struct {
	from, to int64
	counted  bool // Sync has seen it
}

// LedgerConfig configures a Ledger.
type LedgerConfig struct {
	Dir   string
	Files vfs.FS // nil means the operating system's file system
	// Context, if not nil, ends the work whose duration depends on the amount of data.
	Context context.Context //nolint:containedctx // as in Config
	// OnDamage, if not nil, is called when the ledger discovers damage. It must not block, or call the ledger.
	OnDamage func()
	// Log, if not nil, is told when the ledger is set aside.
	Log *slog.Logger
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
	keyComplete = 'c'
)

// OpenLedger opens or creates a ledger. It sets one that cannot be shown to be whole aside, and returns an empty one.
func OpenLedger(cfg LedgerConfig) (*Ledger, error) {
	cfg.Files = cmp.Or(cfg.Files, defaultFS)
	cfg.Context = cmp.Or(cfg.Context, context.Background())
	onDamage := func(error) {
		if cfg.OnDamage != nil {
			cfg.OnDamage()
		}
	}
	db, err := openOrSetAside(cfg.Files, cfg.Dir, cfg.Log, func() (*database, error) {
		return openDatabase(
			databaseConfig{subject: "receipts", dir: cfg.Dir, files: cfg.Files, onDamage: onDamage},
			func(o *pebble.Options) { o.CacheSize = 2 * memTableBytes })
	})
	if err != nil {
		return nil, err
	}
	return &Ledger{cfg: cfg, db: db, applied: map[Tree]appliedRun{}}, nil
}

// Close closes the ledger, and waits for the calls that are in progress.
func (l *Ledger) Close() error { return l.db.close() }

// Damage returns why the ledger is damaged, or nil. A damaged ledger refuses all writes, and must be set aside.
func (l *Ledger) Damage() error { return l.db.damaged() }

// SetAside makes way for a new ledger. Call it only if there is Damage. Pass this ledger to the new one's [Ledger.Salvage], and
// then close it.
func (l *Ledger) SetAside() error {
	l.mu.Lock() // waits for a write that began before the damage was found
	defer l.mu.Unlock()
	return l.db.setAside(l.cfg.Log, l.Damage())
}

// CheckFiles looks for files that another program has changed or deleted, as [Store.CheckFiles] does.
func (l *Ledger) CheckFiles() error {
	return l.db.checkFiles(l.cfg.Context, func(uint64) error { return l.cfg.Context.Err() })
}

// Scrub verifies the checksums of all tables. It calls pace with the size of each, and stops if that returns an error.
func (l *Ledger) Scrub(pace func(bytes uint64) error) error {
	err := l.db.verifyTables(l.cfg.Context, l.db.tableFiles(), pace)
	l.scrubbed.Store(err == nil)
	return err
}

// NeedsScrub reports whether there are tables that this process has not verified.
func (l *Ledger) NeedsScrub() bool { return !l.scrubbed.Load() }

// Put stores leaves that a company's replica has applied, in order. They are not durable until Sync returns. Put waits only for
// a disk that is slow, and never for one that fails (DATABASE4).
func (l *Ledger) Put(id message.CompanyID, leaves []company.ReceiptLeaf) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := newBatch()
	for i := range leaves {
		x := &leaves[i]
		b.set(Tree{id, x.Generation}.key(keyLeaf, x.Number), encodeRow(x.Text, x.Hashes))
	}
	if err := l.commitLocked(b); err != nil {
		return err
	}

	for i := range leaves {
		t := Tree{id, leaves[i].Generation}
		run := l.applied[t]
		if leaves[i].Number != run.to {
			run.from = leaves[i].Number
		}
		l.applied[t] = appliedRun{from: run.from, to: leaves[i].Number + 1}
	}
	return nil
}

// encodeRow returns the value that is stored for a leaf.
func encodeRow(text []byte, hashes []translog.Hash) []byte {
	row := make([]byte, 0, binary.MaxVarintLen64+len(text)+len(hashes)*tlog.HashSize)
	row = binary.AppendUvarint(row, uint64(len(text)))
	row = append(row, text...)
	for _, h := range hashes {
		row = append(row, h[:]...)
	}
	return row
}

// decodeRow is the inverse of encodeRow. The results alias b.
func (l *Ledger) decodeRow(b []byte) (text, hashes []byte, err error) {
	size, n := binary.Uvarint(b)
	hasText := n > 0 && size <= uint64(len(b)-n)
	if !hasText || (uint64(len(b)-n)-size)%tlog.HashSize != 0 {
		return nil, nil, l.db.readError(fmt.Errorf("a leaf has an invalid length of %d bytes", len(b)))
	}
	end := n + int(size)
	return b[n:end], b[end:], nil
}

func (l *Ledger) commit(b writeBatch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.commitLocked(b)
}

// commitLocked is commit for a caller that holds l.mu.
func (l *Ledger) commitLocked(b writeBatch) error {
	if err := l.Damage(); err != nil {
		return err
	}
	err := l.db.awaitSpace()
	if err == nil {
		err = l.db.commit(b)
	}
	if err != nil {
		return fmt.Errorf("write receipts: %w", err)
	}
	return nil
}

// Sync makes all earlier writes durable (LEDGER1).
func (l *Ledger) Sync() error {
	if err := l.countApplied(); err != nil {
		return err
	}
	if err := l.db.sync(); err != nil {
		return fmt.Errorf("write receipts: %w", err)
	}
	return nil
}

// countApplied raises the complete count of each tree whose applied leaves continue its complete ones.
func (l *Ledger) countApplied() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := newBatch()
	for t, run := range l.applied {
		if run.counted {
			continue
		}
		count, err := l.completeCount(t)
		if err != nil {
			return err
		}
		if run.from <= count && count < run.to {
			setCompleteCount(b, t, run.to)
		}
		l.applied[t] = appliedRun{from: run.from, to: run.to, counted: true}
	}
	return l.commitLocked(b)
}

// Adopt stores the right edge of a tree whose leaves may be missing. That suffices to prove the leaves that follow them.
func (l *Ledger) Adopt(t Tree, edge translog.Edge) error {
	count, err := l.completeCount(t)
	if err != nil || count >= edge.Size() {
		return err
	}
	b := newBatch()
	edge.Stored(func(at int64, h translog.Hash) { // for each hash of the edge, with its storage index (see ReadHashes)
		b.set(t.key(keyEdgeHash, at), h[:])
	})
	return l.commit(b)
}

// Size returns one more than the highest stored leaf number below limit, or 0 if there is none. Earlier leaves may be missing.
func (l *Ledger) Size(t Tree, limit int64) (int64, error) {
	it, err := openIterator(l.db, &pebble.IterOptions{LowerBound: t.key(keyLeaf, 0), UpperBound: t.key(keyLeaf, limit)})
	if err != nil {
		return 0, err
	}
	size := int64(0)
	if it.Last() {
		size = numberOf(it.Key()) + 1
	}
	return size, closeIterator(l.db, it)
}

// numberOf returns the number in a key.
func numberOf(key []byte) int64 { return int64(binary.BigEndian.Uint64(key[treeKeyLen:])) }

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
	return l.decodeRow(b)
}

// get returns a copy of a key's value. subject names the value in an error.
func (l *Ledger) get(k []byte, subject string) ([]byte, error) {
	value, found, err := l.db.get(k)
	if err == nil && !found {
		err = message.Errorf(message.Missing, "%s is not stored on this node", subject)
	}
	return value, err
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
			return nil, h.l.db.readError(fmt.Errorf("a hash of company %s is missing", h.t.Company))
		}
		all[i] = translog.Hash(hashes[level*tlog.HashSize:])
	}
	return all, nil
}
