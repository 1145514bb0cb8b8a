package chunkstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble answers lookups from its cache, so they can succeed although the files on the disk would not survive a restart. A database
// therefore reads the files of Pebble's tables itself. If it finds damage early, the cache still has the data, which can then be
// copied to a new store.

const tableSuffix = ".sst"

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

// tableFiles returns the names of the tables that Pebble uses.
func (d *database) tableFiles() (names []string) {
	if d.enter() != nil {
		return nil
	}
	defer d.leave()
	levels, _ := dbOf(d).SSTables() // without options, it cannot fail
	for _, tables := range levels {
		for i := range tables {
			names = append(names, tables[i].BackingSSTNum.String()+tableSuffix)
		}
	}
	return names
}

// stampTables records the stamps of all tables, so that the first checkFiles does not read them all. That is safe at the
// start: Pebble's cache is still empty, so ordinary lookups read the files and notice any existing damage.
func (d *database) stampTables() {
	for _, name := range d.tableFiles() {
		d.tables.set(name, d.stampOfTable(name))
	}
}

func (d *database) stampOfTable(name string) fileStamp {
	return stampOf(d.files.Stat(d.files.PathJoin(d.cfg.dir, name)))
}

// checkFiles returns an error if the database is known to be damaged, or lacks a file. It verifies the tables that another program
// has changed. It also verifies new ones, because they may have been changed before the database first saw them.
func (d *database) checkFiles(ctx context.Context, pace func(bytes uint64) error) error {
	if err := d.damaged(); err != nil {
		return err
	}
	// Pebble replaces a marker by creating one and deleting the other, and a listing during that may miss both.
	if d.checkListing() != nil {
		if err := d.checkListing(); err != nil {
			return d.readError(err)
		}
	}

	names := d.tableFiles()
	d.tables.keepOnly(names)
	unchanged := func(name string) bool { return d.tables.matches(name, d.stampOfTable(name)) }
	return d.verifyTables(ctx, slices.DeleteFunc(names, unchanged), pace)
}

// checkListing returns an error if the directory lacks a file without which Pebble cannot find its tables.
func (d *database) checkListing() error {
	names, err := d.files.List(d.cfg.dir)
	if err != nil {
		return err
	}
	return checkMarkers(names)
}

// verifyTables calls pace with the size of each table before it reads it, and stops if that returns an error.
func (d *database) verifyTables(ctx context.Context, names []string, pace func(bytes uint64) error) error {
	for _, name := range names {
		stamp := d.stampOfTable(name) // before the read, so that the next check notices a change during it
		if err := pace(uint64(stamp.size)); err != nil {
			return err
		}
		if err := d.verifyTable(ctx, name); err != nil {
			return err
		}
		d.tables.set(name, stamp)
	}
	return nil
}

// verifyTable verifies the checksums of one table. It ignores a table that Pebble has merged into another one meanwhile.
func (d *database) verifyTable(ctx context.Context, name string) error {
	f, err := d.files.Open(d.files.PathJoin(d.cfg.dir, name))
	if err == nil {
		err = verifyChecksums(ctx, f)
	}
	if err == nil || !slices.Contains(d.tableFiles(), name) {
		return nil
	}
	return d.readError(fmt.Errorf("file %s: %w", name, err))
}

// verifyChecksums reads all blocks of a table. It closes f.
func verifyChecksums(ctx context.Context, f vfs.File) error {
	reader, err := openTable(ctx, f)
	if err != nil {
		return err
	}
	return errors.Join(reader.ValidateBlockChecksums(), reader.Close())
}

// openTable returns a reader that has no cache. The reader closes f, and so does a failure.
func openTable(ctx context.Context, f vfs.File) (*sstable.Reader, error) {
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	var o pebble.Options
	o.EnsureDefaults()
	reader, err := sstable.NewReader(context.WithoutCancel(ctx), readable, o.MakeReaderOptions())
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return reader, nil
}
