package document

import (
	"encoding/binary"
	"slices"
	"strings"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// This file encodes a document as a company stores it (see frame), together with its history.
//
// The history has a record for each of the last HistoryLen edits, oldest first: the edit's ID, the version that the document had
// before it, and its report. A merge calls findEdit, so that a retry gets the stored report instead of being applied again, and
// then addEdit. Two limits bound the history: the oldest record goes when there are HistoryLen, and older records lose only their
// reports when those exceed maxReports.

const (
	storedVersion = 1
	flagKeyed     = 1

	maxReports = 16 << 10 // bytes of reports in the history; the oldest are dropped first, but their edit IDs stay
	// Besides its report, a record of the history has a length byte, an ID, a version of up to 10 bytes and the report's length
	// in 3.
	maxHistory = maxReports + HistoryLen*(1+MaxEditID+10+3)
	// MaxContent limits the stored size of a document's entries. It leaves space for the history, and 1024 bytes for the other
	// fields.
	MaxContent = message.MaxValue - maxHistory - 1024
)

// Stored is a document as a company stores it, with a history of recent edits for deduplication.
type Stored struct {
	Document
	// Forgotten is the version up to which edits may be missing from the history. It is 0 until the first edit, which sets it to
	// the version that the document has then.
	Forgotten uint64
	history   []byte
}

// frame is a stored document whose entries have been located but not decoded. The encoding is:
//
//	version 1, flags       bytes; flag 1 means keyed
//	id, head, next, prev   texts
//	forgotten              a varint
//	history                its length as a varint, then for each edit: its ID, the document's previous version,
//	                       the length of its report, and the report
//	n                      a varint, followed by n entries, which end the encoding
type frame struct {
	Document  // without entries
	forgotten uint64
	history   []byte
	entries   []byte
	ends      []uint32 // the offset in entries at which each entry ends
}

// entry returns the encoding of entry n.
func (f *frame) entry(n int32) []byte {
	if n == 0 {
		return f.entries[:f.ends[0]]
	}
	return f.entries[f.ends[n-1]:f.ends[n]]
}

func parseFrame(b []byte) (*frame, error) {
	p := parser{b: b}
	if v := p.byte(); v != storedVersion {
		return nil, message.Errorf(message.Corrupt, "a stored document has format %d, and this program reads format %d; all nodes need the newer program", v, storedVersion)
	}

	flags := p.byte()
	f := &frame{
		Document: Document{
			Keyed: flags&flagKeyed != 0,
			ID:    p.id(),
			Head:  p.id(),
			Next:  p.id(),
			Prev:  p.id(),
		},
		forgotten: p.num(),
	}
	f.history = p.take(p.count(maxHistory))
	n := p.count(MaxEntries)
	f.entries = b[p.at:]
	f.ends = p.spans(n) // skips the entries, and notes where each ends
	if p.failed || p.at < len(b) || flags > flagKeyed {
		return nil, message.Errorf(message.Corrupt, "a stored document is damaged: its %d bytes do not end where its %d entries do", len(b), n)
	}
	return f, nil
}

// ParseStored decodes a stored document. The entry bodies alias b, which must not be modified.
func ParseStored(b []byte) (*Stored, error) {
	f, err := parseFrame(b)
	if err != nil {
		return nil, refusal.RewordError(err) // companies store parseFrame's texts, so those are fixed, and reworded for display
	}
	s := &Stored{Document: f.Document, Forgotten: f.forgotten, history: f.history}
	if len(f.ends) > 0 {
		s.Entries = f.read()
	}
	return s, nil
}

// read decodes the entries. Their IDs and sigs share one string, and their bodies are not copied.
func (f *frame) read() []Entry {
	all := make([]Entry, len(f.ends))
	size := 0
	for i := range all {
		e := f.entry(int32(i))
		size += int(e[0]) + int(e[1]) // the lengths of the ID and the sig
	}

	var texts strings.Builder
	texts.Grow(size)
	for i := range all {
		e := f.entry(int32(i))
		idLen := int(e[0])
		textLen := idLen + int(e[1])    // of the ID and the sig
		fields := e[entryHeaderLen(e):] // after the three lengths come the ID, the sig and the body

		texts.Write(fields[:textLen])
		text := texts.String()[texts.Len()-textLen:]
		all[i].ID = text[:idLen]
		all[i].Sig = text[idLen:]
		if len(fields) > textLen {
			all[i].Body = slices.Clip(fields[textLen:])
		}
	}
	return all
}

// Append appends the stored encoding of the document.
func (s *Stored) Append(b []byte) []byte {
	b = appendHead(b, &s.Document, s.Forgotten, s.history, nil, len(s.Entries))
	for i := range s.Entries {
		b = appendEntry(b, &s.Entries[i])
	}
	return b
}

// appendHead encodes everything that precedes the entries (see frame). The stored history is history followed by latest.
func appendHead(b []byte, d *Document, forgotten uint64, history, latest []byte, entries int) []byte {
	flags := byte(0)
	if d.Keyed {
		flags = flagKeyed
	}
	b = append(b, storedVersion, flags)
	for _, s := range [...]string{d.ID, d.Head, d.Next, d.Prev} {
		b = appendText(b, s)
	}
	b = binary.AppendUvarint(b, forgotten)
	b = binary.AppendUvarint(b, uint64(len(history)+len(latest)))
	b = append(b, history...)
	b = append(b, latest...)
	return binary.AppendUvarint(b, uint64(entries))
}

// editRecord is an entry of a document's history.
type editRecord struct {
	id     []byte
	before uint64 // the version that the document had when the edit was merged
	report []byte
}

// editRecords iterates over a history, oldest first.
func editRecords(history []byte) func(yield func(editRecord) bool) {
	return func(yield func(editRecord) bool) {
		for p := (parser{b: history}); p.at < len(history); {
			m := editRecord{id: p.take(int(p.byte())), before: p.num()}
			m.report = p.take(p.count(maxReports))
			if p.failed || !yield(m) {
				return
			}
		}
	}
}

// Edits returns the IDs of the edits in the history, oldest first.
func (s *Stored) Edits() []string {
	var all []string
	for m := range editRecords(s.history) {
		all = append(all, string(m.id))
	}
	return all
}

// appendEditRecord encodes a history entry.
func appendEditRecord(b []byte, m editRecord) []byte {
	b = append(b, byte(len(m.id)))
	b = append(b, m.id...)
	b = binary.AppendUvarint(b, m.before)
	b = binary.AppendUvarint(b, uint64(len(m.report)))
	return append(b, m.report...)
}

// historySummary holds what addEdit needs to know about a history, in order to drop its oldest record without parsing it again.
type historySummary struct {
	edits   int    // number of records
	reports int    // total size of the reports
	first   int    // size of the oldest record's report
	second  int    // offset of the second record
	before  uint64 // the version before the second record's edit, which becomes forgotten if the oldest record is dropped
}

// findEdit looks up an edit in a history. If it is absent, findEdit also returns a summary of the history. It decodes the same
// records as editRecords, and stops at a damaged one.
func findEdit(history []byte, id string) (report []byte, known bool, p historySummary) {
	for at := 0; at < len(history); p.edits++ {
		from := at
		idLen := int(history[at])
		at += 1 + idLen
		if at > len(history) {
			break
		}
		name := history[at-idLen : at]

		before, beforeLen := binary.Uvarint(history[at:])
		size, sizeLen := binary.Uvarint(history[at+max(beforeLen, 0):])
		at += beforeLen + sizeLen
		// Uvarint returns a length of 0 or less for a damaged number.
		if beforeLen <= 0 || sizeLen <= 0 || size > uint64(len(history)-at) {
			break
		}
		at += int(size)
		if string(name) == id {
			return history[at-int(size) : at], true, p
		}

		p.reports += int(size)
		switch p.edits {
		case 0:
			p.first = int(size)
		case 1:
			p.second = from
			p.before = before
		}
	}
	return nil, false, p
}

// addEdit appends the record m to a history with the summary p. If the history is full, it drops the oldest record. To save a
// copy, it returns the new history in two parts: kept, followed by latest. now is the new value of forgotten, the version up to
// which edits may be missing from the history.
func addEdit(history []byte, p historySummary, forgotten uint64, m editRecord) (kept, latest []byte, now uint64) {
	if p.edits == HistoryLen {
		history = history[p.second:]
		forgotten = max(forgotten, p.before)
		p.reports -= p.first
	}
	latest = appendEditRecord(make([]byte, 0, len(m.id)+len(m.report)+16), m)
	if p.reports+len(m.report) <= maxReports {
		return history, latest, forgotten
	}

	// The reports have outgrown maxReports, so only the newest records keep theirs.
	all := append(slices.Collect(editRecords(history)), m)
	space := maxReports
	from := len(all) // the oldest record that keeps its report
	for from > 0 && len(all[from-1].report) <= space {
		from--
		space -= len(all[from].report)
	}

	for i, m := range all {
		if i < from {
			m.report = nil
		}
		kept = appendEditRecord(kept, m)
	}
	return kept, nil, forgotten
}

// Put replaces the content of a stored document with d, and keeps its history. stored is nil for a new document. The record of
// pending changes in d is not stored.
func Put(stored []byte, d *Document) (next []byte, err error) {
	s := &Stored{}
	if stored != nil {
		f, err := parseFrame(stored)
		if err != nil {
			return nil, refusal.RewordError(err)
		}
		s.Forgotten = f.forgotten
		s.history = f.history
	}

	if err := d.bounds(); err != nil {
		return nil, refusal.RewordError(err)
	}
	s.Document = *d
	if d.Keyed {
		compareIDs := func(a, b Entry) int { return strings.Compare(a.ID, b.ID) }
		s.Entries = slices.SortedFunc(slices.Values(d.Entries), compareIDs)
	}
	return s.Append(nil), nil
}

// bounds returns an error if the document cannot be stored.
func (d *Document) bounds() error {
	if d.ID == "" {
		return invalid("the document has no _id")
	}
	ids := [...]struct{ field, id string }{
		{"the document's _id", d.ID},
		{"_head", d.Head},
		{"_next", d.Next},
		{"_prev", d.Prev},
	}
	for _, x := range ids {
		if err := invalidID(x.field, x.id); err != nil {
			return err
		}
	}

	seen := make(map[string]bool, len(d.Entries))
	size := 0
	for i := range d.Entries {
		e := &d.Entries[i]
		if err := e.check(); err != nil {
			return err
		}
		if seen[e.ID] {
			return duplicateID(e.ID)
		}
		seen[e.ID] = true
		size += e.size()
	}
	return tooLarge(d.ID, len(d.Entries), size)
}

// size returns the stored size of the entry.
func (e *Entry) size() int {
	n := 3 + len(e.ID) + len(e.Sig) + len(e.Body)       // the three lengths take at least a byte each
	for rest := len(e.Body); rest >= 0x80; rest >>= 7 { // the further bytes of the body's length, which is a varint
		n++
	}
	return n
}

func duplicateID(id string) error {
	return invalid("the document has two entries with the _id %s; make each _id unique, or omit it from new entries", message.Quote(id))
}

func tooLarge(id string, entries, size int) error {
	switch {
	case entries > MaxEntries:
		return invalid("document %s would have %d entries, and %d are the most; put the others into another document, and link it with _next", message.Quote(id), entries, MaxEntries)
	case size > MaxContent:
		return invalid("the entries of document %s would have %d bytes, and %d are the most; put some into another document, and link it with _next", message.Quote(id), size, MaxContent)
	}
	return nil
}
