package offline

import (
	"encoding/binary"
	"encoding/json"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// Kind is the type of a Step. The values are stored in files and must not change. In the comments below, the names after a colon
// are the fields of Step that the kind uses.
type Kind uint8

const (
	Edited    Kind = iota + 1 // the user changed the visible document: Changes, When
	Put                       // the user replaced the visible document: Document, When
	Taken                     // the next batch is sent: ID
	Answered                  // the batch was applied: ID, Rev, Hash, Met, Dropped
	Refused                   // the batch was rejected: ID, Code, Text
	Heard                     // the cluster's state: Rev, Edits, and either Document, or Changes with From and Hash, or neither if unchanged
	Removed                   // the cluster does not have the document as of a version: Rev
	Reset                     // the cluster is a different one or has lost its state, so versions are not comparable
	Discarded                 // the user discards the unsent edits
	LossSeen                  // the user has seen the first entries of Lost: Rev, which is their number and not a version
	Kept                      // a checkpoint replaces the copy: Whole
	Again                     // the rejected batch is retried
	Dropped                   // the user removes the document
	kindEnd
)

// Step is an input of a copy's state machine. Its Kind determines which of the other fields are used.
type Step struct {
	Kind      Kind
	Code      message.Code // why the batch was rejected
	When      int64        // in milliseconds
	Rev, From uint64       // a version of the document, and the earlier version to which Changes apply
	ID        string       // of the batch
	Hash      string       // of the document at Rev
	Text      string       // the message that goes with Code
	Edits     []string     // the IDs of edits that the version Rev includes
	Changes   []document.Change
	Document  *document.Document
	Met       []document.Met    // the batch's conflicts with changes of others
	Dropped   []document.Change // the changes of the batch that the cluster skipped
	Whole     *Copy
}

// Do returns the copy after a step.
func (c *Copy) Do(s *Step) *Copy {
	x := *c // the methods below modify this clone
	switch s.Kind {
	case Edited:
		x.Refused = nil // any action of the user causes a rejected batch to be tried again
		x.edit(s.Changes, s.When)
	case Put:
		x.Refused = nil
		x.put(s)
	case Taken:
		x.startSend(s.ID)
	case Answered:
		x.answered(s)
	case Refused:
		x.refuse(s)
	case Heard:
		x.applyRemote(s)
	case Removed:
		x.removedRemotely(s.Rev)
	case Reset:
		x.requeue()                   // an unacknowledged batch goes back to the unsent changes
		x.Rev = min(x.Rev, oldestRev) // any version from the new cluster must count as newer; 0 (no document) stays 0
		x.Stale = true                // fetch the whole document
		x.Asked = false               // the new cluster has not reported its state
		x.Floor = 0                   // no version of the new cluster is known to be removed
	case Discarded:
		x.Refused = nil
		x.discard()
	case LossSeen:
		x.Lost = x.Lost[min(int(s.Rev), len(x.Lost)):]
	case Kept:
		x = *s.Whole
	case Again:
		x.Refused = nil
	case Dropped:
		x.Refused = nil
		x.drop()
	}
	return x.normalize() // recomputes the visible document
}

// Append encodes a step: its numbers, and then its texts, changes, document and conflicts, each with a length prefix.
func (s *Step) Append(b []byte) []byte {
	b = append(b, byte(s.Kind), byte(s.Code))
	for _, v := range [...]uint64{uint64(s.When), s.Rev, s.From} {
		b = binary.AppendUvarint(b, v)
	}
	for _, t := range [...]string{s.ID, s.Hash, s.Text} {
		b = appendText(b, t)
	}
	b = binary.AppendUvarint(b, uint64(len(s.Edits)))
	for _, e := range s.Edits {
		b = appendText(b, e)
	}
	b = appendChanges(b, s.Changes)
	b = appendDocument(b, s.Document)
	noConflicts := len(s.Met)+len(s.Dropped) == 0
	b = appendJSON(b, Loss{Met: s.Met, Dropped: s.Dropped}, noConflicts)
	if s.Kind == Kept {
		b = s.Whole.Append(b)
	}
	return b
}

// ParseStep reads a step.
func ParseStep(b []byte) (*Step, error) {
	p := &parser{b: b}
	s := &Step{Kind: Kind(p.byte()), Code: message.Code(p.byte())}
	s.When = int64(p.num())
	s.Rev = p.num()
	s.From = p.num()
	s.ID = p.text()
	s.Hash = p.text()
	s.Text = p.text()
	for n := p.count(); n > 0; n-- {
		s.Edits = append(s.Edits, p.text())
	}
	s.Changes = p.changes()
	s.Document = p.document()
	var l Loss
	p.json(&l)
	s.Met = l.Met
	s.Dropped = l.Dropped
	if s.Kind == Kept {
		s.Whole = p.copy()
	}

	consumed := !p.failed && len(p.b) == 0
	knownKind := s.Kind != 0 && s.Kind < kindEnd
	lacksDocument := s.Kind == Put && s.Document == nil
	if !consumed || !knownKind || lacksDocument {
		return nil, message.Errorf(message.Corrupt, "cannot decode a record in the copy file; it may have been written by a newer version of dmalloc")
	}
	return s, nil
}

// The flags of an encoded copy. A flag isX stands for the field X of Copy or Sent. hasSent and isRefused say that the pointers
// Sent and Refused are not nil.
const (
	isAsked = 1 << iota
	isStale
	isGone
	hasSent
	isIn
	isRefused
	isDrop
	isRemoval
)

// flags returns the first byte of the copy's encoding.
func (c *Copy) flags() (flags byte) {
	set := func(flag byte, on bool) {
		if on {
			flags |= flag
		}
	}
	set(isAsked, c.Asked)
	set(isStale, c.Stale)
	set(isGone, c.Gone)
	set(isRefused, c.Refused != nil)
	set(isDrop, c.Drop)
	if c.Sent != nil {
		flags |= hasSent
		set(isIn, c.Sent.In)
		set(isRemoval, c.Sent.Removal)
	}
	return flags
}

// Append encodes a copy.
func (c *Copy) Append(b []byte) []byte {
	b = append(b, c.flags())
	for _, v := range [...]uint64{c.Rev, c.Seen, c.Floor} {
		b = binary.AppendUvarint(b, v)
	}
	b = appendDocument(b, c.Document)
	b = binary.AppendUvarint(b, uint64(c.Since))
	b = appendChanges(b, c.Next)

	if sent := c.Sent; sent != nil {
		b = appendText(b, sent.ID)
		b = appendText(b, sent.Hash)
		for _, v := range [...]uint64{sent.Rev, uint64(sent.Since), sent.At} {
			b = binary.AppendUvarint(b, v)
		}
		b = appendChanges(b, sent.Changes)
	}
	if c.Refused != nil {
		b = appendText(append(b, byte(c.Refused.Code)), c.Refused.Text)
	}
	return appendJSON(b, c.Lost, len(c.Lost) == 0)
}

// ParseCopy reads a copy.
func ParseCopy(b []byte) (*Copy, error) {
	p := &parser{b: b}
	c := p.copy()
	if p.failed || len(p.b) > 0 {
		return nil, message.Errorf(message.Corrupt, "cannot decode a document in the copy file; it may have been written by a newer version of dmalloc")
	}
	return c, nil
}

// copy reverses Copy.Append. The fields in the literals are in the order of the encoding.
func (p *parser) copy() *Copy {
	flags := p.byte()
	c := &Copy{
		Asked:    flags&isAsked != 0,
		Stale:    flags&isStale != 0,
		Gone:     flags&isGone != 0,
		Drop:     flags&isDrop != 0,
		Rev:      p.num(),
		Seen:     p.num(),
		Floor:    p.num(),
		Document: p.document(),
	}
	c.Since = int64(p.num())
	c.Next = p.changes()

	if flags&hasSent != 0 {
		c.Sent = &Sent{
			ID:      p.text(),
			Hash:    p.text(),
			Rev:     p.num(),
			Since:   int64(p.num()),
			At:      p.num(),
			Changes: p.changes(),
			In:      flags&isIn != 0,
			Removal: flags&isRemoval != 0,
		}
	}
	if flags&isRefused != 0 {
		c.Refused = &message.Error{Code: message.Code(p.byte()), Text: p.text()}
	}
	p.json(&c.Lost)

	if c.Document == nil { // every encoded copy has a document, even if an empty one
		p.failed = true
		return nil
	}
	return c.normalize()
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendPart appends bytes with their length as a prefix.
func appendPart(b []byte, part []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(part))), part...)
}

// appendChanges encodes changes as a sequence of edits of at most document.MaxChanges each, and ends it with an empty part. The
// edits get a placeholder ID, because ParseEdit requires one.
func appendChanges(b []byte, changes []document.Change) []byte {
	for len(changes) > 0 {
		n := min(len(changes), document.MaxChanges)
		b = appendPart(b, document.AppendEdit(nil, &document.Edit{ID: "-", Changes: changes[:n]}))
		changes = changes[n:]
	}
	return append(b, 0)
}

// appendDocument appends d as a part in the stored encoding, or an empty part if d is nil.
func appendDocument(b []byte, d *document.Document) []byte {
	if d == nil {
		return append(b, 0)
	}
	return appendPart(b, (&document.Stored{Document: *d}).Append(nil))
}

// appendJSON appends v as a part in JSON, or an empty part if empty is set.
func appendJSON(b []byte, v any, empty bool) []byte {
	if empty {
		return append(b, 0)
	}
	text, _ := json.Marshal(v) // these values can always be written
	return appendPart(b, text)
}

// parser decodes fields. After an error it sets failed and returns zero values.
type parser struct {
	b      []byte
	failed bool
}

func (p *parser) byte() byte {
	if len(p.b) == 0 {
		p.failed = true
		return 0
	}
	v := p.b[0]
	p.b = p.b[1:]
	return v
}

func (p *parser) num() uint64 {
	v, n := binary.Uvarint(p.b)
	if n <= 0 {
		p.b = nil
		p.failed = true
		return 0
	}
	p.b = p.b[n:]
	return v
}

// count decodes the length of a list whose elements take at least one byte each.
func (p *parser) count() int {
	v := p.num()
	if v > uint64(len(p.b)) {
		p.b = nil
		p.failed = true
		return 0
	}
	return int(v)
}

// part decodes a byte string with a length prefix. The result aliases the input.
func (p *parser) part() []byte {
	n := p.count()
	part := p.b[:n:n]
	p.b = p.b[n:]
	return part
}

func (p *parser) text() string { return string(p.part()) }

func (p *parser) changes() (all []document.Change) {
	for part := p.part(); len(part) > 0; part = p.part() {
		e, err := document.ParseEdit(part)
		if err != nil {
			p.failed = true
			return nil
		}
		all = append(all, e.Changes...)
	}
	return all
}

func (p *parser) document() *document.Document {
	part := p.part()
	if len(part) == 0 {
		return nil
	}
	s, err := document.ParseStored(part)
	if err != nil {
		p.failed = true
		return nil
	}
	return &s.Document
}

func (p *parser) json(v any) {
	if part := p.part(); len(part) > 0 && json.Unmarshal(part, v) != nil {
		p.failed = true
	}
}
