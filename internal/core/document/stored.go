package document

import (
	"encoding/binary"
	"slices"
	"strings"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

const (
	storedVersion = 1
	flagKeyed     = 1

	maxReports = 16 << 10 // bytes of reports that a document remembers. Older ones go first, and their ids stay
	maxHistory = maxReports + Remembered*(1+MaxEditID+10+3)
	// MaxContent is how many bytes the entries of a document have at most, as they are stored.
	MaxContent = message.MaxValue - maxHistory - 1024
)

// Stored is a document as a company keeps it: with the edits that it remembers.
type Stored struct {
	Document
	// Forgotten is the version up to which edits may have been done whose ids are forgotten. 0: the one that the document has now
	Forgotten uint64
	history   []byte
}

// frame is a stored document whose entries were found and not read:
//
//	version 1, flags       bytes; 1: the order of entries means nothing
//	id, head, next, prev   texts
//	forgotten              a varint
//	memory                 a varint with its length, then an edit after the other: its id, the version that the document had before,
//	                       the length of its report, and the report
//	n                      a varint: n entries follow, the end of the bytes being that of the last
type frame struct {
	Document  // without entries
	forgotten uint64
	history   []byte
	entries   []byte
	ends      []uint32 // of entries
}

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
	f := &frame{Document: Document{Keyed: flags&flagKeyed != 0, ID: p.id(), Head: p.id(), Next: p.id(), Prev: p.id()}, forgotten: p.num()}
	f.history = p.take(p.count(maxHistory))
	n := p.count(MaxEntries)
	f.entries = b[p.at:]
	f.ends = p.spans(n)
	if p.failed || p.at < len(b) || flags > flagKeyed {
		return nil, message.Errorf(message.Corrupt, "a stored document is damaged: its %d bytes do not end where its %d entries do", len(b), n)
	}
	return f, nil
}

// ParseStored reads a stored document. Bodies of its entries are slices of b, which must not change.
func ParseStored(b []byte) (*Stored, error) {
	f, err := parseFrame(b)
	if err != nil {
		return nil, refusal.RewordError(err)
	}
	s := &Stored{Document: f.Document, Forgotten: f.forgotten, history: f.history}
	if len(f.ends) > 0 {
		s.Entries = f.read()
	}
	return s, nil
}

// read reads the entries. Their ids and sigs share one text, and their bodies are not copied.
func (f *frame) read() []Entry {
	all, size := make([]Entry, len(f.ends)), 0
	for i := range all {
		e := f.entry(int32(i))
		size += int(e[0]) + int(e[1])
	}
	var texts strings.Builder
	texts.Grow(size)
	for i := range all {
		e := f.entry(int32(i))
		id, both, rest := int(e[0]), int(e[0])+int(e[1]), e[entryHeaderLen(e):]
		texts.Write(rest[:both])
		text := texts.String()[texts.Len()-both:]
		all[i].ID, all[i].Sig = text[:id], text[id:]
		if len(rest) > both {
			all[i].Body = slices.Clip(rest[both:])
		}
	}
	return all
}

// Append encodes the document as a company keeps it.
func (s *Stored) Append(b []byte) []byte {
	b = appendHead(b, &s.Document, s.Forgotten, s.history, nil, len(s.Entries))
	for i := range s.Entries {
		b = appendEntry(b, &s.Entries[i])
	}
	return b
}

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
	b = append(append(binary.AppendUvarint(b, uint64(len(history)+len(latest))), history...), latest...)
	return binary.AppendUvarint(b, uint64(entries))
}

// memo is an edit that a document remembers.
type editRecord struct {
	id     []byte
	before uint64 // the version that the document had when the edit was merged
	report []byte
}

// memos reads what a document remembers, the oldest first.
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

// Edits are the ids of the edits that the document remembers, the newest last.
func (s *Stored) Edits() []string {
	var all []string
	for m := range editRecords(s.history) {
		all = append(all, string(m.id))
	}
	return all
}

// appendMemo encodes an edit for a memory.
func appendEditRecord(b []byte, m editRecord) []byte {
	b = binary.AppendUvarint(append(append(b, byte(len(m.id))), m.id...), m.before)
	return append(binary.AppendUvarint(b, uint64(len(m.report))), m.report...)
}

// past sums up what a document remembers.
type historySummary struct {
	edits   int
	reports int    // bytes
	first   int    // of the reports: the oldest edit's
	second  int    // where the second edit begins
	before  uint64 // the version that the document had when that was merged
}

// recall looks for an edit in a memory. It sums up what is there if it does not find it.
func findEdit(history []byte, id string) (report []byte, known bool, p historySummary) {
	for at := 0; at < len(history); p.edits++ {
		from := at
		is := int(history[at])
		if at += 1 + is; at > len(history) {
			break
		}
		name := history[at-is : at]
		before, n := binary.Uvarint(history[at:])
		size, k := binary.Uvarint(history[at+max(n, 0):])
		if at += n + k; n <= 0 || k <= 0 || size > uint64(len(history)-at) {
			break
		}
		if at += int(size); string(name) == id {
			return history[at-int(size) : at], true, p
		}
		p.reports += int(size)
		switch p.edits {
		case 0:
			p.first = int(size)
		case 1:
			p.second, p.before = from, before
		}
	}
	return nil, false, p
}

// remember adds an edit to a memory, which p sums up. If the memory is full, the oldest edit is dropped, and forgotten becomes the
// version up to which edits may be missing. The new memory is what is kept, followed by latest.
func addEdit(history []byte, p historySummary, forgotten uint64, m editRecord) (kept, latest []byte, now uint64) {
	if p.edits == Remembered {
		history, forgotten = history[p.second:], max(forgotten, p.before)
		p.reports -= p.first
	}
	latest = appendEditRecord(make([]byte, 0, len(m.id)+len(m.report)+16), m)
	if p.reports+len(m.report) <= maxReports {
		return history, latest, forgotten
	}
	all := append(slices.Collect(editRecords(history)), m)
	room, from := maxReports, len(all) // from which one on there is room for reports
	for from > 0 && len(all[from-1].report) <= room {
		from--
		room -= len(all[from].report)
	}
	for i, m := range all {
		if i < from {
			m.report = nil
		}
		kept = appendEditRecord(kept, m)
	}
	return kept, nil, forgotten
}

// Put replaces the content of a stored document with d and keeps the edits that it remembers. stored is nil for a new document. Unsent
// changes of d are left out.
func Put(stored []byte, d *Document) (next []byte, err error) {
	s := &Stored{}
	if stored != nil {
		f, err := parseFrame(stored)
		if err != nil {
			return nil, refusal.RewordError(err)
		}
		s.Forgotten, s.history = f.forgotten, f.history
	}
	if err := d.bounds(); err != nil {
		return nil, refusal.RewordError(err)
	}
	s.Document = *d
	if d.Keyed {
		s.Entries = slices.SortedFunc(slices.Values(d.Entries), func(a, b Entry) int { return strings.Compare(a.ID, b.ID) })
	}
	return s.Append(nil), nil
}

// bounds says why the document cannot be stored, nil if it can.
func (d *Document) bounds() error {
	if d.ID == "" {
		return invalid("the document has no _id")
	}
	for _, x := range [...]struct{ what, id string }{{"the document's _id", d.ID}, {"_head", d.Head}, {"_next", d.Next}, {"_prev", d.Prev}} {
		if err := invalidID(x.what, x.id); err != nil {
			return err
		}
	}
	seen, size := make(map[string]bool, len(d.Entries)), 0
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

// size is how many bytes the entry takes, as it is stored.
func (e *Entry) size() int {
	n := 3 + len(e.ID) + len(e.Sig) + len(e.Body)
	for rest := len(e.Body); rest >= 0x80; rest >>= 7 {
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
