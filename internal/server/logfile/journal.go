package logfile

import (
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"dmalloc/internal/server/powerfs"
)

// Journal makes what was appended to several logs durable with one write. The Sync of such a log only notes the wish, and Commit
// fulfils it:
//
//	log A  ▇▇▇▇▇▇┊aa ─┐                          aa and b stay gathered in their logs, and are written there
//	log B  ▇▇▇┊b ─────┼─▶ journal  ▇▇▇▇┊A aa B b   with the next sync of their own
//	log C  ▇┊cccccccc ─▶ its own sync: long appends are not written twice, nor is one that comes alone
//
// After a crash, Replay puts into the logs what only the journal has. When the journal is long, and when it is closed, the logs
// are synced and it begins anew. So after a clean end it is empty.
type Journal struct {
	path    string
	frame   Framer
	filler  []byte
	open    func(systemFile) logDisk
	maxSize int64

	writes, shared, own atomic.Uint64 // as in Commits

	logsMu sync.Mutex            // guards logs
	logs   map[string][]*logFile // that are open, by the name of their directory

	mu         sync.Mutex // guards what follows
	file       *logFile
	dependents map[*logFile]bool // logs of which it has something
	record     []byte
	framed     []byte
	failed     error

	recorded int64 // the length of file, as recordLength wrote it last
}

// Commits counts how logs were made durable.
type Commits struct {
	Writes uint64 // to the journal
	Shared uint64 // syncs that these stood for
	Own    uint64 // syncs of one log
}

// A Framer appends a record to b as it has to stand at an offset of a file, so that a reader can tell a torn end from damage.
type Framer func(b []byte, at int64, record []byte) []byte

const (
	maxPiece       = 32 << 10 // bytes of one log in a record
	maxBuffered    = 96 << 10 // bytes that a log keeps in memory because the journal has them
	maxJournalSize = 8 << 20  // bytes after which it begins anew
)

// NewJournal makes an empty journal in place of the one at path, which must have been replayed. Its logs lie below the same
// directory. room is as in Options.
func NewJournal(path string, frame Framer, pattern []byte) (*Journal, error) {
	j := &Journal{path: path, frame: frame, filler: newFiller(pattern), open: func(f systemFile) logDisk { return diskFile{f} }, maxSize: maxJournalSize,
		logs: map[string][]*logFile{}, dependents: map[*logFile]bool{}}
	return j, j.reset()
}

// begin puts an empty file in the journal's place. There is one at each moment, so one that is missing was lost.
func (j *Journal) reset() error {
	f, err := powerfs.OpenFile(j.path+nextSuffix, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = f.Sync(); err == nil {
		err = powerfs.Rename(f.Name(), j.path)
	}
	if err == nil {
		err = powerfs.Sync(filepath.Dir(j.path))
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	old := j.file
	j.file = newLogFile(j.open(f), j.filler)
	j.file.unsynced, j.file.alwaysPreallocate, j.recorded = false, true, 0
	if old != nil {
		return old.Close()
	}
	return nil
}

// add has the journal look after a log, until the function that it returns is called.
func (j *Journal) add(f *logFile, name string) (remove func()) {
	f.journal, f.name = j, name
	dir := filepath.Base(filepath.Dir(name))
	j.logsMu.Lock()
	defer j.logsMu.Unlock()
	j.logs[dir] = append(j.logs[dir], f)
	return func() {
		j.logsMu.Lock()
		defer j.logsMu.Unlock()
		if j.logs[dir] = slices.DeleteFunc(j.logs[dir], func(g *logFile) bool { return g == f }); len(j.logs[dir]) == 0 {
			delete(j.logs, dir)
		}
	}
}

// in are the open logs in directories of these names. Without a name, or with one that has no log, they are all that there are.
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

// Commit makes durable what a Sync has asked of the logs in directories of these names, or of all logs. Commits that share no log
// wait for each other only while both write the journal.
func (j *Journal) Commit(dirs ...string) error {
	own := slices.DeleteFunc(j.logsIn(dirs), func(f *logFile) bool { return !f.needsCommit() })
	if len(own) < 2 {
		j.own.Add(uint64(len(own)))
		return syncAll(own)
	}
	j.mu.Lock()
	shared, own := j.buildRecord(own)
	j.own.Add(uint64(len(own)))
	if len(shared) == 0 {
		j.mu.Unlock()
		return syncAll(own)
	}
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

// share is a log of which a record has all up to end.
type journaledLog struct {
	*logFile
	end int64
}

// gather makes a record of the logs that have little, if these are several. The others are to be synced by themselves.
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

// write makes the record durable, and begins anew if the journal is long then.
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
	if err := j.recordLength(); err != nil {
		return err
	}
	for _, s := range shared {
		j.dependents[s.logFile] = true
		s.mu.Lock()
		s.journaled, s.syncRequested = s.end, s.syncRequested && s.requestedEnd > s.end
		s.mu.Unlock()
	}
	if j.file.end() > j.maxSize {
		return j.checkpoint()
	}
	return nil
}

// wishes says whether a Sync waits for a Commit.
func (f *logFile) needsCommit() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncRequested
}

// take adds to the record what is durable nowhere of a log, if that is little, and says where it ends.
func (j *Journal) addPiece(f *logFile) (end int64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	from := max(f.journaled, f.written)
	if f.plain || f.unsynced || f.failed != nil || len(f.buffer) > maxBuffered || f.end()-from > maxPiece {
		return 0, false
	}
	j.record = Piece{f.name, from, f.buffer[from-f.base:]}.append(j.record)
	return f.end(), true
}

// allDurable syncs logs side by side.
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

// empty has the logs take over what the journal holds, and begins anew.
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

// Commits says how logs were made durable so far.
func (j *Journal) Commits() Commits {
	return Commits{j.writes.Load(), j.shared.Load(), j.own.Load()}
}

// Close leaves an empty journal, unless something has failed: then it may be needed.
func (j *Journal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	err := j.failed
	if err == nil && len(j.dependents) > 0 {
		err = j.checkpoint()
	}
	j.failed = os.ErrClosed
	if err != nil {
		return errors.Join(err, j.file.disk.Close()) // with its room, which the recorded length includes
	}
	return j.file.Close()
}

// Piece is what a record of the journal has of one log. A record is any number of them:
//
//	uvarint length, name   of the log, from the journal's directory
//	uvarint offset
//	uvarint length, bytes
type Piece struct {
	Name  string
	At    int64
	Bytes []byte
}

func (p Piece) append(b []byte) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(p.Name))), p.Name...)
	b = binary.AppendUvarint(b, uint64(p.At))
	return append(binary.AppendUvarint(b, uint64(len(p.Bytes))), p.Bytes...)
}
