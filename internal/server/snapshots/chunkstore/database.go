package chunkstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/message"
)

const (
	memTableBytes = 4 << 20 // size of a memtable
	// flushBytes is how much a database accepts before it waits for its previous flush. It holds about twice as much in memory.
	flushBytes = 2 * memTableBytes
)

// databaseConfig configures a database.
type databaseConfig struct {
	subject  string // what it stores, in the plural, for error messages
	dir      string
	files    vfs.FS // nil means the operating system's file system
	readOnly bool
	onDamage func(error) // called once, with the first sign of damage after the start; must not block, or call the database
}

// database is the Pebble database of a Store or a Ledger. It adds what both need, and Pebble lacks: a proof that the files are
// whole (whole.go), one verdict on errors, writes that fail instead of stalling, and a way to replace it while it is in use
// (setaside.go). Its methods are safe for concurrent use, also with close.
//
//	DATABASE1  Nothing is written to or deleted from the files before they have been shown to be whole.
//	DATABASE2  An error is damage, and has the code Corrupt, unless it is known to say nothing about the files.
//	DATABASE3  A crash or power failure at any moment does not look like damage.
//	DATABASE4  No call waits for work that has failed, and the unflushed writes are bounded.
type database struct {
	cfg        databaseConfig // its dir is clean, and its files is the field below
	files      *movableFS
	lock       io.Closer
	hidden     any // the *pebble.DB; see handle.go
	background background
	tables     tableStamps // detects changes to Pebble's files

	damage atomic.Pointer[error] // the first sign of damage

	usersMu sync.Mutex // guards closed, and additions to users
	closed  bool
	users   sync.WaitGroup // the calls and iterators that are using Pebble

	writeMu   sync.Mutex      // guards the next three fields
	unsynced  bool            // a batch has been committed since the last sync began
	unflushed int             // bytes that have been committed since the last flush began
	flushed   <-chan struct{} // closed when the last flush has ended; nil before the first

	syncMu sync.Mutex // held during a sync; guards the next two fields
	syncs  uint64     // the sync count (whole.go)
	moved  bool       // the directory has been set aside, so the file with the sync count belongs to its successor
}

// openDatabase opens or creates a database. tune sets the options in which a Store and a Ledger differ. The error has the code
// Corrupt if the existing files cannot be shown to be whole. They are then unchanged.
func openDatabase(cfg databaseConfig, tune func(*pebble.Options)) (_ *database, err error) {
	files := newMovableFS(cmp.Or(cfg.files, defaultFS), cfg.dir)
	cfg.files = files
	cfg.dir = files.nominal
	d := &database{cfg: cfg, files: files}
	if d.lock, err = lockDirectory(cfg); err != nil {
		return nil, fmt.Errorf("open the %s in %s: %w", cfg.subject, cfg.dir, err)
	}
	defer func() {
		if err != nil {
			_ = d.lock.Close() // the error of the opening matters more
		}
	}()

	counted, err := d.proveWhole(tune)
	if err != nil {
		return nil, d.classify("open", err)
	}

	o := d.options(tune)
	o.ReadOnly = cfg.readOnly
	d.background = listen(o, d)
	db, err := pebble.Open(cfg.dir, o)
	if err != nil {
		d.background.stop()
		// The files are whole, so the error is about writing them.
		return nil, fmt.Errorf("open the %s in %s: %w", cfg.subject, cfg.dir, err)
	}
	d.hidden = db
	d.stampTables() // so that checkFiles can notice later changes to them

	if !counted && !cfg.readOnly {
		if err := d.startCounting(); err != nil {
			return nil, errors.Join(err, d.close())
		}
	}
	return d, nil
}

// options returns the options for Pebble.
func (d *database) options(tune func(*pebble.Options)) *pebble.Options {
	o := &pebble.Options{
		FS:                 unlockedFS{d.files}, // the database takes the lock itself, before it examines the files
		DisableWAL:         true,
		MemTableSize:       memTableBytes,
		Logger:             silentLogger{},
		FormatMajorVersion: pebble.FormatValueSeparation,
		EventListener: &pebble.EventListener{
			DataCorruption: func(pebble.DataCorruptionInfo) {}, // the reader gets the error
		},
		// Pebble would stall writes until a flush or a compaction succeeds, which may be never. See awaitSpace instead.
		MemTableStopWritesThreshold: math.MaxInt16,
		L0StopWritesThreshold:       math.MaxInt32,
	}
	tune(o)
	return o
}

// silentLogger keeps Pebble out of the node's log. Failures are returned as errors instead.
type silentLogger struct{}

func (silentLogger) Infof(string, ...any)  {}
func (silentLogger) Errorf(string, ...any) {}
func (silentLogger) Fatalf(format string, args ...any) {
	panic("store: " + fmt.Sprintf(format, args...)) // Pebble requires that Fatalf does not return
}

// isDamage reports whether the error of a read may be due to the content or the absence of files (DATABASE2).
func isDamage(err error) bool {
	for _, other := range []error{
		syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, // the disk is full
		syscall.EACCES, syscall.EPERM, syscall.EROFS, // permissions
		syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, // the process or the system is at a limit
		context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(err, other) {
			return false
		}
	}
	return true
}

// classify converts an error from Pebble or from the file system. verb says what has failed, in case it is not damage.
func (d *database) classify(verb string, err error) error {
	if !isDamage(err) {
		return fmt.Errorf("%s the %s in %s: %w", verb, d.cfg.subject, d.cfg.dir, err)
	}
	text, _, _ := strings.Cut(err.Error(), "\n") // Pebble appends a placeholder on a line of its own
	return message.Errorf(message.Corrupt, "the %s in %s are damaged: %s", d.cfg.subject, d.cfg.dir, text)
}

// readError is classify for an open database. It records damage, and returns nil for nil.
func (d *database) readError(err error) error {
	if err == nil {
		return nil
	}
	err = d.classify("read", err)
	if message.CodeOf(err) == message.Corrupt && d.damage.CompareAndSwap(nil, &err) {
		d.cfg.onDamage(err)
	}
	return err
}

// damaged returns the first sign of damage, or nil. Damage is permanent: the remedy is a new database.
func (d *database) damaged() error {
	if err := d.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// enter keeps Pebble open until leave is called. Pebble panics if it is used after its Close.
func (d *database) enter() error {
	d.usersMu.Lock()
	defer d.usersMu.Unlock()
	if d.closed {
		return message.Errorf(message.Unavailable, "the node has just closed its store of %s; try again", d.cfg.subject)
	}
	d.users.Add(1)
	return nil
}

func (d *database) leave() { d.users.Done() }

// refuseUsers makes every later enter fail.
func (d *database) refuseUsers() {
	d.usersMu.Lock()
	defer d.usersMu.Unlock()
	d.closed = true
}

// close waits for the calls and iterators in progress, and closes the database. It discards the writes that are not yet flushed.
func (d *database) close() error {
	d.refuseUsers()
	d.users.Wait()
	d.background.stop()
	return errors.Join(dbOf(d).Close(), d.lock.Close())
}

// get returns a copy of a key's value.
func (d *database) get(k []byte) (value []byte, found bool, err error) {
	if err := d.enter(); err != nil {
		return nil, false, err
	}
	defer d.leave()
	value, found, err = lookUp(dbOf(d), k)
	return value, found, d.readError(err)
}

func lookUp(db *pebble.DB, k []byte) (value []byte, found bool, err error) {
	v, closer, err := db.Get(k)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	value = append([]byte(nil), v...)
	if err := closer.Close(); err != nil { // Pebble may report an invalid value only here
		return nil, false, err
	}
	return value, true, nil
}

// scan calls f for every key in [lower, upper), in order, until f returns an error. The arguments of f are valid only during the call.
func (d *database) scan(lower, upper []byte, f func(key, value []byte) error) error {
	it, err := openIterator(d, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = f(it.Key(), it.Value())
	}
	return cmp.Or(closeIterator(d, it), err)
}

// bytes returns the disk space that Pebble's files use.
func (d *database) bytes() uint64 {
	if d.enter() != nil {
		return 0
	}
	defer d.leave()
	return dbOf(d).Metrics().DiskSpaceUsage()
}

// awaitSpace bounds the unflushed writes (DATABASE4). Call it before commit. It waits only while the disk is slower than the
// writer, and fails if a flush fails.
func (d *database) awaitSpace() error {
	d.writeMu.Lock()
	full := d.unflushed >= flushBytes
	d.writeMu.Unlock()
	if !full {
		return nil
	}
	_, err := d.startFlush()
	return err
}

// commit applies a batch atomically, and uses it up. The batch is not durable until sync returns.
func (d *database) commit(b writeBatch) error {
	if batchOf(b).Empty() {
		return nil
	}
	if err := d.enter(); err != nil {
		return err
	}
	defer d.leave()

	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	d.unsynced = true
	d.unflushed += batchOf(b).Len()
	return dbOf(d).Apply(batchOf(b), pebble.NoSync)
}

// sync makes all earlier commits durable, and raises the sync count.
func (d *database) sync() error {
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	if !d.hasUnsynced() {
		return nil
	}
	if err := d.commit(syncCountBatch(d.syncs + 1)); err != nil {
		return err
	}
	d.syncs++

	// There is no write-ahead log, so only a flush makes writes durable.
	d.setUnsynced(false)
	done, err := d.startFlush()
	if err == nil {
		err = d.awaitFlush(done)
	}
	if err == nil && !d.moved {
		err = d.writeSyncCount()
	}
	if err != nil {
		d.setUnsynced(true)
	}
	return err
}

func (d *database) hasUnsynced() bool {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	return d.unsynced
}

func (d *database) setUnsynced(unsynced bool) {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	d.unsynced = unsynced
}

// startFlush waits for the previous flush, and begins to flush all later commits. The channel is closed when they are durable.
func (d *database) startFlush() (<-chan struct{}, error) {
	d.writeMu.Lock()
	previous := d.flushed
	d.writeMu.Unlock()
	if previous != nil {
		if err := d.awaitFlush(previous); err != nil {
			return nil, err
		}
	}

	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.leave()

	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	done, err := dbOf(d).AsyncFlush()
	if err != nil {
		return nil, err
	}
	d.unflushed = 0
	d.flushed = done
	return done, nil
}

// awaitFlush waits until a flush has ended, or an attempt at it has failed. Pebble retries a failed flush without end, and
// reports the error only to the background listener.
func (d *database) awaitFlush(done <-chan struct{}) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.leave()

	select {
	case <-d.background.flushErrors: // discard an earlier error
	default:
	}
	select {
	case <-done:
		return nil
	case err := <-d.background.flushErrors:
		return cmp.Or(d.damaged(), err)
	}
}
