package chunkstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble's list of its tables is a log, the file MANIFEST-N, and an empty marker file says which N is current. Pebble takes a
// damaged record for the end of that log, and a missing marker for a new database. It then opens an earlier state without an
// error, and deletes the later tables as obsolete. So a database must be shown to be whole before it is opened for writing
// (DATABASE1).
//
// The proof is the sync count. Every sync raises it, flushes it under a key together with the data, and then writes it to the
// file DIR.syncs, which is outside the directory. Pebble persists writes in order, so a database whose count has reached that of
// the file has everything that was ever synced. A crash can only leave the file behind the database (DATABASE3).
//
// Older releases wrote no such file, and the file may be damaged itself. The manifest must then be valid up to its end, or up to
// a tail that a power failure can have torn. That misses only a manifest that was cut at the end of a record or of a disk block.

const (
	keySyncCount    = 'w'      // the whole key; it is reserved in every database
	syncCountSuffix = ".syncs" // the file has the count in 8 bytes, and their CRC-32
	sectorBytes     = 512      // a power failure tears a file only at a multiple of this
)

// proveWhole returns an error unless the files are whole, or there are none yet. It changes no file of a database that has
// data. counted reports whether the proof has had a sync count.
func (d *database) proveWhole(tune func(*pebble.Options)) (counted bool, err error) {
	synced, counted, err := d.readSyncCount()
	if err != nil {
		return false, err
	}
	names, err := d.files.List(d.cfg.dir)
	if err != nil {
		return false, err
	}

	if err := checkMarkers(names); err != nil {
		if synced > 0 || slices.ContainsFunc(names, holdsData) {
			return false, err
		}
		return counted, d.removeUnfinished(names)
	}
	if !counted {
		if err := d.checkManifest(); err != nil {
			return false, err
		}
	}

	o := d.options(tune)
	o.ReadOnly = true
	db, err := pebble.Open(d.cfg.dir, o) // checks that each listed table exists, and has the right size
	if err != nil {
		return false, err
	}
	value, _, err := lookUp(db, []byte{keySyncCount})
	if err := errors.Join(err, db.Close()); err != nil {
		return false, err
	}
	if len(value) == 8 {
		d.syncs = binary.BigEndian.Uint64(value)
	}
	if d.syncs < synced {
		return false, fmt.Errorf("the files have only %d of the %d updates that were written to them", d.syncs, synced)
	}
	return counted, nil
}

// removeUnfinished removes what a crash during the creation has left of a database, which may be any of its first files.
func (d *database) removeUnfinished(names []string) error {
	for _, name := range names {
		isPebbles := strings.HasPrefix(name, "marker.") || strings.HasPrefix(name, "MANIFEST-") || strings.HasPrefix(name, "OPTIONS-")
		if !isPebbles || d.cfg.readOnly {
			continue
		}
		if err := d.files.Remove(d.files.PathJoin(d.cfg.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// holdsData reports whether a file is a table or a pack.
func holdsData(name string) bool {
	return strings.HasSuffix(name, tableSuffix) || strings.HasPrefix(name, packPrefix)
}

// checkMarkers returns an error if the files lack one without which Pebble cannot find its tables.
func checkMarkers(names []string) error {
	if !hasManifest(names) {
		return errors.New("the file MANIFEST-N or its marker file is missing")
	}
	if !hasFormatMarker(names) {
		return errors.New("the file marker.format-version is missing")
	}
	return nil
}

// hasManifest reports whether the files include a marker whose name ends in .MANIFEST-N, and that manifest.
func hasManifest(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		_, manifest, found := strings.Cut(name, ".MANIFEST-")
		return found && slices.Contains(names, "MANIFEST-"+manifest)
	})
}

func hasFormatMarker(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "marker.format-version.") })
}

// checkManifest returns an error if the current manifest has an invalid record that no power failure explains.
func (d *database) checkManifest() error {
	description, err := pebble.Peek(d.cfg.dir, d.files)
	if err != nil {
		return err
	}
	content, err := readFile(d.files, description.ManifestFilename)
	if err != nil {
		return err
	}

	records := record.NewReader(bytes.NewReader(content), 0)
	valid := 0
	var validBytes int64
	for {
		validBytes = records.Offset()
		var r io.Reader
		if r, err = records.Next(); err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		if err != nil {
			break
		}
		valid++
	}

	// The first record is durable before the marker names the file.
	ended := errors.Is(err, io.EOF) && validBytes == int64(len(content))
	if valid > 0 && (ended || isTorn(content, validBytes)) {
		return nil
	}
	return fmt.Errorf("record %d of the file %s is invalid", valid+1, d.files.PathBase(description.ManifestFilename))
}

// isTorn reports whether a power failure during an append can have left the bytes from an offset on. Such a file ends at a
// sector, or has only zeros from that offset or from a sector on.
func isTorn(content []byte, from int64) bool {
	written := len(bytes.TrimRight(content, "\x00"))
	sectorEnd := (written + sectorBytes - 1) / sectorBytes * sectorBytes
	return int64(written) <= from || sectorEnd <= len(content)
}

func readFile(files vfs.FS, path string) ([]byte, error) {
	f, err := files.Open(path)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(f)
	return content, errors.Join(err, f.Close())
}

// readSyncCount returns the count in the file. found is false if the file is missing or damaged.
func (d *database) readSyncCount() (count uint64, found bool, err error) {
	content, err := readFile(d.files, d.cfg.dir+syncCountSuffix)
	if err != nil && !isDamage(err) {
		return 0, false, err
	}
	if len(content) < 8 {
		return 0, false, nil
	}
	count = binary.BigEndian.Uint64(content)
	if !bytes.HasPrefix(content, encodeSyncCount(count)) {
		return 0, false, nil
	}
	return count, true, nil
}

func encodeSyncCount(count uint64) []byte {
	b := binary.BigEndian.AppendUint64(nil, count)
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// syncCountBatch returns a batch that stores a sync count in the database.
func syncCountBatch(count uint64) writeBatch {
	b := newBatch()
	b.set([]byte{keySyncCount}, binary.BigEndian.AppendUint64(nil, count))
	return b
}

// writeSyncCount durably writes d.syncs to the file. It overwrites part of one sector, which a power failure does not tear.
// d.syncMu is held, or d is not yet shared.
func (d *database) writeSyncCount() error {
	f, err := d.files.OpenReadWrite(d.cfg.dir+syncCountSuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(encodeSyncCount(d.syncs), 0); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

// startCounting creates the file with the sync count. If the database has data from an older release, the count must cover that.
func (d *database) startCounting() error {
	var err error
	if d.syncs == 0 && len(d.tableFiles()) > 0 {
		d.setUnsynced(true)
		err = d.sync()
	} else {
		err = d.writeSyncCount()
	}
	if err == nil {
		err = syncDir(d.files, d.files.PathDir(d.cfg.dir))
	}
	if err != nil {
		return fmt.Errorf("open the %s in %s: %w", d.cfg.subject, d.cfg.dir, err)
	}
	return nil
}

// removeSyncCount durably removes the file with the sync count of the database in dir.
func removeSyncCount(files vfs.FS, dir string) error {
	if err := files.Remove(dir + syncCountSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return syncDir(files, files.PathDir(dir))
}

func syncDir(files vfs.FS, path string) error {
	dir, err := files.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
