package live

import (
	"bytes"
	"slices"

	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// Change finds the item of a CHANGE that a Set can do: the one that sets, removes or edits a document, beside checks of versions.
func Change(items []message.Item) (at int, ok bool) {
	at = -1
	for i := range items {
		switch items[i].Kind {
		case message.CheckKey:
		case message.SetKey, message.DropKey, message.EditKey:
			if at >= 0 {
				return 0, false
			}
			at = i
		default:
			return 0, false
		}
	}
	return at, at >= 0
}

// Step is what a request will do.
type Step struct {
	Answer *message.Message
	Lacks  bool // versions: there is no answer before there are more

	doc     *doc
	m       *message.Message
	kind    message.ItemKind
	value   []byte
	edit    []byte
	version uint64 // 0: it removes the document
}

// Judge says what a CHANGE will do, whose changing item is at at. The Set has the document. version is asked for what it does not have.
func (s *Set) Judge(m *message.Message, items []message.Item, at int, version func(key []byte) uint64) Step {
	x, done := &items[at], func(length uint64, data []byte) *message.Message {
		a := m.Answer(message.Done, "")
		a.Value, a.Length, a.Data, a.Index = 1, length, data, s.clock
		return a
	}
	d := s.docs[string(x.Key)]
	if said, ok := s.answers[name{m.Client, m.Seq}]; ok && x.Kind != message.EditKey { // LIVE4
		return Step{Answer: done(said, nil)}
	}
	next := x.Data
	var report []byte
	var wrong error
	if x.Kind == message.EditKey {
		next, report, wrong = document.Merge(d.value, d.version, x.Data)
		if wrong == nil && next == nil { // what is checked was so before the edit was done
			return Step{Answer: done(d.version, report)}
		}
	}
	for i := range items {
		y := &items[i]
		if y.Kind != message.CheckKey {
			continue
		}
		is, _, known := s.Get(y.Key)
		if !known {
			is = version(y.Key)
		}
		if is != y.Value {
			a := m.Answer(message.Conflict, "a key that the transaction has read has another version; nothing was done, read it again")
			a.Value, a.Index = uint64(i+1), s.clock
			return Step{Answer: a}
		}
	}
	switch {
	case wrong != nil:
		return Step{Answer: m.Fail(wrong)}
	case x.Kind == message.DropKey && d.version == 0:
		return Step{Answer: done(0, nil)}
	case d.full && len(next) > len(d.value):
		return Step{Answer: m.Answer(message.OutOfMemory, "the company of the document has no room for it; nothing was done; remove other documents or allocations, or add nodes")}
	case s.Left() == 0:
		return Step{Lacks: true}
	}
	step := Step{doc: d, m: m, kind: x.Kind, value: next}
	if x.Kind == message.DropKey {
		step.Answer = done(0, nil)
	} else {
		step.version = s.clock + 1
		step.Answer = done(step.version, report)
	}
	if x.Kind == message.EditKey {
		step.edit = x.Data
	}
	step.Answer.Index = s.clock + 1
	return step
}

// Accept does what Judge has said just before, and gives what watchers are to be told; nil: nothing has changed.
func (s *Set) Accept(step *Step) *message.FeedRow {
	if step.doc == nil {
		return nil
	}
	s.clock++
	r := &message.FeedRow{Key: []byte(step.doc.key), Index: s.clock, Version: step.version, Before: step.doc.version, Edit: step.edit}
	if step.kind != message.EditKey {
		s.remember(step.m, step.version)
		step.value = bytes.Clone(step.value) // it is the message's
	}
	s.become(step.doc, step.version, step.value)
	return r
}

// Look answers a LOOK that only checks versions.
func (s *Set) Look(m *message.Message, items []message.Item, version func(key []byte) uint64) *message.Message {
	absent := slices.ContainsFunc(items, func(x message.Item) bool { return x.Value == 0 })
	for i := range items {
		is, _, known := s.Get(items[i].Key)
		if !known {
			is = version(items[i].Key)
		}
		if is != items[i].Value {
			a := m.Answer(message.Conflict, "a key has another version; read it again")
			a.Value, a.Index = uint64(i+1), s.clock
			return a
		}
	}
	a := m.Answer(message.Done, "")
	if absent { // it may have come and gone; else its version tells
		a.Index = s.clock
	}
	return a
}
