package document

import (
	"encoding/binary"
	"slices"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// This file merges an edit into a stored document that others may have changed since the edit's writer read it. An edit whose ID
// is in the document's history is a duplicate, and changes nothing. Otherwise each change has one of these outcomes:
//
//	the change finds                                 outcome                        in the report
//	what its writer saw                              applied                        nothing
//	its own result                                   none, it is already applied    nothing
//	content that its writer had not seen             applied: the later one wins    a conflict, with that content
//	the same, in an edit that may be a duplicate     refused                        a conflict, marked as refused
//	no such entry, or an insertion's ID in use       dropped                        a dropped change
//
// An edit may be a duplicate if its base version is older than the history, which remembers only the last edits. merger.conflict
// has the exceptions for changes that do not say what their writer saw.

// Met is a conflict: a change found content that its writer had not seen. Entry or Link is that content.
type Met struct {
	Change  Change
	Entry   Entry  // the stored entry that the change found
	Link    string // the stored link that a SetHead or SetNext found
	Refused bool   // the change was skipped, because the edit is older than the history and may be a duplicate
}

// Report is the outcome of an edit.
type Report struct {
	Hash     string   // of the resulting document
	Met      []Met    // the conflicts
	Dropped  []Change // skipped: the entry was missing, its ID was taken, or Met already has a refused change of it
	Repeated bool     // the edit is a duplicate; Met and Dropped are the original ones, if the history still has them
}

// An encoded report is a 4-byte hash, a byte that is 1 for a duplicate, and one row for each conflict or skipped change. A row
// is its type, the index of the change as a varint, and the content that the change found. These are the row types.
const (
	rowDropped = iota // the change was skipped; no content follows
	rowEntry          // a conflict; the previous entry follows
	rowLink           // a conflict; the previous link follows
	rowRefused = 0x80 // a flag for rowEntry and rowLink: the change was not applied
)

// appendReport returns an encoded report. repeated is 1 for a duplicate, and otherwise 0.
func appendReport(sum uint32, repeated byte, rows []byte) []byte {
	b := make([]byte, 0, 5+len(rows))
	b = binary.LittleEndian.AppendUint32(b, sum)
	b = append(b, repeated)
	return append(b, rows...)
}

// ReportHash returns the hash that a report states.
func ReportHash(report []byte) uint32 { return binary.LittleEndian.Uint32(report) }

// RepeatedReport returns the report for a repetition of an edit that first reported hash. It has the rows that the stored
// document, which may be nil, still remembers.
func RepeatedReport(stored, edit []byte, hash uint32) []byte {
	var rows []byte
	if e, err := ParseEdit(edit); err == nil && stored != nil {
		if f, err := parseFrame(stored); err == nil {
			rows, _, _ = findEdit(f.history, e.ID) // nil if the edit has left the history
		}
	}
	return appendReport(hash, 1, rows)
}

// ParseReport reads the report of an edit.
func ParseReport(b []byte, e *Edit) (*Report, error) {
	p := parser{b: b}
	sum := p.take(4)
	r := &Report{Repeated: p.byte() == 1}
	for !p.failed && p.at < len(b) {
		kind := p.byte()
		n := p.num() // the index of the change; e lacks it if the report belongs to another edit with the same ID
		if n >= uint64(len(e.Changes)) {
			return nil, invalid("edit id %s was already used for different changes; generate a new id for each edit", message.Quote(e.ID))
		}

		m := Met{Change: e.Changes[n], Refused: kind&rowRefused != 0}
		switch kind &^ rowRefused {
		case rowDropped:
			r.Dropped = append(r.Dropped, m.Change)
			continue
		case rowEntry:
			m.Entry = p.entry()
		case rowLink:
			m.Link = p.id()
		default:
			p.fail()
		}
		r.Met = append(r.Met, m)
	}

	if p.failed {
		return nil, message.Errorf(message.Internal, "the edit report is corrupt")
	}
	r.Hash = hashText(binary.LittleEndian.Uint32(sum))
	return r, nil
}

// merger applies an edit to a stored document, without decoding the entries. It refers to each entry by a number: the stored
// entries are 0 to len(ends)-1, and the entry that change i inserts or modifies is len(ends)+i. The changes only rearrange a
// list of those numbers, and finish then copies the entries in that order. For example, if change 0 modifies the second of three
// entries, the list goes from [0 1 2] to [0 3 2].
type merger struct {
	// frame is the stored document. It provides the links Head and Next, the encoded history and entries, and:
	//   - ends, the offset at which each stored entry ends, so len(ends) is their number;
	//   - forgotten, the version up to which edits may be missing from the history.
	*frame
	// entryOrder provides order, the list of numbers. Its method find locates an ID in the list, and do applies a change to it.
	*entryOrder[[]byte]
	edit           *Edit
	summary        historySummary // what addEdit needs in order to extend the history
	skipHash       bool           // the report needs no hash
	maybeDuplicate bool           // the edit may duplicate one that has left the history
	rows           []byte         // the encoded rows of the report so far

	quoted map[subject]bool // the entries and links whose content the report has included since it became large: see quote
}

// subject is what a change concerns: an entry or a link.
type subject struct {
	link  Kind   // SetHead or SetNext; 0 for an entry
	entry string // the entry's ID
}

// Merge applies an edit to a stored document with the given version, or to nil if the document does not exist. It is
// deterministic: every owner runs it in log order, and watchers run it on their copies. If the edit is in the document's history,
// nothing changes and next is nil.
func Merge(stored []byte, version uint64, edit []byte) (next, report []byte, err error) {
	next, report, err = MergeTo(nil, stored, version, edit, false) // a new buffer, and a report with a hash
	return next, report, refusal.RewordError(err)
}

// MergeTo is like Merge, but builds next in to if that is large enough. The results do not alias the other arguments. If quiet is
// set, the report has no hash, which halves the cost. Companies store the text of its errors, so unlike Merge it does not reword
// them.
func MergeTo(to, stored []byte, version uint64, edit []byte, quiet bool) (next, report []byte, err error) {
	e, err := ParseEdit(edit)
	if err != nil {
		return nil, nil, err
	}

	// Start from the stored document. If there is none, an edit without a base version creates the one that e.Of names.
	m := merger{edit: e, skipHash: quiet, frame: &frame{Document: Document{ID: e.Of}}}
	switch {
	case stored != nil:
		if m.frame, err = parseFrame(stored); err != nil {
			return nil, nil, err
		}
		if m.forgotten == 0 { // this is the first edit since the document was created
			m.forgotten = version
		}
	case e.Rev != 0:
		return nil, nil, message.Errorf(message.Missing, "the document is not there any more; it was deleted after version %d, on which the edit was made. Put the whole document to bring it back", e.Rev)
	case e.Of == "":
		return nil, nil, invalid("the document is not there, and the edit does not name it, so it cannot be made")
	}

	m.entryOrder = newEntryOrder(len(m.ends), len(e.Changes), m.Keyed, m.idOf)
	firstRows, known, summary := findEdit(m.history, e.ID)
	if known { // a duplicate, which gets the rows of its first report
		return nil, appendReport(m.sum(), 1, firstRows), nil
	}

	m.summary = summary

	// An edit whose base version predates the history may have been applied already, without a trace. It must not overwrite
	// anything that has changed since (DOCUMENT4).
	m.maybeDuplicate = !e.Fresh && e.Rev < m.forgotten
	for i := range e.Changes {
		m.change(i)
	}
	return m.finish(to, version)
}

// idOf returns the ID of entry n, as numbered by entryOrder.
func (m *merger) idOf(n int32) []byte {
	if existing := len(m.ends); int(n) >= existing {
		return []byte(m.edit.Changes[int(n)-existing].Entry.ID)
	}
	return idOf(m.entry(n))
}

// row adds a row about a change to the report.
func (m *merger) row(kind byte, i int) {
	m.rows = binary.AppendUvarint(append(m.rows, kind), uint64(i))
}

// conflict handles change i, which found content that its writer had not seen. was is that content, encoded. conflict adds it to
// the report, and returns whether to apply the change. The later writer normally wins. If the edit may be a duplicate, the change
// is refused, unless it is unconditional: it has neither a base version nor an annotation (Was) of what its writer saw.
func (m *merger) conflict(i int, kind byte, was []byte) (apply bool) {
	c := &m.edit.Changes[i]
	unconditional := c.Was == "" && m.edit.Rev == 0
	apply = !m.maybeDuplicate || unconditional
	if !apply {
		kind |= rowRefused
	}
	// Report the conflict, unless the change is applied to an entry and has no annotation. Such a change does not say what its
	// writer saw, so the writer may well have known the entry.
	if !apply || c.Was != "" || kind == rowLink {
		m.quote(kind, i, was)
	}
	return apply
}

// quote adds a row to the report with was, the entry or link that change i found.
//
// The history stores reports of up to maxReports bytes. Once the report is larger, it includes each entry or link only once more,
// and lists further refused changes of it as dropped. A report is therefore never much larger than the document. The history does
// not store such a large report, so this limit does not affect replicated state (DOCUMENT6).
func (m *merger) quote(kind byte, i int, was []byte) {
	c := &m.edit.Changes[i]
	s := subject{entry: c.Entry.ID}
	if c.Kind == SetHead || c.Kind == SetNext {
		s.link = c.Kind
	}
	if m.quoted[s] {
		if kind&rowRefused != 0 {
			m.row(rowDropped, i)
		}
		return
	}

	m.row(kind, i)
	m.rows = append(m.rows, was...)
	if len(m.rows) > maxReports {
		if m.quoted == nil {
			m.quoted = map[subject]bool{}
		}
		m.quoted[s] = true
	}
}

// change applies change i, or reports why it was skipped.
func (m *merger) change(i int) {
	c := &m.edit.Changes[i]
	switch c.Kind {
	case SetHead:
		m.link(&m.Head, i)
		return
	case SetNext:
		m.link(&m.Next, i)
		return
	}

	at := m.find(c.Entry.ID) // the entry's position in m.order, or -1
	// Look for a conflict only if the entry is a stored one, which no earlier change of this edit has inserted or modified. A
	// Move overwrites no content, so it has no conflicts.
	if c.Kind != Move && at >= 0 && int(m.order[at]) < len(m.ends) {
		current := m.entry(m.order[at])
		sig := string(sigOf(current))
		if c.Kind != Remove && sig == c.Entry.Sig {
			return // already applied
		}
		unseen := c.Kind != Insert && sig != c.Was // the entry is not the one that the writer saw
		if unseen && !m.conflict(i, rowEntry, current) {
			return
		}
	}
	if !m.do(c, at, int32(len(m.ends)+i)) { // the entry is missing, or an insertion's ID is taken
		m.row(rowDropped, i)
	}
}

// link applies change i, a SetHead or SetNext, to the link that current points to.
func (m *merger) link(current *string, i int) {
	c := &m.edit.Changes[i]
	if *current == c.Link {
		return // already applied
	}
	unseen := *current != "" && *current != c.Was // an empty link has no content to overwrite
	if unseen && !m.conflict(i, rowLink, appendText(nil, *current)) {
		return
	}
	*current = c.Link
}

// sum returns the hash of the merged document, or 0 if the report needs none.
func (m *merger) sum() uint32 {
	if m.skipHash {
		return 0
	}
	h := hasher{keyed: m.Keyed} // the hash covers the links Head and Next, the document's ID, and the entries' sigs
	add(&h, m.Head)
	add(&h, m.Next)
	add(&h, m.ID)
	for _, n := range m.order {
		if int(n) < len(m.ends) {
			addSig(&h, sigOf(m.entry(n)))
		} else {
			addSig(&h, m.edit.Changes[int(n)-len(m.ends)].Entry.Sig)
		}
	}
	return h.end()
}

// finish encodes the new document and the report.
func (m *merger) finish(to []byte, version uint64) (next, report []byte, err error) {
	// Add the edit to the history. The new history is history followed by latest.
	record := editRecord{id: []byte(m.edit.ID), before: version, report: m.rows}
	history, latest, forgotten := addEdit(m.history, m.summary, m.forgotten, record)

	const headSize = 600 // an upper bound, apart from the history: four texts and a few varints
	next = slices.Grow(to[:0], headSize+len(history)+len(latest)+len(m.entries)+len(m.rows))
	next = appendHead(next, &m.Document, forgotten, history, latest, len(m.order))
	head := len(next) // the offset at which the entries begin

	// Append the entries in their new order.
	for i := 0; i < len(m.order); {
		n := int(m.order[i])
		if n >= len(m.ends) { // the entry comes from a change
			next = appendEntry(next, &m.edit.Changes[n-len(m.ends)].Entry)
			i++
			continue
		}

		// Stored entries that are still adjacent are copied in one piece.
		run := 1
		for i+run < len(m.order) && int(m.order[i+run]) == n+run && n+run < len(m.ends) {
			run++
		}
		start := uint32(0)
		if n > 0 {
			start = m.ends[n-1]
		}
		next = append(next, m.entries[start:m.ends[n+run-1]]...)
		i += run
	}

	if err := tooLarge(m.ID, len(m.order), len(next)-head); err != nil {
		return nil, nil, err
	}
	return next, appendReport(m.sum(), 0, m.rows), nil
}
