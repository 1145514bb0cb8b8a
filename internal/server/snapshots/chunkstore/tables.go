package chunkstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/message"
)

// Pebble answers lookups from its cache, so they can succeed although the index on the disk would not survive a restart. The store
// therefore reads the files of Pebble's tables itself. If it finds damage early, the cache can still locate the chunks, so that
// they can be copied to a new store.

// tableStamps has, by file name, the stamp (size, modification time and inode) that each table had at Open or at its last
// verification. Pebble never changes a table, so a different stamp means that another program has.
type tableStamps struct {
	mu     sync.Mutex
	byName map[string]fileStamp
}

func (t *tableStamps) matches(name string, stamp fileStamp) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	known, found := t.byName[name]
	return found && known == stamp
}

func (t *tableStamps) set(name string, stamp fileStamp) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil {
		t.byName = map[string]fileStamp{}
	}
	t.byName[name] = stamp
}

func (t *tableStamps) keepOnly(names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byName, func(name string, _ fileStamp) bool { return !slices.Contains(names, name) })
}

// VerifyIndex verifies the checksums of all tables of the index, as they are on the disk. The error has the code Corrupt if one is
// damaged.
func (s *Store) VerifyIndex() error {
	return s.verifyTables(s.tableFiles(), s.countWork)
}

// stampTables records the stamps of all tables, so that the first CheckFiles does not read the whole index. That is safe at
// Open: Pebble's cache is still empty, so ordinary lookups read the files and notice any existing damage.
func (s *Store) stampTables() {
	for _, name := range s.tableFiles() {
		s.tables.set(name, s.stampOfTable(name))
	}
}

// verifyChangedTables verifies the tables that another program has changed. It also verifies new ones, because they may have been
// changed before the store first saw them.
func (s *Store) verifyChangedTables() error {
	names := s.tableFiles()
	s.tables.keepOnly(names)

	unchanged := func(name string) bool { return s.tables.matches(name, s.stampOfTable(name)) }
	changed := slices.DeleteFunc(names, unchanged)
	return s.verifyTables(changed, s.countWork)
}

func (s *Store) stampOfTable(name string) fileStamp {
	return stampOf(s.cfg.Files.Stat(s.cfg.Files.PathJoin(s.cfg.Dir, name)))
}

// countWork is the pace function for verifyTables that never waits. It only reports progress, and ends the verification if the
// store's context has ended.
func (s *Store) countWork(bytes uint64) error {
	s.work.Add(bytes)
	return s.cfg.Context.Err()
}

// verifyTables calls pace with the size of each table before it reads it, and stops if that returns an error.
func (s *Store) verifyTables(names []string, pace func(bytes uint64) error) error {
	for _, name := range names {
		stamp := s.stampOfTable(name) // before the read, so that the next check notices a change during it
		if err := pace(uint64(stamp.size)); err != nil {
			return err
		}
		if err := s.verifyTable(name); err != nil {
			return err
		}
		s.tables.set(name, stamp)
	}
	return nil
}

// verifyTable verifies the checksums of one table. It ignores a table that Pebble no longer uses.
func (s *Store) verifyTable(name string) error {
	f, err := s.cfg.Files.Open(s.cfg.Files.PathJoin(s.cfg.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Pebble has merged it into another table; if not, checkIndexFiles reports it
	}
	if err != nil {
		return fmt.Errorf("check the snapshot files: %w", err)
	}

	damage := verifyChecksums(s.cfg.Context, f)
	if damage == nil || !slices.Contains(s.tableFiles(), name) {
		return nil
	}
	err = message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: file %s: %s", name, describeDamage(damage))
	return s.integrity.noteIndexError(err) // marks the whole index as corrupt, and returns err
}

// verifyChecksums reads all blocks of a table with a reader that has no cache. It closes f.
func verifyChecksums(ctx context.Context, f vfs.File) error {
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}

	var o pebble.Options
	o.EnsureDefaults()
	reader, err := sstable.NewReader(context.WithoutCancel(ctx), readable, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(reader.ValidateBlockChecksums(), reader.Close())
}
