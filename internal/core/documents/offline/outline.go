package offline

import (
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// A copy is stored as a log of steps. Decoding the documents in all of them is slow, and often unnecessary. So a reader can
// first Skim the steps, which gives an outline, and call Complete only when it needs the document.
//
// An outline is a Copy whose Document is nil. Only a copy that is [AtRest] has one. Its other fields and its methods There,
// Unsent, Ready and Settled are valid; nothing else may be used before [Complete].

// AtRest reports whether a copy has nothing to send, to report or to repair.
func AtRest(c *Copy) bool {
	toSend := c.Drop || c.Sent != nil || len(c.Next) > 0
	toReport := c.Gone || c.Refused != nil || len(c.Lost) > 0
	return !toSend && !toReport && !c.Stale
}

// Hash returns the hash of the document as the cluster has it. For an outline it is the one that was recorded, or empty.
func Hash(c *Copy) string {
	if c.Document == nil {
		return c.hash
	}
	return document.Hash(c.Document)
}

// Checkpoint returns the step that makes any copy equal to c. The kind of such a step is Kept.
func Checkpoint(c *Copy) *Step { return &Step{Kind: Kept, Whole: c, Hash: Hash(c)} }

// Skim applies an encoded step to the outline c without decoding the step's document. That works for a step that contains the whole
// document and leaves the copy at rest. For any other step, Skim returns false and leaves c unchanged.
//
// current says that c reflects all earlier steps. If it does not, only a checkpoint, which replaces the whole copy, can be
// skimmed.
func Skim(c *Copy, current bool, step []byte) bool {
	// Read the fields in the order of Step.Append, and skip those that an outline does not need.
	p := &parser{b: step}
	kind := Kind(p.byte())
	p.byte() // Code
	p.num()  // When
	rev := p.num()
	p.num()  // From
	p.part() // ID
	hash := p.part()
	p.part() // Text
	for n := p.count(); n > 0; n-- {
		p.part() // an element of Edits
	}
	changes := p.part()
	doc := p.part()
	report := p.part()
	if len(changes)+len(report) > 0 { // changes and conflicts need the decoded document
		return false
	}

	next := *c
	switch {
	case kind == Heard && current && rev >= c.Rev && rev > c.Floor: // a state from the cluster that applyRemote would accept
		next.Rev = rev
		next.Asked = true
	case kind == Kept: // a checkpoint; the fields follow in the order of Copy.Append
		flags := p.byte() // isAsked is the only flag that a copy at rest can have
		next = Copy{Asked: flags == isAsked, Rev: p.num(), Seen: p.num(), Floor: p.num()}
		doc = p.part()
		next.Since = int64(p.num())
		unsent := p.part()
		lost := p.part()
		if flags&^isAsked != 0 || len(unsent)+len(lost) > 0 { // the copy is not at rest
			return false
		}
	default:
		return false
	}

	if p.failed || len(p.b) > 0 || len(doc) == 0 { // the step is malformed, or has no whole document
		return false
	}
	next.hash = string(hash)
	*c = next
	return true
}

// Complete returns the copy of which c is the outline. step is the last one that [Skim] has applied to c.
func Complete(c *Copy, step []byte) (*Copy, error) {
	s, err := ParseStep(step)
	if err != nil {
		return nil, err
	}

	whole := *c
	whole.Document = s.Document
	whole.hash = ""
	if s.Kind == Kept { // a checkpoint has the document inside its copy
		whole.Document = s.Whole.Document
	}
	if whole.Document == nil {
		return nil, message.Errorf(message.Corrupt, "a record in the copy file does not contain the expected document")
	}
	return whole.normalize(), nil // normalize computes the visible document
}
