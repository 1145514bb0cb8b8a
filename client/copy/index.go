package copy

import (
	"bufio"
	"encoding/binary"
	"io"
	"os"

	"dmalloc/internal/core/documents/offline"
	"dmalloc/message"
)

// This file makes Open fast. The file is a log of records, most of which hold one step of one document, and decoding all of them
// would be slow. Opening an intact file therefore verifies the checksum of every record, but keeps only an outline of most
// documents (the state without the content), with the position of the record that has the content. load reads it when it is needed.
//
// To skim a step is to update the outline from it without decoding the content. That is possible only for a step that contains
// the whole document and leaves it at rest. To replay a step is to decode and apply it. For example:
//
//	whole document, edit, answer, checkpoint   the checkpoint is skimmed and replaces all before it; nothing is replayed
//	whole document, edit, answer               the document is skimmed, and then loaded to replay the two other steps
//
// Close appends checkpoints, which turn the second case into the first.

const scanBuffer = 256 << 10 // small enough to stay in the processor's cache between reading and verifying

// entry is what the file knows of one document.
type entry struct {
	doc     *offline.Copy // an outline until load has been called
	content extent        // the last record that Skim has applied to the outline
	needed  int           // the size of the last record that has the whole document, which is the document's share of file.used
	replays bool          // the document's last records cannot be skimmed, so opening the file has to replay them
}

// extent is the position of a record, including its header. Its size is 0 if there is no record.
type extent struct {
	at   int64
	size int
	sum  uint32 // tells the record from another one that a later version of the file has in its place
}

// index reads an intact file from the offset j.size on, and advances j.size to its end. After any error, the caller has to start
// again with replayAll, which diagnoses and repairs damage.
func (j *file) index() error {
	// First pass: skim each step if that is possible, and otherwise remember where it is.
	r := bufio.NewReaderSize(io.NewSectionReader(j.f, j.size, endOfFile), scanBuffer)
	unskimmed := map[*entry][]extent{} // the records that follow each document's outline, and have to be replayed
	for {
		payload, sum, err := peek(r)
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		here := extent{at: j.size, size: headerSize + len(payload), sum: sum}
		j.size += int64(here.size)

		name, step, err := split(payload)
		if err != nil {
			return err
		}
		// The other records name the cluster (no name), watch a namespace (NAMESPACE/), or forget a name (no step).
		isStep := len(name) > 0 && name[len(name)-1] != '/' && len(step) > 0
		if !isStep {
			if err := j.replay(payload); err != nil {
				return err
			}
			continue
		}

		e := j.docs[string(name)]
		if e == nil {
			e = &entry{doc: &offline.Copy{}}
			j.docs[string(name)] = e
		}
		outlineIsCurrent := !e.replays
		skimmed := offline.Skim(e.doc, outlineIsCurrent, step)
		if !skimmed {
			e.replays = true
			unskimmed[e] = append(unskimmed[e], here)
			continue
		}
		if e.replays {
			delete(unskimmed, e) // this step has replaced the whole state, so the earlier ones no longer matter
		}
		e.content = here
		e.replays = false
		j.use(e, len(payload)) // sets e.needed
	}

	// Second pass: replay the steps that could not be skimmed.
	if len(unskimmed) == 0 {
		return nil
	}
	for name, e := range j.docs {
		if err := j.catchUp(name, e, unskimmed[e]); err != nil {
			return err
		}
	}
	return nil
}

// catchUp replays the records of a document that follow its outline.
func (j *file) catchUp(name string, e *entry, records []extent) error {
	if len(records) == 0 {
		return nil
	}
	if e.content.size == 0 { // no step was skimmed, so replay from the empty document
		e.doc = newDocument(name)
	} else if _, err := j.complete(name, e); err != nil {
		return err
	}

	for _, x := range records {
		payload, err := readRecord(io.NewSectionReader(j.f, x.at, int64(x.size)))
		if err == nil {
			err = j.replay(payload)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// peek is readRecord without copying, unless the record exceeds the buffer. The payload is valid until r is used again.
func peek(r *bufio.Reader) (payload []byte, sum uint32, err error) {
	if head, err := r.Peek(headerSize); err == nil {
		sum = binary.LittleEndian.Uint32(head[sumOffset:])
		// The limit keeps a damaged length from overflowing an int. A record larger than that makes the Peek below fail, and
		// is then read by readRecord.
		length := min(binary.LittleEndian.Uint32(head[lengthOffset:]), scanBuffer)
		if record, err := r.Peek(headerSize + int(length)); err == nil {
			_, _ = r.Discard(len(record)) // it is buffered
			return record[headerSize:], sum, verify(record[:headerSize], record[headerSize:])
		}
	}
	payload, err = readRecord(r)
	return payload, sum, err
}

// load returns a whole document, or nil if the file does not have it.
func (j *file) load(name string) (*offline.Copy, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if e := j.docs[name]; e != nil {
		return j.complete(name, e)
	}
	return nil, nil
}

// complete reads the content of a document, if its entry has only an outline. j.mu is held.
func (j *file) complete(name string, e *entry) (*offline.Copy, error) {
	if e.doc.Document != nil { // it is not an outline
		return e.doc, nil
	}
	step, err := j.reread(name, e.content)
	var whole *offline.Copy
	if err == nil {
		whole, err = offline.Complete(e.doc, step)
	}
	switch {
	case err == nil:
		e.doc = whole
		return whole, nil
	case j.closed:
		return nil, message.Errorf(message.Canceled,
			"cannot read document %s: copy %s was closed and has changed since; open it again", message.Quote(name), j.path)
	case message.CodeOf(err) == message.Corrupt:
		return nil, message.Errorf(message.Corrupt,
			"cannot read document %s: copy %s is corrupt at byte %d; close it, and open it with Options.Repair",
			message.Quote(name), j.path, e.content.at)
	}
	return nil, err
}

// reread returns the step in a record of a document. A closed copy can still be read, as long as the file has that record.
func (j *file) reread(name string, x extent) ([]byte, error) {
	f := j.f
	if j.closed {
		var err error
		f, err = os.Open(j.path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
	}

	record := make([]byte, x.size)
	_, err := f.ReadAt(record, x.at)
	if err == io.EOF {
		return nil, errDamaged
	}
	if err != nil {
		return nil, err
	}

	if err := verify(record[:headerSize], record[headerSize:]); err != nil {
		return nil, err
	}
	recordName, step, err := split(record[headerSize:])
	if err != nil {
		return step, err
	}
	sameRecord := string(recordName) == name && binary.LittleEndian.Uint32(record[sumOffset:]) == x.sum
	if !sameRecord {
		return step, errDamaged
	}
	return step, nil
}

// checkpoint appends the state of each document that is at rest but needs a replay, so that the next Open can skip its records.
// Only a document at rest can be skimmed, so a checkpoint of another would save nothing. j.mu is held.
func (j *file) checkpoint() {
	for name, e := range j.docs {
		if e.replays && offline.AtRest(e.doc) {
			if _, err := j.append(name, offline.Checkpoint(e.doc).Append); err != nil {
				return // the earlier records say the same
			}
		}
	}
}
