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

	"dmalloc/internal/core/offline"
	"dmalloc/message"
)

// A file has a line that says its version, and then records, of which each stands behind
//
//	mark    4 bytes, by which the next record is found behind damage
//	length  4 bytes, little endian: of what follows the head
//	sum     4 bytes: CRC-32C of that
//
// and is
//
//	synced  8 bytes: up to where the file was synced when the record was written
//	name    a byte with its length, and a document's name, NAMESPACE/, or nothing
//	rest    a step of the document (internal/core/offline). Nothing: it is not kept any more. Without a name: whose documents these are
//
// What is damaged behind the last sync is the end of a write that nobody was told of, and is cut off.
const (
	version1        = "dmalloc copy 1\n"
	headerSize      = 12
	recordMagic     = "\xc0\xd0\xc5\x01"
	maxRecordSize   = 64 << 20 // bytes of a record
	compactionSlack = 4 << 20  // bytes of the file that may be out of date, beside as many as are not
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// file keeps steps.
type file struct {
	path string
	lock *flock.Flock

	syncing sync.Mutex // one syncs, and those who wait for the same are done then

	mu             sync.Mutex // guards what follows
	docs           map[string]*entry
	spaces         map[string]bool // namespaces that are watched whole
	cluster        string
	used           int   // bytes that all documents need
	nextCompaction int64 // no use in making the file anew before it has so many bytes
	f              *os.File
	size           int64
	synced         int64
	broken         error // a sync has failed: nobody knows what is on the disk
	closed         bool
}

// openFile opens a file or makes one, and reads what is there.
func openFile(path string, repair bool) (*file, error) {
	j := &file{path: path, lock: flock.New(path + ".lock"), docs: map[string]*entry{}, spaces: map[string]bool{}}
	if ok, err := j.lock.TryLock(); err != nil {
		return nil, err
	} else if !ok {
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

// kept is what the file has, for the copy to own. Documents may be outlines: see load.
func (j *file) kept() Kept {
	has := Kept{Documents: make(map[string]*offline.Copy, len(j.docs)), Spaces: maps.Clone(j.spaces), Cluster: j.cluster}
	for name, e := range j.docs {
		has.Documents[name] = e.doc
	}
	return has
}

func (j *file) open(repair bool) (err error) {
	if j.f, err = os.OpenFile(j.path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	head := make([]byte, len(version1))
	switch n, err := io.ReadFull(j.f, head); {
	case err != nil && err != io.EOF && err != io.ErrUnexpectedEOF:
		return err
	case strings.HasPrefix(version1, string(head[:n])): // or it was being made
		if n < len(head) {
			return j.rewrite()
		}
	case strings.HasPrefix(string(head[:n]), version1[:len(version1)-3]):
		return message.Errorf(message.Unsupported, "copy %s was written by a newer version of dmalloc: its header is %s", j.path, message.Quote(string(head[:n])))
	default:
		return message.Errorf(message.InvalidArgument, "%s is not a document copy file and was not modified; choose another file", j.path)
	}
	if j.size = int64(len(version1)); j.index() != nil {
		return j.replayAll(repair)
	}
	return j.adopt()
}

// adopt syncs what was read, which may be in the cache of a system that has not written it yet.
func (j *file) adopt() error {
	j.synced = j.size
	return j.f.Sync()
}

// replayAll decodes every record from the start, and deals with damage.
func (j *file) replayAll(repair bool) error {
	clear(j.docs)
	clear(j.spaces)
	j.size, j.used, j.cluster = int64(len(version1)), 0, ""
	r := bufio.NewReaderSize(io.NewSectionReader(j.f, j.size, 1<<62), 1<<20)
	for {
		payload, err := readRecord(r)
		if err == io.EOF {
			break
		}
		if err == nil {
			err = j.replay(payload)
		}
		if err != nil && message.CodeOf(err) != message.Corrupt {
			return err
		}
		if err != nil {
			return j.handleDamage(repair)
		}
		j.size += headerSize + int64(len(payload))
	}
	return j.adopt()
}

var errDamaged = message.Errorf(message.Corrupt, "corrupt record")

// read reads the next record. io.EOF is the end between two.
func readRecord(r io.Reader) ([]byte, error) {
	var head [headerSize]byte
	if _, err := io.ReadFull(r, head[:]); err == io.ErrUnexpectedEOF {
		return nil, errDamaged
	} else if err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[4:])
	if string(head[:4]) != recordMagic || size > maxRecordSize {
		return nil, errDamaged
	}
	payload := make([]byte, size)
	if _, err := io.ReadFull(r, payload); err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil, errDamaged
	} else if err != nil {
		return nil, err
	}
	return payload, verify(head[:], payload)
}

// verify checks a record against its head.
func verify(head, payload []byte) error {
	if string(head[:4]) != recordMagic || len(payload) < 9 || binary.LittleEndian.Uint32(head[4:]) != uint32(len(payload)) ||
		binary.LittleEndian.Uint32(head[8:]) != crc32.Checksum(payload, castagnoli) {
		return errDamaged
	}
	return nil
}

// split returns the name and the rest of a verified record.
func split(payload []byte) (name, rest []byte, err error) {
	n := 9 + int(payload[8])
	if n > len(payload) {
		return nil, nil, errDamaged
	}
	return payload[9:n], payload[n:], nil
}

// replay does what a record says. If it is a step, its document must not be an outline.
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
	case len(rest) == 0:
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

func newDocument(name string) *offline.Copy { return offline.New(name[strings.Index(name, "/")+1:]) }

// record notes that the file has a step of size bytes, which has made x of a document.
func (j *file) record(name string, x *offline.Copy, s *offline.Step, size int) {
	e := j.docs[name]
	if e == nil {
		e = &entry{}
		j.docs[name] = e
	}
	skimmable := s.Kind == offline.Kept || s.Kind == offline.Heard && x.Document == s.Document && !e.replays
	e.doc, e.replays = x, !skimmable || !offline.AtRest(x)
	if s.Document != nil || s.Whole != nil {
		j.use(e, size)
	}
}

// use notes how much of the file a document needs.
func (j *file) use(e *entry, size int) { j.used, e.needed = j.used+size-e.needed, size }

// remove forgets a document, or NAMESPACE/.
func (j *file) remove(name string) {
	if e := j.docs[name]; e != nil {
		j.use(e, 0)
	}
	delete(j.docs, name)
	delete(j.spaces, strings.TrimSuffix(name, "/"))
}

// damaged decides what is behind j.size, where a record cannot be read.
func (j *file) handleDamage(repair bool) error {
	rest, err := io.ReadAll(io.NewSectionReader(j.f, j.size, 1<<62))
	if err != nil {
		return err
	}
	good, lost := [][]byte{}, int64(0) // the records that can be read, and up to where something was there
	for at := 1; at < len(rest); {
		next := bytes.Index(rest[at:], []byte(recordMagic))
		if next < 0 {
			break
		}
		at += next
		payload, err := readRecord(bytes.NewReader(rest[at:]))
		if err != nil {
			at++
			continue
		}
		good = append(good, payload)
		lost = max(lost, int64(binary.LittleEndian.Uint64(payload)))
		at += headerSize + len(payload)
	}
	if lost <= j.size { // it was never synced
		if err := j.f.Truncate(j.size); err != nil {
			return err
		}
		return j.adopt()
	}
	if !repair {
		return message.Errorf(message.Corrupt, "copy %s is corrupt at byte %d, but %d later records are readable; set Options.Mend to skip the corrupt part and keep a backup of the original file", j.path, j.size, len(good))
	}
	for _, payload := range good {
		if err := j.replay(payload); err != nil && message.CodeOf(err) != message.Corrupt {
			return err
		}
	}
	for _, e := range j.docs { // a change may be missing
		e.doc = e.doc.Do(&offline.Step{Kind: offline.Strange})
	}
	if err := os.Rename(j.path, j.path+".damaged"); err != nil {
		return err
	}
	return j.rewrite()
}

// encode puts a record behind others.
func encode(b []byte, synced int64, name string, rest func(b []byte) []byte) []byte {
	from := len(b)
	b = append(append(b, recordMagic...), make([]byte, headerSize-len(recordMagic))...)
	b = binary.LittleEndian.AppendUint64(b, uint64(synced))
	b = append(append(b, byte(len(name))), name...)
	if rest != nil {
		b = rest(b)
	}
	payload := b[from+headerSize:]
	binary.LittleEndian.PutUint32(b[from+4:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(b[from+8:], crc32.Checksum(payload, castagnoli))
	return b
}

// append writes a record, and says up to where the file has to be synced for it to last. j.mu is held.
func (j *file) append(name string, rest func(b []byte) []byte) (end int64, err error) {
	if j.broken != nil {
		return 0, j.broken
	}
	b := encode(nil, j.synced, name, rest)
	if _, err := j.f.WriteAt(b, j.size); err != nil {
		if cut := j.f.Truncate(j.size); cut != nil {
			j.broken = errors.Join(err, cut)
		}
		return 0, err
	}
	j.size += int64(len(b))
	return j.size, nil
}

// Do keeps a step of a document.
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

func (j *file) appendStep(name string, x *offline.Copy, s *offline.Step) (end int64, wasteful bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	from := j.size
	if end, err = j.append(name, s.Append); err != nil {
		return 0, false, err
	}
	j.record(name, x, s, int(end-from))
	return end, j.needsCompaction(), nil
}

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

// sync returns when the file is on the disk up to end.
func (j *file) sync(end int64) error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	j.mu.Lock()
	f, size, done, err := j.f, j.size, j.synced >= end, j.broken
	j.mu.Unlock()
	if done || err != nil {
		return err
	}
	err = f.Sync()
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		j.broken = message.Errorf(message.Internal, "the latest edits may not have reached the disk; reopen copy %s: %s", j.path, err)
		return j.broken
	}
	j.synced = size
	return nil
}

// wasteful says whether most of the file is out of date.
func (j *file) needsCompaction() bool {
	return j.size > max(2*int64(j.used)+compactionSlack, j.nextCompaction)
}

// tidy makes the file anew if most of it is out of date. If that does not work, the old one goes on.
func (j *file) compact() {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == nil && j.needsCompaction() && j.rewrite() != nil {
		j.nextCompaction = 2 * j.size
	}
}

// rewrite makes the file anew, with nothing in it that is out of date. Both locks are held.
func (j *file) rewrite() (err error) {
	f, err := os.CreateTemp(filepath.Dir(j.path), filepath.Base(j.path)+".new")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(f.Name())
		}
	}()
	w, size := bufio.NewWriterSize(f, 1<<20), int64(len(version1))
	w.WriteString(version1) // Flush returns its error
	var b []byte
	write := func(name string, rest func(b []byte) []byte) {
		b = encode(b[:0], size, name, rest) // all before it will be synced before the file has its name
		w.Write(b)
		size += int64(len(b))
	}
	for ns := range j.spaces {
		write(ns+"/", appendNamespaceMarker)
	}
	for name, e := range j.docs {
		x, err := j.complete(name, e) // the old file is about to go
		if err != nil {
			return err
		}
		write(name, offline.Checkpoint(x).Append)
		j.use(e, len(b))
		e.replays = !offline.AtRest(x)
	}
	write("", j.appendCluster) // last, so that it tells when something before it is damaged
	if err = w.Flush(); err != nil {
		return err
	}
	if err = f.Sync(); err != nil {
		return err
	}
	if err = os.Rename(f.Name(), j.path); err != nil {
		return err
	}
	if d, err := os.Open(filepath.Dir(j.path)); err == nil {
		_ = d.Sync() // some systems cannot, and then the name lasts without it
		d.Close()
	}
	if j.f != nil {
		j.f.Close()
	}
	j.f, j.size, j.synced = f, size, size
	return nil
}

// aSpace is the rest of a record of a namespace, and whose that of one without a name.
func appendNamespaceMarker(b []byte) []byte { return append(b, 1) }

func (j *file) appendCluster(b []byte) []byte { return append(b, j.cluster...) }

// Close ends with a record that tells when something before it is damaged.
func (j *file) Close() error {
	j.mu.Lock()
	j.checkpoint()
	j.mu.Unlock()
	err := j.sync(1 << 62)
	j.mu.Lock()
	end, failed := j.append("", j.appendCluster)
	j.mu.Unlock()
	if failed == nil {
		err = errors.Join(err, j.sync(end))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	err = errors.Join(err, j.f.Close(), j.lock.Unlock())
	j.closed = true
	j.broken = message.Errorf(message.Canceled, "copy %s is closed", j.path)
	return err
}
