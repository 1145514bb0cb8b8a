package chunkstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

const (
	batchBytes            = 32 << 20 // unsynced body bytes at which the batch is committed
	maxBatchEntries       = 1 << 14  // changed entries at which the batch is committed
	l0CompactionThreshold = 16       // L0 tables, about one per snapshot, before Pebble merges them with the rest
	garbageDivisor        = 4        // a pack can be compacted once more than 1/garbageDivisor of it is garbage
)

// Names are hashes, so lookups are spread evenly over Pebble's tables. The cache holds the tables' Bloom filters and index blocks,
// which every lookup needs. The entries themselves need not fit, because reading one costs an eighth of reading its page.
const (
	minCacheBytes = 16 << 20 // Pebble subtracts the memtables from it
	maxCacheBytes = 96 << 20 // half of message.Overhead
	cacheDivisor  = 1024     // of Config.HeapBytes; filters and index blocks take about 3 bytes for each page
	blockBytes    = 512      // of a data block in Pebble's tables
)

// The prefixes of the keys in Pebble. The package comment describes their values.
const (
	keyEntry    = 'i'
	keyTempRefs = 't'
	keyPack     = 'p'
	keyLabel    = 'l'
)

// Config configures a Store.
type Config struct {
	Dir   string
	Files vfs.FS // nil means the operating system's file system
	// Free returns the free disk space in bytes, and ReservedBytes is how much of it the store must leave unused (CHUNKSTORE4). If Free is
	// nil, there is no limit.
	Free          func() uint64
	ReservedBytes uint64
	// HeapBytes is the most data that one snapshot may have on this node. It sets the limit of the cache.
	HeapBytes uint64
	// ReadOnly opens the store without writing to Dir, which may be on a read-only mount. Only methods that read may be
	// called. It takes no lock: see InUse.
	ReadOnly bool

	// Work, if not nil, counts the bytes of the chunks that the store is given, checks, moves or deletes. It grows during every
	// operation whose duration depends on the amount of data, including Open.
	Work *atomic.Uint64

	// Context, if not nil, ends the reads of drafts, whose methods take none.
	Context context.Context //nolint:containedctx // image.Sink takes no context
	// OnDamage, if not nil, is called when the store discovers damage. It must not block, or call the store.
	OnDamage func()
	// Log, if not nil, is told when the store is set aside.
	Log *slog.Logger

	PackSize, MinReclaim uint64 // override packBytes and minReclaimBytes in tests
}

// Store holds a node's snapshot chunks. Its methods are safe for concurrent use.
//
// A change becomes durable in three stages:
//
//  1. It is pending in memory: in dirtyEntries, dirtyTempRefs, pack.live, or directly in batch.
//  2. commitBatch syncs the new bodies, and then writes all pending changes to Pebble atomically. Readers now see them.
//  3. commitAndSync also makes Pebble flush them to disk.
//
// A chunk's reference count includes its temporary references, which drafts and unfinished deletions hold. They are also recorded
// separately, so that Open can release them after a crash.
type Store struct {
	cfg Config
	db  *database // the index

	packs     packs
	integrity *integrity // which packs are suspect, and which trees are intact
	compactMu sync.Mutex // held by compact and Close

	work      *atomic.Uint64 // see Config.Work
	version   atomic.Uint64  // see Version
	scrubbed  atomic.Uint64  // how many doubts about packs had arisen when the last complete Scrub began; see NeedsScrub
	indexRead atomic.Bool    // CheckIndex has succeeded

	mu    sync.Mutex // guards the fields below, and serializes writes to packs
	batch writeBatch // the writes for the next commitBatch, to which it adds the dirty entries and counts

	// Store.entry looks for a chunk in dirtyEntries first, then in filter, and only then in index.
	index        indexReader          // reads the entries in Pebble
	filter       nameFilter           // a Bloom filter of those entries, which saves the lookups of new chunks
	dirtyEntries map[image.Name]entry // entries not yet written to Pebble; a count of 0 means deleted

	tempRefs       map[image.Name]uint64 // number of temporary references to each chunk
	dirtyTempRefs  map[image.Name]bool   // chunks whose tempRefs count is not yet written to Pebble
	storedTempRefs map[image.Name]bool   // chunks that have a tempRefs count in Pebble

	writeErr error // the first failed write to Pebble; nothing is written after it

	unsyncedRepairs bool // a chunk has been rewritten since the last commitAndSync
}

// entry is a chunk's index entry: its location, reference count, kind and uncompressed size.
type entry struct {
	location
	count uint64
	kind  image.Kind
	size  uint64
}

// encode returns the value of the entry in Pebble.
func (e entry) encode() []byte {
	b := make([]byte, 0, 24)
	for _, n := range []uint64{uint64(e.kind), e.count, e.size, e.length, e.pack, e.offset} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// decodeEntry is the inverse of encode. ok is false if b is damaged.
func decodeEntry(b []byte) (e entry, ok bool) {
	var kind uint64
	for _, n := range []*uint64{&kind, &e.count, &e.size, &e.length, &e.pack, &e.offset} {
		x, k := binary.Uvarint(b)
		if k <= 0 {
			return entry{}, false
		}
		*n = x
		b = b[k:]
	}
	e.kind = image.Kind(kind)
	return e, len(b) == 0 && e.count > 0
}

// Open opens a store. Unless it is read-only, Open deletes the chunks that are not reachable from a label. It sets a store that
// cannot be shown to be whole aside, and returns an empty one. For a read-only store, that is an error with the code Corrupt.
func Open(cfg Config) (*Store, error) {
	if cfg.ReadOnly {
		return openStore(cfg)
	}
	return openOrSetAside(cfg.Files, cfg.Dir, cfg.Log, func() (*Store, error) { return openStore(cfg) })
}

// openStore is Open without the remedy for damage.
func openStore(cfg Config) (*Store, error) {
	if cfg.Context == nil {
		cfg.Context = context.Background()
	}
	cfg.PackSize = cmp.Or(cfg.PackSize, packBytes)
	cfg.MinReclaim = cmp.Or(cfg.MinReclaim, minReclaimBytes)

	s := &Store{
		cfg:            cfg,
		integrity:      newIntegrity(cfg.OnDamage),
		work:           cmp.Or(cfg.Work, new(atomic.Uint64)),
		batch:          newBatch(),
		dirtyEntries:   map[image.Name]entry{},
		tempRefs:       map[image.Name]uint64{},
		dirtyTempRefs:  map[image.Name]bool{},
		storedTempRefs: map[image.Name]bool{},
	}
	index := databaseConfig{
		subject:  "snapshots",
		dir:      cfg.Dir,
		files:    cfg.Files,
		readOnly: cfg.ReadOnly,
		onDamage: func(err error) { _ = s.integrity.noteIndexError(err) },
	}
	var err error
	s.db, err = openDatabase(index, func(o *pebble.Options) {
		o.CacheSize = int64(min(minCacheBytes+cfg.HeapBytes/cacheDivisor, maxCacheBytes))
		o.L0CompactionThreshold = l0CompactionThreshold
		for i := range o.Levels {
			o.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // bits for each key
			o.Levels[i].BlockSize = blockBytes
			o.Levels[i].IndexBlockSize = 4 << 10
		}
	})
	if err != nil {
		return nil, err
	}

	// The packs must follow the index when its directory is set aside.
	s.cfg.Files = s.db.files
	s.cfg.Dir = s.db.cfg.dir
	if err := s.recover(); err != nil {
		s.index.close()
		return nil, errors.Join(err, s.packs.close(), s.db.close())
	}
	return s, nil
}

// recover opens the packs and releases the temporary references that the previous process left.
func (s *Store) recover() error {
	if err := s.openPacks(); err != nil {
		return err
	}
	if s.cfg.ReadOnly {
		return nil
	}
	if err := s.releaseStoredTempRefs(); err != nil {
		return err
	}
	return s.compact()
}

// openPacks opens the packs that the index lists, and makes all of them suspect.
func (s *Store) openPacks() error {
	live := map[uint64]uint64{}
	err := s.scan(keyPack, func(key, value []byte) error {
		if len(key) != 8 || len(value) != 8 {
			return message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: a file entry has an invalid length of %d bytes", len(key)+len(value))
		}
		live[binary.BigEndian.Uint64(key)] = binary.BigEndian.Uint64(value)
		return nil
	})
	if err != nil {
		return err
	}

	s.packs.files = s.cfg.Files
	s.packs.dir = s.cfg.Dir
	s.packs.maxSize = s.cfg.PackSize
	if err := s.packs.open(live, s.cfg.ReadOnly); err != nil {
		return fmt.Errorf("open the snapshots in %s: %w", s.cfg.Dir, err)
	}
	s.Distrust()
	for number, x := range s.packs.all {
		if x.size < x.live { // the file is missing or truncated
			s.integrity.noteChangedFile(number)
		}
	}
	return nil
}

// releaseStoredTempRefs releases the references of the drafts and deletions that the previous process did not finish.
func (s *Store) releaseStoredTempRefs() error {
	var held []image.Name
	err := s.scan(keyTempRefs, func(key, value []byte) error {
		n := image.Name(key)
		if len(value) != 8 {
			return message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: a reference to chunk %s has an invalid length of %d bytes", n, len(value))
		}
		s.tempRefs[n] = binary.BigEndian.Uint64(value)
		s.storedTempRefs[n] = true
		for range s.tempRefs[n] {
			held = append(held, n)
		}
		return nil
	})
	if err != nil {
		return err
	}
	_, err = s.release(held)
	return err
}

// scan calls f for every key with the prefix kind, in order. It passes the key without the prefix.
func (s *Store) scan(kind byte, f func(key, value []byte) error) error {
	return s.db.scan([]byte{kind}, []byte{kind + 1}, func(key, value []byte) error { return f(key[1:], value) })
}

// Close closes the store, and waits for the reads that are in progress. Later calls fail, and open drafts are lost.
func (s *Store) Close() error {
	s.compactMu.Lock()
	defer s.compactMu.Unlock()
	s.mu.Lock()
	if !s.cfg.ReadOnly {
		// Make the removals of labels durable, because Remove does not. If this fails, the node removes them again at its next
		// start.
		_ = s.commitAndSync()
	}
	s.writeErr = message.Errorf(message.Unavailable, "the node has just closed its snapshot store; try again")
	s.index.close()
	s.db.refuseUsers()
	err := s.packs.close()
	s.mu.Unlock()
	return errors.Join(err, s.db.close()) // without s.mu, which a reader may need before it ends
}

// Bytes returns the disk space that the store uses.
func (s *Store) Bytes() uint64 { return s.db.bytes() + s.packs.bytes() }

// Version returns a number that changes whenever a result of ExclusiveBytes may have changed, except through an open draft.
func (s *Store) Version() uint64 { return s.version.Load() }

// key returns the Pebble key with the prefix kind.
func key(kind byte, rest []byte) []byte { return append([]byte{kind}, rest...) }

func packKey(number uint64) []byte { return binary.BigEndian.AppendUint64([]byte{keyPack}, number) }

// entry looks up a chunk, including changes that are not yet written to Pebble. s.mu is held.
func (s *Store) entry(n image.Name) (e entry, found bool, err error) {
	if e, ok := s.dirtyEntries[n]; ok {
		return e, e.count > 0, nil
	}
	if !s.filter.mayContain(n) {
		return e, false, nil
	}
	e, found, err = s.index.entry(s.db, n)
	if !found && err == nil {
		s.noteMiss() // many misses make the store build a new filter
	}
	return e, found, s.integrity.noteIndexError(err)
}

// storedEntry looks up a chunk in Pebble only.
func (s *Store) storedEntry(n image.Name) (e entry, found bool, err error) {
	v, found, err := s.db.get(key(keyEntry, n[:]))
	if err == nil && found {
		e, found, err = parseEntry(n, v)
	}
	return e, found, s.integrity.noteIndexError(err)
}

// parseEntry is decodeEntry with an error for a damaged entry.
func parseEntry(n image.Name, v []byte) (e entry, found bool, err error) {
	e, found = decodeEntry(v)
	if !found {
		return e, false, message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: the entry for chunk %s has an invalid length of %d bytes", n, len(v))
	}
	return e, true, nil
}

// Get returns the named chunks, each verified against its name (CHUNKSTORE3). It may miss a chunk whose entry has not been written
// to Pebble, and may return one that has been deleted.
func (s *Store) Get(names []image.Name) ([]image.Piece, error) {
	all := make([]image.Piece, 0, len(names))
	for p, err := range s.chunks(names, nil) {
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// Chunks is like Get, but yields each chunk or its error in turn. A chunk is valid only until the next one is yielded.
func (s *Store) Chunks(names []image.Name) iter.Seq2[image.Piece, error] {
	return func(yield func(image.Piece, error) bool) {
		scratch := scratchPool.Get().(*scratchBuffer)
		defer scratchPool.Put(scratch)
		s.chunks(names, scratch[:])(yield)
	}
}

// chunks implements Get and Chunks. It looks a chunk up only if it does not follow the previous one in its pack. If scratch is
// not nil, the chunks alias it.
func (s *Store) chunks(names []image.Name, scratch []byte) iter.Seq2[image.Piece, error] {
	return func(yield func(image.Piece, error) bool) {
		var index indexReader
		defer index.close()
		following := sequentialReader{packs: &s.packs, scratch: scratch} // reads the body after the previous one, by its header
		for i, n := range names {
			p, ok := following.next(n, len(names)-i) // the second argument is the number of chunks still to be read
			var err error
			if !ok {
				var at location
				p, at, err = s.getChunkWith(&index, n)
				following.seekPast(at)
			}
			if !yield(p, err) {
				return
			}
		}
	}
}

// getChunkWith is a faster getChunk for a series of reads. index may be out of date, so getChunk decides what is missing or damaged.
// It also returns the chunk's location, if index knows it.
func (s *Store) getChunkWith(index *indexReader, n image.Name) (image.Piece, location, error) {
	if e, found, _ := index.entry(s.db, n); found {
		if p, err := s.packs.chunk(n, e); err == nil {
			return p, e.location, nil
		}
	}
	p, err := s.getChunk(n)
	return p, location{}, err
}

// getChunk reads a chunk whose entry has been written to Pebble.
func (s *Store) getChunk(n image.Name) (image.Piece, error) {
	e, found, err := s.storedEntry(n)
	if err != nil {
		return image.Piece{}, err
	}
	if !found {
		return image.Piece{}, notStored(n)
	}
	return s.readCurrent(n, e, s.storedEntry)
}

func notStored(n image.Name) error {
	return message.Errorf(message.Missing, "snapshot chunk %s is not stored on this node", n)
}

// readCurrent reads a chunk, and records it if it is damaged. A chunk may move or be deleted after e was looked up, so a failure
// counts only if lookup then returns the same location.
func (s *Store) readCurrent(n image.Name, e entry, lookup func(image.Name) (entry, bool, error)) (image.Piece, error) {
	for {
		p, failure := s.packs.chunk(n, e)
		if failure == nil {
			return p, nil
		}

		now, found, err := lookup(n)
		switch {
		case err != nil:
			return p, err
		case !found:
			return p, notStored(n)
		case now.location != e.location:
			e = now
			continue
		}

		// Record the damage, unless the body is beyond the end of a suspect pack's file. The store already knows that such a
		// file is missing or truncated, and a record for each of its chunks would only take memory.
		if s.packs.contains(e.location) || !s.integrity.isSuspect(e.pack) {
			s.integrity.noteDamagedBody(e.location)
		}
		return p, failure
	}
}

// syncBodies makes the bodies of the dirty entries durable, before the entries are written (CHUNKSTORE5). If no live entry has an
// unsynced body, the write buffer has only garbage, and it discards that instead. So deletions can be committed even on a full
// disk. s.mu is held.
func (s *Store) syncBodies() error {
	for _, e := range s.dirtyEntries {
		if e.count > 0 && s.packs.isUnsynced(e.location) {
			if err := s.packs.sync(); err != nil {
				return fmt.Errorf("write a snapshot: %w", err)
			}
			return nil
		}
	}
	s.packs.discardBuffer()
	return nil
}

// commitBatch writes all pending changes to Pebble in one atomic batch, which is not yet durable. If the disk is full, the
// changes remain pending. s.mu is held.
func (s *Store) commitBatch() error {
	s.index.close() // its iterator would not see this batch; the next lookup opens a new one
	if s.writeErr != nil {
		return s.writeErr
	}
	if err := s.syncBodies(); err != nil {
		return err
	}
	if err := s.db.awaitSpace(); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}

	if plantedSplitBatch { // a deliberate bug for tests; see plant.go
		s.splitBatch()
	}
	s.addChangesToBatch()

	if s.writeErr == nil {
		s.recordErr(s.db.commit(s.batch))
	}
	s.batch = newBatch()
	clear(s.dirtyEntries)
	clear(s.dirtyTempRefs)
	return s.writeErr
}

// addChangesToBatch adds the changed live bytes, entries and temporary references to the batch. s.mu is held.
func (s *Store) addChangesToBatch() {
	for number, x := range s.packs.all {
		if x.live != x.storedLive {
			s.batch.set(packKey(number), binary.BigEndian.AppendUint64(nil, x.live))
			x.storedLive = x.live
		}
	}

	for n, e := range s.dirtyEntries {
		if e.count > 0 {
			s.filter.add(n)
			s.batch.set(key(keyEntry, n[:]), e.encode())
		} else {
			s.batch.delete(key(keyEntry, n[:]))
		}
	}

	for n := range s.dirtyTempRefs {
		if count := s.tempRefs[n]; count > 0 {
			s.batch.set(key(keyTempRefs, n[:]), binary.BigEndian.AppendUint64(nil, count))
			s.storedTempRefs[n] = true
		} else if s.storedTempRefs[n] {
			s.batch.delete(key(keyTempRefs, n[:]))
			delete(s.storedTempRefs, n)
		}
	}
}

// commitIfLarge commits the batch if it has reached its limits. s.mu is held.
func (s *Store) commitIfLarge() error {
	if s.packs.unsyncedBytes() < batchBytes && len(s.dirtyEntries) < maxBatchEntries {
		return s.writeErr
	}
	return s.commitBatch()
}

// recordErr keeps the first error of a write to Pebble in s.writeErr. s.mu is held.
func (s *Store) recordErr(err error) {
	if err != nil && s.writeErr == nil {
		s.writeErr = fmt.Errorf("write a snapshot: %w", err)
	}
}

// commitAndSync commits the batch and waits until it is durable (CHUNKSTORE2). s.mu is held.
func (s *Store) commitAndSync() error {
	if err := s.commitBatch(); err != nil {
		return err
	}
	if err := s.db.sync(); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	s.unsyncedRepairs = false
	return nil
}

// checkFreeSpace returns an error if the remaining disk space is reserved for the Raft log (CHUNKSTORE4).
func (s *Store) checkFreeSpace() error {
	if s.cfg.Free != nil && s.cfg.Free() < s.cfg.ReservedBytes {
		return message.Errorf(message.OutOfMemory, "the snapshot was not taken: this node has less than %s of free disk space, which is reserved for its log; remove old snapshots or free some space", message.SizeText(s.cfg.ReservedBytes))
	}
	return nil
}
