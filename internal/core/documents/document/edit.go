package document

import (
	"encoding/binary"
	"math"
	"unicode/utf8"

	"dmalloc/message"
)

// Edit is a request to change a document.
type Edit struct {
	ID      string // the idempotency key, which the writer generates and reuses for retries; up to MaxEditID bytes
	Of      string // the document's ID, in case it has to be created
	Rev     uint64 // the base version; 0 if the writer saw none, in which case a missing document is created
	Changes []Change
	// Fresh says that the ID was generated for this request. The edit is then certainly not a retry of one that is too old to be
	// in the document's history, so Merge need not treat it as a possible duplicate (DOCUMENT4).
	Fresh bool
}

const (
	editVersion = 1
	freshFlag   = 0x80 // in the version byte
)

// Flags in a change's kind byte, which say that it has these annotations.
const (
	hasWas   = 0x40 // Change.Was: the sig or the link that the writer saw
	hasAfter = 0x80 // Change.After: the ID of the entry that the inserted or moved one is to follow
)

// AppendEdit encodes an edit. Texts and entries are encoded as in bytes.go.
//
//	byte     editVersion, plus freshFlag
//	2 texts  ID and Of
//	varint   Rev
//	varint   the number of changes
//
// Each change follows as:
//
//	byte     its Kind, plus hasWas and hasAfter
//	varint   Index, only for Insert and Move
//	         the entry for Insert and Modify, the entry's ID for Remove and Move, or else the link
//	text     Was, if hasWas is set
//	text     After, if hasAfter is set
func AppendEdit(b []byte, e *Edit) []byte {
	version := byte(editVersion)
	if e.Fresh {
		version |= freshFlag
	}
	b = append(b, version)
	b = appendText(b, e.ID)
	b = appendText(b, e.Of)
	b = binary.AppendUvarint(b, e.Rev)
	b = binary.AppendUvarint(b, uint64(len(e.Changes)))

	for i := range e.Changes {
		c := &e.Changes[i]
		kind := byte(c.Kind)
		if c.Was != "" {
			kind |= hasWas
		}
		if c.After != nil {
			kind |= hasAfter
		}
		b = append(b, kind)

		if c.Kind == Insert || c.Kind == Move {
			b = binary.AppendUvarint(b, uint64(min(max(c.Index, 0), math.MaxInt32)))
		}
		switch c.Kind {
		case Insert, Modify:
			b = appendEntry(b, &c.Entry)
		case Remove, Move:
			b = appendText(b, c.Entry.ID)
		default:
			b = appendText(b, c.Link)
		}

		if c.Was != "" {
			b = appendText(b, c.Was)
		}
		if c.After != nil {
			b = appendText(b, *c.After)
		}
	}
	return b
}

// ParseEdit is the inverse of AppendEdit. The entry bodies alias b.
//
// Despite its name, p.id reads any short text, including links and sigs. After an error the parser returns zeros, so ParseEdit
// checks for a failure only at the end.
func ParseEdit(b []byte) (*Edit, error) {
	p := parser{b: b, text: string(b)}
	v := p.byte()
	if v&^freshFlag != editVersion {
		return nil, invalid("the edit has format %d, and this program reads format %d", v, editVersion)
	}

	e := &Edit{Fresh: v&freshFlag != 0, ID: p.id(), Of: p.id(), Rev: p.num()}
	n := p.num()
	if n > MaxChanges {
		return nil, tooManyChanges(n)
	}
	if n > uint64(len(b)) { // each change takes at least a byte, so do not allocate for a damaged count
		p.fail()
		n = 0
	}

	e.Changes = make([]Change, n)
	for i := range e.Changes {
		c := &e.Changes[i]
		kind := p.byte()
		c.Kind = Kind(kind &^ (hasWas | hasAfter))
		if c.Kind == 0 || c.Kind >= kindEnd {
			p.fail()
		}
		if c.Kind == Insert || c.Kind == Move {
			c.Index = p.count(math.MaxInt32)
		}
		switch c.Kind {
		case Insert, Modify:
			c.Entry = p.entry()
		case Remove, Move:
			c.Entry.ID = p.id()
		default:
			c.Link = p.id()
		}

		if kind&hasWas != 0 {
			c.Was = p.id()
		}
		if kind&hasAfter != 0 {
			after := p.id()
			c.After = &after
		}
	}

	if p.failed || p.at < len(b) {
		return nil, invalid("the edit is damaged: %d bytes do not end where its last change does", len(b))
	}
	return e, e.bounds()
}

func tooManyChanges(n uint64) error {
	return invalid("the edit has %d changes, and %d are the most; make several edits of it, or put the whole document", n, MaxChanges)
}

// bounds returns an error if the edit is invalid for every document. It does not parse the bodies; Check does, and the node that
// receives an edit calls that. The helper wrongID returns an error for a text that is too long or not UTF-8.
func (e *Edit) bounds() error {
	switch {
	case e.ID == "" || len(e.ID) > MaxEditID || !utf8.ValidString(e.ID):
		return invalid("an edit needs an id (changes_id) of 1 to %d bytes in UTF-8, not %s", MaxEditID, message.Quote(e.ID))
	case len(e.Changes) > MaxChanges:
		return tooManyChanges(uint64(len(e.Changes)))
	}
	if err := wrongID("the document's id", e.Of); err != nil {
		return err
	}
	for i := range e.Changes {
		if err := e.Changes[i].check(); err != nil {
			return err
		}
	}
	return nil
}

// check returns an error if the change is invalid for every document.
func (c *Change) check() error {
	if c.Kind == 0 || c.Kind >= kindEnd {
		return invalid("a change of kind %d is none", uint8(c.Kind))
	}
	switch c.Kind {
	case Modify, Remove, Move:
		if c.Entry.ID == "" {
			return invalid("a change %s names no entry; it needs the _id of the one that is meant", c.Kind)
		}
	}

	var err error
	switch c.Kind {
	case Insert, Modify:
		err = c.Entry.check()
	case Remove, Move:
		err = c.Entry.checkID()
	default:
		err = wrongID("the link", c.Link)
	}
	if err != nil {
		return err
	}

	if err := wrongID("the _sig that was there", c.Was); err != nil {
		return err
	}
	if c.After != nil {
		return wrongID("the _id of the entry before", *c.After)
	}
	return nil
}
