package logfile

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/atomicfile"
)

// Journal implements group commit across logs: it makes the appends to several logs durable with one write. A log's Sync only
// records a request, and Commit carries it out:
//
//	log A  ▇▇▇▇▇▇┊aa ─┐                          aa and b stay buffered in their logs, and are written there
//	log B  ▇▇▇┊b ─────┼─▶ journal  ▇▇▇▇┊A aa B b   when those logs next sync themselves
//	log C  ▇┊cccccccc ─▶ syncs itself: a long append, or the only one of a commit, is not written twice
//
// After a crash, Replay copies the journal's data into the logs. When the journal grows too large, and when it is closed, a
// checkpoint syncs the logs and starts an empty journal. So the journal is empty after a clean shutdown.
type Journal struct {
	path    string
	frame   Framer
	filler  []byte                   // a buffer full of the fill pattern, for file
	open    func(systemFile) logDisk // replaced in tests
	maxSize int64                    // the length of file that triggers a checkpoint

	writes, shared, own atomic.Uint64 // as in Commits

	logsMu sync.Mutex            // guards logs
	logs   map[string][]*logFile // open logs, by the base name of their directory

	mu         sync.Mutex        // guards what follows
	file       *logFile          // the journal's own file, which is written like a log
	dependents map[*logFile]bool // the logs that have data in the journal, which a checkpoint must sync
	record     []byte            // the current record; its buffer is reused
	framed     []byte            // the current record as it is written; likewise
	failed     error             // the first failure (LOGFILE3)

	// recorded is the length of file, including preallocated space, that recordLength last saved in a second file (length.go). A
	// journal that is shorter at the next start has been truncated (LOGFILE5).
	recorded int64
}

// Commits counts how logs were made durable.
type Commits struct {
	Writes uint64 // writes to the journal
	Shared uint64 // log syncs that those writes replaced
	Own    uint64 // syncs that logs did themselves
}

// A Framer appends a record to b, framed for the given file offset, so that a reader can tell a torn tail from corruption.
type Framer func(b []byte, at int64, record []byte) []byte

const (
	maxPiece       = 32 << 10 // the most bytes of one log in a record; a log with more syncs itself
	maxBuffered    = 96 << 10 // bytes that a log may buffer and still use the journal
	maxJournalSize = 8 << 20  // bytes that trigger a checkpoint
)

// NewJournal replaces the journal at path, which must have been replayed, with an empty one. Its logs must be under the journal's
// directory. pattern is the same as Options.FillPattern. A size above maxBytes triggers a checkpoint; 0 means 8 MiB.
func NewJournal(path string, frame Framer, pattern []byte, maxBytes int) (*Journal, error) {
	j := &Journal{
		path:       path,
		frame:      frame,
		filler:     newFiller(pattern),
		open:       func(f systemFile) logDisk { return diskFile{f} },
		maxSize:    cmp.Or(int64(maxBytes), maxJournalSize),
		logs:       map[string][]*logFile{},
		dependents: map[*logFile]bool{},
	}
	return j, j.reset()
}

// reset atomically replaces the journal with an empty file. A journal therefore always exists, and a missing one has been lost.
func (j *Journal) reset() error {
	// The new journal is created under a temporary name, and then renamed. That name has a second use: between resets, the file
	// with the recorded length has it (length.go). So this also discards the old journal's recorded length.
	f, err := powerfs.OpenFile(j.path+nextSuffix, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	o := atomicfile.Options{Rename: powerfs.Rename, SyncDir: powerfs.Sync, KeepOpen: true}
	if err := atomicfile.Replace(j.path, f.Name(), f, o, func(io.Writer) error { return nil }); err != nil {
		return err
	}

	old := j.file
	j.file = newLogFile(j.open(f), j.filler)
	j.file.unsynced = false         // Replace has made the file's creation durable
	j.file.alwaysPreallocate = true // each change of the length costs a sync: see recordLength
	j.recorded = 0
	if old != nil {
		return old.Close()
	}
	return nil
}

// add registers a log with the journal, and returns a function that unregisters it.
func (j *Journal) add(f *logFile, name string) (remove func()) {
	f.journal = j
	f.name = name
	dir := filepath.Base(filepath.Dir(name))

	j.logsMu.Lock()
	defer j.logsMu.Unlock()
	j.logs[dir] = append(j.logs[dir], f)
	return func() {
		j.logsMu.Lock()
		defer j.logsMu.Unlock()
		j.logs[dir] = slices.DeleteFunc(j.logs[dir], func(g *logFile) bool { return g == f })
		if len(j.logs[dir]) == 0 {
			delete(j.logs, dir)
		}
	}
}

// logsIn returns the open logs in the directories with the given base names. It returns all open logs if dirs is empty, or if one
// of the names has no log.
func (j *Journal) logsIn(dirs []string) (logs []*logFile) {
	j.logsMu.Lock()
	defer j.logsMu.Unlock()
	if len(dirs) == 0 || slices.ContainsFunc(dirs, func(dir string) bool { return j.logs[dir] == nil }) {
		dirs = slices.Sorted(maps.Keys(j.logs))
	}
	for _, dir := range dirs {
		logs = append(logs, j.logs[dir]...)
	}
	return logs
}

// Commit completes the pending Syncs of the logs in the directories with the given base names, or of all logs. Commits of
// disjoint logs block each other only while both write to the journal.
func (j *Journal) Commit(dirs ...string) error {
	pending := slices.DeleteFunc(j.logsIn(dirs), func(f *logFile) bool { return !f.needsCommit() })
	if len(pending) < 2 { // there is no sync to share
		j.own.Add(uint64(len(pending)))
		return syncAll(pending)
	}

	// Divide the logs into those whose data goes into one record of the journal, and those that sync themselves.
	j.mu.Lock()
	shared, own := j.buildRecord(pending)
	j.own.Add(uint64(len(own)))
	if len(shared) == 0 {
		j.mu.Unlock()
		return syncAll(own)
	}

	// The other logs sync themselves while the journal is written.
	var others sync.WaitGroup
	var ownErr error
	if len(own) > 0 {
		others.Go(func() { ownErr = syncAll(own) })
	}
	if j.failed == nil { // LOGFILE3
		j.failed = j.write(shared)
	}
	err := j.failed
	j.mu.Unlock()
	others.Wait()
	return errors.Join(err, ownErr)
}

// journaledLog is a log whose appends up to end are covered by the current record.
type journaledLog struct {
	*logFile
	end int64
}

// buildRecord puts the logs with little pending data into one record, if there are at least two. It returns those logs, and the
// logs that must sync themselves.
func (j *Journal) buildRecord(logs []*logFile) (shared []journaledLog, own []*logFile) {
	j.record = j.record[:0]
	for _, f := range logs {
		if end, ok := j.addPiece(f); ok {
			shared = append(shared, journaledLog{f, end})
		} else {
			own = append(own, f)
		}
	}
	if len(shared) < 2 {
		return nil, logs
	}
	return shared, own
}

// write makes the current record durable, and runs a checkpoint if the journal has grown too large.
func (j *Journal) write(shared []journaledLog) error {
	j.writes.Add(1)
	j.shared.Add(uint64(len(shared)))
	j.framed = j.frame(j.framed[:0], j.file.end(), j.record)
	if _, err := j.file.Write(j.framed); err != nil {
		return err
	}
	if err := j.file.syncNow(); err != nil {
		return err
	}
	if err := j.recordLength(); err != nil { // so that a later truncation of the journal is detected
		return err
	}

	// The logs' data is durable now, which completes their Syncs.
	for _, s := range shared {
		j.dependents[s.logFile] = true
		s.mu.Lock()
		s.journaled = s.end
		s.syncRequested = s.syncRequested && s.requestedEnd > s.end // still pending if a later Sync covers more than the record
		s.mu.Unlock()
	}

	if j.file.end() > j.maxSize {
		return j.checkpoint()
	}
	return nil
}

// needsCommit reports whether a Sync is waiting for a Commit.
func (f *logFile) needsCommit() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncRequested
}

// addPiece adds the log's data that is not yet durable to the record, and returns the log's end. It returns false if the log must
// sync itself, for example because there is too much data.
func (j *Journal) addPiece(f *logFile) (end int64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	from := max(f.journaled, f.written) // the log's file or the journal has the data before this offset
	// A replay needs the log to be durable up to from, which it is not while its file has unsynced changes. A plain file is no
	// longer written as a log, and a failed log must report its error.
	mustSyncItself := f.plain || f.unsynced || f.failed != nil
	tooLarge := len(f.buffer) > maxBuffered || f.end()-from > maxPiece
	if mustSyncItself || tooLarge {
		return 0, false
	}

	piece := Piece{Name: f.name, At: from, Bytes: f.buffer[from-f.base:]}
	j.record = piece.append(j.record)
	return f.end(), true
}

// syncAll syncs logs in parallel.
func syncAll(logs []*logFile) error {
	if len(logs) == 0 {
		return nil
	}
	errs := make([]error, len(logs))
	var others sync.WaitGroup
	for i, f := range logs[1:] {
		others.Go(func() { errs[i+1] = f.syncNow() })
	}
	errs[0] = logs[0].syncNow()
	others.Wait()
	return errors.Join(errs...)
}

// checkpoint syncs the logs that have data in the journal, and then starts an empty journal.
func (j *Journal) checkpoint() error {
	var logs []*logFile
	for f := range j.dependents {
		logs = append(logs, f)
	}
	if err := syncAll(logs); err != nil {
		return err
	}
	clear(j.dependents)
	return j.reset()
}

// Commits returns the statistics so far.
func (j *Journal) Commits() Commits {
	return Commits{Writes: j.writes.Load(), Shared: j.shared.Load(), Own: j.own.Load()}
}

// Close leaves an empty journal. After a failure it keeps the journal's contents, which the next start may need.
func (j *Journal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	err := j.failed
	if err == nil && len(j.dependents) > 0 {
		err = j.checkpoint()
	}

	j.failed = os.ErrClosed
	if err != nil {
		return errors.Join(err, j.file.disk.Close()) // keeps the preallocated space, which the recorded length includes
	}
	return j.file.Close()
}

// Piece is one log's data in a journal record. A record is a sequence of pieces:
//
//	uvarint length, name   the log's path, relative to the journal's directory
//	uvarint offset
//	uvarint length, bytes
type Piece struct {
	Name  string
	At    int64
	Bytes []byte
}

func (p Piece) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(p.Name)))
	b = append(b, p.Name...)
	b = binary.AppendUvarint(b, uint64(p.At))
	b = binary.AppendUvarint(b, uint64(len(p.Bytes)))
	return append(b, p.Bytes...)
}
