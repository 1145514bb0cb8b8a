package document

import (
	"encoding/binary"
	"slices"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// Met is a change that came upon something that its writer had not seen: Entry or Link, as that was.
type Met struct {
	Change  Change
	Entry   Entry
	Link    string // of HEAD_M and NEXT_M
	Refused bool   // the change was not done, because it may be a repetition: the ids of edits that are so old are forgotten
}

// Report says what has become of an edit.
type Report struct {
	Hash     string // of the document as it is now
	Met      []Met
	Dropped  []Change // not done: the entry was missing, another one had its id, or Met already has a refused change of it
	Repeated bool     // the edit was done before. Met and Dropped are those of then, if the document still remembers them
}

// What a row of a report is about. A report has four bytes of hash, a byte that is 1 if the edit is repeated, and rows: one of these
// bytes, the number of the change as a varint, and an entry or a link as it was.
const (
	rowDropped = iota
	rowEntry
	rowLink
	rowRefused = 0x80 // with one of the others: the change was not done
)

func appendReport(sum uint32, repeated byte, rows []byte) []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, 5+len(rows)), sum)
	return append(append(b, repeated), rows...)
}

// ReportHash returns the hash that a report states.
func ReportHash(report []byte) uint32 { return binary.LittleEndian.Uint32(report) }

// ShortReport returns a copy of a report without what the edit met or dropped.
func ShortReport(report []byte) []byte { return appendReport(ReportHash(report), report[4], nil) }

// RepeatedReport returns the report for a repetition of an edit that first reported hash. It has the rows that the stored
// document, which may be nil, still remembers.
func RepeatedReport(stored, edit []byte, hash uint32) []byte {
	var rows []byte
	if e, err := ParseEdit(edit); err == nil && stored != nil {
		if f, err := parseFrame(stored); err == nil {
			rows, _, _ = findEdit(f.history, e.ID)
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
		kind, n := p.byte(), p.num()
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

// merger does an edit on a stored document.
type merger struct {
	*frame
	*entryOrder[[]byte]
	edit           *Edit
	summary        historySummary
	skipHash       bool   // the report needs no hash
	maybeDuplicate bool   // the edit may be a repetition of one that is forgotten
	rows           []byte // of the report

	quoted map[subject]bool // what the report has quoted since it outgrew maxReports
}

// subject is an entry or a link of the stored document.
type subject struct {
	link  Kind
	entry string
}

// Merge does an edit on a stored document, nil if there is none, which has a version. It is what each owner does in the log's order, and
// what a watcher does with its copy: equal arguments give equal bytes. If the document remembers the edit, next is nil, for nothing
// changes.
func Merge(stored []byte, version uint64, edit []byte) (next, report []byte, err error) {
	next, report, err = MergeTo(nil, stored, version, edit, false)
	return next, report, refusal.RewordError(err)
}

// MergeTo is Merge with next in the memory of to, if there is enough. Neither result has anything of the other arguments. If quiet is set,
// the report has no hash, which takes as long as all the rest. Companies store the text of its errors, so unlike Merge it does not
// reword them.
func MergeTo(to, stored []byte, version uint64, edit []byte, quiet bool) (next, report []byte, err error) {
	e, err := ParseEdit(edit)
	if err != nil {
		return nil, nil, err
	}
	m := merger{edit: e, skipHash: quiet, frame: &frame{Document: Document{ID: e.Of}}}
	switch {
	case stored != nil:
		if m.frame, err = parseFrame(stored); err != nil {
			return nil, nil, err
		}
		if m.forgotten == 0 { // this is the first edit since the document was made
			m.forgotten = version
		}
	case e.Rev != 0:
		return nil, nil, message.Errorf(message.Missing, "the document is not there any more; it was deleted after version %d, on which the edit was made. Put the whole document to bring it back", e.Rev)
	case e.Of == "":
		return nil, nil, invalid("the document is not there, and the edit does not name it, so it cannot be made")
	}
	m.entryOrder = newEntryOrder(len(m.ends), len(e.Changes), m.Keyed, m.idOf)
	was, known, summary := findEdit(m.history, e.ID)
	if known {
		return nil, appendReport(m.sum(), 1, was), nil
	}
	m.summary = summary
	m.maybeDuplicate = !e.Fresh && e.Rev < m.forgotten
	for i := range e.Changes {
		m.change(i)
	}
	return m.finish(to, version)
}

func (m *merger) idOf(n int32) []byte {
	if there := len(m.ends); int(n) >= there {
		return []byte(m.edit.Changes[int(n)-there].Entry.ID)
	}
	return idOf(m.entry(n))
}

// row adds a row about a change to the report.
func (m *merger) row(kind byte, i int) {
	m.rows = binary.AppendUvarint(append(m.rows, kind), uint64(i))
}

// unseen judges a change of something that its writer has not seen, puts what that was into the report, and says whether to do the change.
// One that names neither a version nor what it saw is an order, and is done.
func (m *merger) conflict(i int, kind byte, was []byte) (do bool) {
	c := &m.edit.Changes[i]
	do = !m.maybeDuplicate || c.Was == "" && m.edit.Rev == 0
	if !do {
		kind |= rowRefused
	}
	if !do || c.Was != "" || kind == rowLink {
		m.quote(kind, i, was)
	}
	return do
}

// quote adds a row with the entry or link that change i met. A report larger than maxReports quotes each of them only once more,
// and lists further refused changes as dropped, so it is never much larger than the document. Such a report is not stored, which
// is why this limit does not affect replicated state (DOCUMENT6).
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
	if m.rows = append(m.rows, was...); len(m.rows) > maxReports {
		if m.quoted == nil {
			m.quoted = map[subject]bool{}
		}
		m.quoted[s] = true
	}
}

// change does the change with number i, or says in the report why not.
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
	at := m.find(c.Entry.ID)
	if c.Kind != Move && at >= 0 && int(m.order[at]) < len(m.ends) { // it was there before this edit
		is := m.entry(m.order[at])
		sig := string(sigOf(is))
		if c.Kind != Remove && sig == c.Entry.Sig {
			return // it is as it should be
		}
		if c.Kind != Insert && sig != c.Was && !m.conflict(i, rowEntry, is) {
			return
		}
	}
	if !m.do(c, at, int32(len(m.ends)+i)) {
		m.row(rowDropped, i)
	}
}

func (m *merger) link(is *string, i int) {
	c := &m.edit.Changes[i]
	if *is == c.Link || *is != "" && *is != c.Was && !m.conflict(i, rowLink, appendText(nil, *is)) {
		return
	}
	*is = c.Link
}

func (m *merger) sum() uint32 {
	if m.skipHash {
		return 0
	}
	h := hasher{keyed: m.Keyed}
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

// end puts the document together again.
func (m *merger) finish(to []byte, version uint64) (next, report []byte, err error) {
	history, latest, forgotten := addEdit(m.history, m.summary, m.forgotten, editRecord{id: []byte(m.edit.ID), before: version, report: m.rows})
	next = slices.Grow(to[:0], 600+len(history)+len(latest)+len(m.entries)+len(m.rows))
	next = appendHead(next, &m.Document, forgotten, history, latest, len(m.order))
	head := len(next)
	for i := 0; i < len(m.order); {
		n := int(m.order[i])
		if n >= len(m.ends) {
			next = appendEntry(next, &m.edit.Changes[n-len(m.ends)].Entry)
			i++
			continue
		}
		from, to := i, i+1 // entries that stood behind each other are copied at once
		for to < len(m.order) && int(m.order[to]) == n+to-from && n+to-from < len(m.ends) {
			to++
		}
		first := uint32(0)
		if n > 0 {
			first = m.ends[n-1]
		}
		next = append(next, m.entries[first:m.ends[n+to-from-1]]...)
		i = to
	}
	if err := tooLarge(m.ID, len(m.order), len(next)-head); err != nil {
		return nil, nil, err
	}
	return next, appendReport(m.sum(), 0, m.rows), nil
}
