package copy

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/gofrs/flock"

	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// The file is an append-only log. It starts with a version line, which is followed by records. Each record has a header
//
//	magic   4 bytes, by which the next record is found after corruption
//	length  4 bytes, little endian: of the payload
//	sum     4 bytes: CRC-32C of the payload
//
// and a payload
//
//	synced  8 bytes: the offset up to which the file was synced when the record was written
//	name    a byte with its length, and a document's name, NAMESPACE/, or nothing
//	rest    the remaining bytes
//
// The name and the rest determine what a record means:
//
//	name          rest          meaning
//	none          text          the ID of the cluster that the documents belong to
//	NAMESPACE/    one byte      the whole namespace is watched
//	NAMESPACE/ID  a step        one transition of the document's state (internal/core/documents/offline)
//	either name   empty         the namespace or document is forgotten
//
// A document's state is the result of its steps, in order. There are two ways to read them. To replay a step is to decode and
// apply it. To skim it is to take only an outline from it: the document's state without its content. That is faster, but
// possible only if the step has the whole document.
//
// A checkpoint is a step that has a document's entire state, so the steps before it are obsolete. Compaction rewrites the file
// with one checkpoint for each document.
//
// The field synced tells a crash from corruption. If a later record says that a damaged one had been synced, the file is corrupt.
// Otherwise the damage is a torn write that was never acknowledged, and the file is truncated there.
const (
	version1        = "dmalloc copy 1\n"
	headerSize      = 12
	recordMagic     = "\xc0\xd0\xc5\x01"
	maxRecordSize   = 64 << 20 // in bytes
	compactionSlack = 4 << 20  // obsolete bytes that are tolerated, in addition to as many as are live
)

const (
	// Offsets in a record's header.
	lengthOffset = 4
	sumOffset    = 8

	// Offsets in a record's payload.
	nameLengthOffset = 8
	nameOffset       = 9

	// endOfFile is an offset beyond the end of any file.
	endOfFile = 1 << 62
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// file is the Keeper that stores steps in a log file.
type file struct {
	path string
	lock *flock.Flock

	syncing sync.Mutex // group commit: one caller syncs for all that are waiting. It is locked before mu.

	mu sync.Mutex // guards what follows

	// What the records say.
	docs    map[string]*entry // by name; index.go declares entry
	spaces  map[string]bool   // namespaces that are watched as a whole
	cluster string            // the cluster's ID

	// When to compact: see needsCompaction.
	used           int   // the live bytes: the sum of each document's entry.needed, which estimates the size of a compacted file
	nextCompaction int64 // after a failed compaction, the file size at which to try again

	// The file on disk.
	f      *os.File
	size   int64 // the offset at which the next record is written
	synced int64 // the offset up to which the file is durable; at most size
	broken error // if set, every append and sync returns it: the content on disk is unknown after a failure, or the file is closed
	closed bool  // Close has been called
}

// openFile opens or creates a file, and reads it. If repair is set, it skips corrupt records instead of failing.
func openFile(path string, repair bool) (*file, error) {
	j := &file{
		path:   path,
		lock:   flock.New(path + ".lock"),
		docs:   map[string]*entry{},
		spaces: map[string]bool{},
	}
	locked, err := j.lock.TryLock()
	if err != nil {
		return nil, err
	}
	if !locked {
		return nil, message.Errorf(message.Busy, "copy %s is open in another process; close it there, or use another file", path)
	}

	if err := j.open(repair); err != nil {
		j.lock.Unlock()
		if j.f != nil {
			j.f.Close()
		}
		return nil, err
	}
	return j, nil
}

// kept returns the file's content, which the caller then owns. Documents may be outlines: see load.
func (j *file) kept() Kept {
	has := Kept{
		Documents: make(map[string]*offline.Copy, len(j.docs)),
		Spaces:    maps.Clone(j.spaces),
		Cluster:   j.cluster,
	}
	for name, e := range j.docs {
		has.Documents[name] = e.doc
	}
	return has
}

// open checks the file's version line and reads its records. The caller has locked the file.
func (j *file) open(repair bool) (err error) {
	j.f, err = os.OpenFile(j.path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	buf := make([]byte, len(version1))
	n, err := io.ReadFull(j.f, buf)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return err
	}
	head := string(buf[:n])
	switch {
	case head == version1:
	case strings.HasPrefix(version1, head): // the file is new, or its creation was interrupted
		return j.rewrite()
	case strings.HasPrefix(head, strings.TrimSuffix(version1, " 1\n")): // the same line with another version number
		return message.Errorf(message.Unsupported,
			"copy %s was written by a newer version of dmalloc: its header is %s", j.path, message.Quote(head))
	default:
		return message.Errorf(message.InvalidArgument, "%s is not a document copy file and was not modified; choose another file", j.path)
	}

	j.size = int64(len(version1))
	// Try index (index.go) first. It is fast, because it skims what it can, but it works only for an intact file.
	if err := j.index(); err != nil {
		return j.replayAll(repair)
	}
	return j.adopt()
}

// adopt marks all records that were read as durable. It syncs them first, because they may only be in the page cache.
func (j *file) adopt() error {
	j.synced = j.size
	return j.f.Sync()
}

// replayAll decodes every record from the start, and deals with damage.
func (j *file) replayAll(repair bool) error {
	clear(j.docs)
	clear(j.spaces)
	j.size = int64(len(version1))
	j.used = 0
	j.cluster = ""

	r := bufio.NewReaderSize(io.NewSectionReader(j.f, j.size, endOfFile), 1<<20)
	for {
		payload, err := readRecord(r)
		if err == io.EOF {
			break
		}
		if err == nil {
			err = j.replay(payload)
		}
		if message.CodeOf(err) == message.Corrupt {
			return j.handleDamage(repair)
		}
		if err != nil {
			return err
		}
		j.size += headerSize + int64(len(payload))
	}
	return j.adopt()
}

var errDamaged = message.Errorf(message.Corrupt, "corrupt record")

// readRecord reads the next record. It returns io.EOF only at a record boundary.
func readRecord(r io.Reader) ([]byte, error) {
	var head [headerSize]byte
	_, err := io.ReadFull(r, head[:])
	if err == io.ErrUnexpectedEOF {
		return nil, errDamaged
	}
	if err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[lengthOffset:])
	if string(head[:len(recordMagic)]) != recordMagic || size > maxRecordSize {
		return nil, errDamaged
	}

	payload := make([]byte, size)
	_, err = io.ReadFull(r, payload)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil, errDamaged
	}
	if err != nil {
		return nil, err
	}
	return payload, verify(head[:], payload)
}

// verify checks a record's payload against its header.
func verify(head, payload []byte) error {
	if string(head[:len(recordMagic)]) != recordMagic || len(payload) < nameOffset {
		return errDamaged
	}
	length := binary.LittleEndian.Uint32(head[lengthOffset:])
	sum := binary.LittleEndian.Uint32(head[sumOffset:])
	if length != uint32(len(payload)) || sum != crc32.Checksum(payload, castagnoli) {
		return errDamaged
	}
	return nil
}

// split returns the name and the rest of a verified record.
func split(payload []byte) (name, rest []byte, err error) {
	nameEnd := nameOffset + int(payload[nameLengthOffset])
	if nameEnd > len(payload) {
		return nil, nil, errDamaged
	}
	return payload[nameOffset:nameEnd], payload[nameEnd:], nil
}

// replay applies a record to the state in memory. If it is a step, its document must not be an outline. The table at the top of
// this file lists the kinds of records.
func (j *file) replay(payload []byte) error {
	text, rest, err := split(payload)
	if err != nil {
		return err
	}
	name := string(text)
	ns, isSpace := strings.CutSuffix(name, "/")
	switch {
	case name == "":
		j.cluster = string(rest)
	case len(rest) == 0: // the name was forgotten
		j.remove(name)
	case isSpace:
		j.spaces[ns] = true
	default:
		step, err := offline.ParseStep(rest)
		if err != nil {
			return err
		}
		if e := j.docs[name]; e != nil {
			j.record(name, e.doc.Do(step), step, len(payload))
		} else {
			j.record(name, newDocument(name).Do(step), step, len(payload))
		}
	}
	return nil
}

// newDocument returns the initial state of the document NAMESPACE/ID.
func newDocument(name string) *offline.Copy {
	id := name[strings.Index(name, "/")+1:]
	return offline.New(id)
}

// record updates the entry of a document after the step s has been written or replayed. x is the resulting state, and size is the
// length of the step's record in bytes.
func (j *file) record(name string, x *offline.Copy, s *offline.Step, size int) {
	e := j.docs[name]
	if e == nil {
		e = &entry{}
		j.docs[name] = e
	}

	// Set e.replays, which says that the next Open would have to replay this document's steps. Close uses it to choose the
	// documents to checkpoint. A replay is unnecessary if the document is at rest and this step can be skimmed. That is true of a
	// checkpoint (the kind Kept). It is also true of a whole document that the cluster has sent (the kind Heard), provided that
	// the earlier steps need no replay.
	//
	// A document is at rest if it has nothing to send, to report or to repair.
	heardWhole := s.Kind == offline.Heard && x.Document == s.Document && !e.replays
	skimmable := s.Kind == offline.Kept || heardWhole
	e.doc = x
	e.replays = !skimmable || !offline.AtRest(x)
	if s.Document != nil || s.Whole != nil { // the step has the whole document, so it makes the earlier records obsolete
		j.use(e, size)
	}
}

// use sets e.needed, the number of a document's bytes that a compaction would keep, and updates their total.
func (j *file) use(e *entry, size int) {
	j.used += size - e.needed
	e.needed = size
}

// remove forgets a document, or NAMESPACE/.
func (j *file) remove(name string) {
	if e := j.docs[name]; e != nil {
		j.use(e, 0)
	}
	delete(j.docs, name)
	delete(j.spaces, strings.TrimSuffix(name, "/"))
}

// handleDamage handles an unreadable record at j.size. It truncates a torn write, and otherwise fails or, with repair, skips it.
func (j *file) handleDamage(repair bool) error {
	rest, err := io.ReadAll(io.NewSectionReader(j.f, j.size, endOfFile))
	if err != nil {
		return err
	}
	readable, synced := recordsAfterDamage(rest)
	if synced <= j.size { // the damaged record was never synced, so it is a torn write
		if err := j.f.Truncate(j.size); err != nil {
			return err
		}
		return j.adopt()
	}
	if !repair {
		return message.Errorf(message.Corrupt, "copy %s is corrupt at byte %d, but %d later records are readable; "+
			"set Options.Repair to skip the corrupt part and keep a backup of the original file", j.path, j.size, len(readable))
	}

	// Repair: apply the records after the damage, keep the original file, and write a new one.
	for _, payload := range readable {
		err := j.replay(payload)
		if err != nil && message.CodeOf(err) != message.Corrupt {
			return err
		}
	}
	for _, e := range j.docs { // any document may have lost a change, so Reset has each one fetched again
		e.doc = e.doc.Do(&offline.Step{Kind: offline.Reset})
	}

	if err := os.Rename(j.path, j.path+".damaged"); err != nil {
		return err
	}
	return j.rewrite()
}

// recordsAfterDamage searches data, which starts with a damaged record, for intact ones. It returns their payloads, and the highest
// offset up to which any of them says that the file was synced.
func recordsAfterDamage(data []byte) (payloads [][]byte, synced int64) {
	for at := 1; at < len(data); {
		next := bytes.Index(data[at:], []byte(recordMagic))
		if next < 0 {
			break
		}
		at += next
		payload, err := readRecord(bytes.NewReader(data[at:]))
		if err != nil {
			at++
			continue
		}
		payloads = append(payloads, payload)
		synced = max(synced, int64(binary.LittleEndian.Uint64(payload)))
		at += headerSize + len(payload)
	}
	return payloads, synced
}

// encode appends a record to b. rest, if not nil, appends the part of the payload that follows the name.
func encode(b []byte, synced int64, name string, rest func(b []byte) []byte) []byte {
	from := len(b)
	b = append(b, recordMagic...)
	b = append(b, make([]byte, headerSize-len(recordMagic))...) // the length and the sum are filled in below

	b = binary.LittleEndian.AppendUint64(b, uint64(synced))
	b = append(b, byte(len(name)))
	b = append(b, name...)
	if rest != nil {
		b = rest(b)
	}

	payload := b[from+headerSize:]
	binary.LittleEndian.PutUint32(b[from+lengthOffset:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(b[from+sumOffset:], crc32.Checksum(payload, castagnoli))
	return b
}

// append writes a record, and returns the offset up to which the file must be synced to make it durable. j.mu is held.
func (j *file) append(name string, rest func(b []byte) []byte) (end int64, err error) {
	if j.broken != nil {
		return 0, j.broken
	}
	b := encode(nil, j.synced, name, rest)
	if _, err := j.f.WriteAt(b, j.size); err != nil {
		// Remove what may have been written, so that the next record does not follow a partial one.
		if truncateErr := j.f.Truncate(j.size); truncateErr != nil {
			j.broken = errors.Join(err, truncateErr)
		}
		return 0, err
	}
	j.size += int64(len(b))
	return j.size, nil
}

// Do applies a step to a document, and appends it to the file. If lasting is set, it also waits until the step is durable.
func (j *file) Do(name string, x *offline.Copy, s *offline.Step, lasting bool) (*offline.Copy, error) {
	x = x.Do(s)
	end, wasteful, err := j.appendStep(name, x, s)
	if err == nil && wasteful {
		j.compact()
	}
	if err == nil && lasting {
		err = j.sync(end)
	}
	return x, err
}

// appendStep appends the step s, whose result is x. wasteful reports whether the file now needs compaction.
func (j *file) appendStep(name string, x *offline.Copy, s *offline.Step) (end int64, wasteful bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	from := j.size
	end, err = j.append(name, s.Append)
	if err != nil {
		return 0, false, err
	}
	j.record(name, x, s, int(end-from))
	return end, j.needsCompaction(), nil
}

// Forget, Follow and Belong implement Keeper. Forget removes a document or a namespace, Follow records that a whole namespace is
// watched, and Belong records the cluster's ID. Each appends one record, and does not sync it.

func (j *file) Forget(name string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	_, err := j.append(name, nil)
	if err == nil {
		j.remove(name)
	}
	return err
}

func (j *file) Follow(ns string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	_, err := j.append(ns+"/", appendNamespaceMarker)
	if err == nil {
		j.spaces[ns] = true
	}
	return err
}

func (j *file) Belong(cluster string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.cluster = cluster
	_, err := j.append("", j.appendCluster)
	return err
}

// sync makes the file durable up to the offset end.
func (j *file) sync(end int64) error {
	j.syncing.Lock()
	defer j.syncing.Unlock()

	j.mu.Lock()
	f, size := j.f, j.size
	alreadySynced := j.synced >= end
	err := j.broken
	j.mu.Unlock()
	if alreadySynced || err != nil {
		return err
	}

	err = f.Sync() // without j.mu, so that others can append meanwhile

	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		j.broken = message.Errorf(message.Internal, "the latest edits may not have reached the disk; reopen copy %s: %s", j.path, err)
		return j.broken
	}
	j.synced = size
	return nil
}

// needsCompaction reports whether most of the file is obsolete.
func (j *file) needsCompaction() bool {
	return j.size > max(2*int64(j.used)+compactionSlack, j.nextCompaction)
}

// compact rewrites the file if most of it is obsolete. If that fails, the old file stays in use.
func (j *file) compact() {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken != nil || !j.needsCompaction() {
		return
	}
	if err := j.rewrite(); err != nil {
		j.nextCompaction = 2 * j.size
	}
}

// rewrite replaces the file with one that has no obsolete records. Both locks are held.
func (j *file) rewrite() error {
	f, err := os.CreateTemp(filepath.Dir(j.path), filepath.Base(j.path)+".new")
	if err != nil {
		return err
	}
	var size int64
	write := func(w io.Writer) (err error) {
		size, err = j.writeLiveRecords(w)
		return err
	}
	err = atomicfile.Replace(j.path, f.Name(), f, atomicfile.Options{Remove: os.Remove, KeepOpen: true}, write)
	if err != nil {
		return err
	}
	_ = atomicfile.SyncDir(filepath.Dir(j.path)) // some systems do not support this, and do not need it

	if j.f != nil {
		j.f.Close()
	}
	j.f = f
	j.size = size
	j.synced = size
	return nil
}

// writeLiveRecords writes the contents of a compacted file, and returns their size.
func (j *file) writeLiveRecords(f io.Writer) (int64, error) {
	w := bufio.NewWriterSize(f, 1<<20)
	size := int64(len(version1))
	w.WriteString(version1) // Flush returns its error
	var b []byte
	write := func(name string, rest func(b []byte) []byte) {
		b = encode(b[:0], size, name, rest) // all that precedes it counts as synced, because the file is synced before its rename
		w.Write(b)
		size += int64(len(b))
	}

	for ns := range j.spaces {
		write(ns+"/", appendNamespaceMarker)
	}
	for name, e := range j.docs {
		x, err := j.complete(name, e) // load it before the old file is replaced
		if err != nil {
			return 0, err
		}
		write(name, offline.Checkpoint(x).Append)
		j.use(e, len(b))
		e.replays = !offline.AtRest(x)
	}
	write("", j.appendCluster) // last, so that corruption before it is not taken for a torn write
	return size, w.Flush()
}

// appendNamespaceMarker encodes the rest of a namespace's record. Any byte will do, because only an empty rest means
// "forgotten".
func appendNamespaceMarker(b []byte) []byte { return append(b, 1) }

// appendCluster encodes the rest of a record without a name.
func (j *file) appendCluster(b []byte) []byte { return append(b, j.cluster...) }

// Close checkpoints the documents that the next Open would have to replay, and syncs the file. It then appends a final record,
// which says that everything before it was synced, so that corruption there is not taken for a torn write.
func (j *file) Close() error {
	j.mu.Lock()
	j.checkpoint()
	j.mu.Unlock()
	err := j.sync(endOfFile) // sync everything that has been written

	j.mu.Lock()
	end, appendErr := j.append("", j.appendCluster) // any record would do
	j.mu.Unlock()
	if appendErr == nil {
		err = errors.Join(err, j.sync(end))
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	err = errors.Join(err, j.f.Close(), j.lock.Unlock())
	j.closed = true
	j.broken = message.Errorf(message.Canceled, "copy %s is closed", j.path)
	return err
}
