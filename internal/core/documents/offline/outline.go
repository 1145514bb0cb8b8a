package offline

import (
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// An outline is a Copy whose Document is nil, because it has not been decoded yet. Only a copy that is [AtRest] has an outline. Its
// fields and its methods There, Unsent, Ready and Settled are those of the whole copy; nothing else may be used before [Complete].

// AtRest reports whether a copy has nothing to send, to tell or to repair.
func AtRest(c *Copy) bool {
	return !c.Stale && !c.Gone && !c.Drop && c.Sent == nil && len(c.Next) == 0 && c.Refused == nil && len(c.Lost) == 0
}

// Hash returns the hash of the document as the cluster has it. For an outline it is the one that was recorded, or empty.
func Hash(c *Copy) string {
	if c.Document == nil {
		return c.hash
	}
	return document.Hash(c.Document)
}

// Checkpoint returns the step that makes any copy equal to c.
func Checkpoint(c *Copy) *Step { return &Step{Kind: Kept, Whole: c, Hash: Hash(c)} }

// Skim applies an encoded step to the outline c without decoding the step's document. That works for a step that contains the whole
// document and leaves the copy at rest. For any other step, Skim returns false and leaves c unchanged.
//
// current says that c has all earlier steps. Otherwise only a step that replaces the whole copy can be skimmed.
func Skim(c *Copy, current bool, step []byte) bool {
	p := &parser{b: step}
	kind, _ := Kind(p.byte()), p.byte()
	_, rev, _ := p.num(), p.num(), p.num()
	_, hash, _ := p.part(), p.part(), p.part()
	for n := p.count(); n > 0; n-- {
		p.part()
	}
	changes, doc, report := p.part(), p.part(), p.part()
	if len(changes)+len(report) > 0 {
		return false
	}
	next := *c
	switch {
	case kind == Heard && current && rev >= c.Rev && rev > c.Floor:
		next.Rev, next.Asked = rev, true
	case kind == Kept:
		flags := p.byte()
		next = Copy{Asked: flags == isAsked, Rev: p.num(), Seen: p.num(), Floor: p.num()}
		doc, next.Since = p.part(), int64(p.num())
		if unsent, lost := p.part(), p.part(); flags&^isAsked != 0 || len(unsent)+len(lost) > 0 {
			return false
		}
	default:
		return false
	}
	if p.failed || len(p.b) > 0 || len(doc) == 0 {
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
	if whole.Document, whole.hash = s.Document, ""; s.Kind == Kept {
		whole.Document = s.Whole.Document
	}
	if whole.Document == nil {
		return nil, message.Errorf(message.Corrupt, "a record in the copy file does not contain the expected document")
	}
	return whole.normalize(), nil
}
