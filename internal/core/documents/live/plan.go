package live

import (
	"bytes"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// A request is a list of items, each of which modifies one key or checks its version. A CHANGE is handled in two steps: Plan
// computes its effect without changing a document, the caller confirms that it is still the leader, and Accept applies the
// effect. The Index of a reply is the Set's clock, which is the version as of which the reply is valid.

// Change returns the index of the item that sets, removes or edits a document. ok is false unless there is exactly one, and all
// others are version checks, which is all that a Set supports.
func Change(items []message.Item) (at int, ok bool) {
	at = -1
	for i := range items {
		switch items[i].Kind {
		case message.CheckKey:
		case message.SetKey, message.DropKey, message.EditKey:
			x := &items[i]
			// A Set supports no expiry, no keys that arrive with their version from another company, and no in-place updates.
			needsLog := x.TTL != 0 || x.Deadline != 0 || x.Version != 0 || x.IsUpdate()
			if at >= 0 || needsLog {
				return 0, false
			}
			at = i
		default:
			return 0, false
		}
	}
	return at, at >= 0
}

// Step is the planned effect of a request. It has one of three forms:
//
//   - MustWait is set. There is nothing to accept, and the caller plans the request again later.
//   - Answer is set, but changes is not. The request was refused or has no effect, and Accept only remembers the reply.
//   - Answer and changes are set. Accept also gives the document its new value and version.
type Step struct {
	Answer   *message.Message // the reply; nil if MustWait is set
	MustWait bool             // the request must wait for the next write-back, which reserves versions and flushes replies
	Space    uint64           // what Set.Space may be after Accept; 0 if the step stores nothing

	doc     *doc             // nil if there is nothing to accept
	m       *message.Message // the request
	changes bool             // the document changes, as the remaining fields describe
	kind    message.ItemKind // SetKey, DropKey or EditKey
	value   []byte           // the new stored encoding
	edit    []byte           // of an EditKey, for the change feed
	version uint64           // the new version; 0 if the step removes the document
}

// Plan plans a CHANGE whose modifying item is items[at]. The document must be loaded, and the request must not be a duplicate.
// version supplies the versions of keys that are not in the Set.
func (s *Set) Plan(m *message.Message, items []message.Item, at int, version func(key []byte) uint64) Step {
	x := &items[at]
	d := s.docs[string(x.Key)]
	// Too many replies await the document's write-back. But if the company is full, waiting for one would not help.
	if d.answers.bytes >= maxUnlogged && !d.full {
		return Step{MustWait: true}
	}

	step := Step{doc: d, m: m}
	next := x.Data    // the document's new value; for an edit, the merge below replaces it
	var report []byte // for an edit: the new hash and the conflicts, which go to the client
	var mergeErr error
	// done and refuse complete the step with its reply.
	done := func(version uint64) Step {
		a := m.Answer(message.Done, "")
		reply := message.ChangeReply{Applied: true, Version: version}
		a.Data = report
		a.Index = s.clock
		if report != nil {
			reply.HasHash = true
			reply.Hash = document.ReportHash(report)
		}
		message.Set(a, reply)
		step.Answer = a
		return step
	}
	refuse := func(a *message.Message) Step {
		step.Answer = a
		return step
	}

	// Merge an edit before the checks, to recognize a duplicate. An error of the merge is reported only if the checks hold.
	if x.Kind == message.EditKey {
		next, report, mergeErr = document.Merge(d.value, d.version, x.Data)
		if mergeErr == nil && next == nil { // a duplicate edit, whose checks held when it was first applied
			return done(d.version)
		}
	}

	// Evaluate the checks. The Value of a CheckKey is the version that the key must have, or ExistingVersion if any will do.
	for i := range items {
		y := &items[i]
		if y.Kind != message.CheckKey {
			continue
		}
		current := s.versionOf(y.Key, version)
		holds := current == y.Value || (y.Value == message.ExistingVersion && current != 0)
		if !holds {
			a := m.Answer(message.Conflict, "a key was modified after the transaction read it; nothing was changed; read it again")
			a.Index = s.clock
			message.Set(a, message.CheckFailure{Check: uint64(i + 1)}) // names the failed item, counted from 1
			return refuse(a)
		}
	}

	switch {
	case mergeErr != nil:
		return refuse(m.Fail(mergeErr))
	case x.Kind == message.DropKey && d.version == 0: // the document does not exist
		return done(0)
	case d.full && x.Kind != message.DropKey: // the document's last write-back found no space; a removal needs none
		return refuse(m.Answer(message.OutOfMemory, "the document's company is out of space; nothing was changed; delete other documents, free allocations or add nodes"))
	case s.Left() == 0: // the reserved versions are used up
		return Step{MustWait: true}
	}

	// The document changes. A removal leaves step.version 0, but it too advances the clock, which orders the change feed.
	step.changes = true
	step.kind = x.Kind
	step.value = next
	if x.Kind != message.DropKey {
		step.version = s.clock + 1
		step.Space = company.SpaceForValues(s.waiting + s.sending + footprint(next)) // the dirty values, and the new one
	}
	if x.Kind == message.EditKey {
		step.edit = x.Data
	}
	done(step.version)              // sets step.Answer
	step.Answer.Index = s.clock + 1 // the clock after Accept
	return step
}

// versionOf returns the version of a key from the Set or, if it is not cached, from uncached.
func (s *Set) versionOf(key []byte, uncached func(key []byte) uint64) uint64 {
	version, _, known := s.Get(key)
	if !known {
		return uncached(key)
	}
	return version
}

// Accept applies the step that Plan has just returned. It returns the row for the change feed, or nil if nothing changed.
func (s *Set) Accept(step *Step) *message.FeedRow {
	if step.doc == nil {
		return nil
	}
	s.remember(step.doc, step.m, step.Answer) // also a refusal, so that a retry gets the same reply (LIVE4)
	if !step.changes {
		return nil
	}

	s.clock++
	r := &message.FeedRow{
		Key:     []byte(step.doc.key),
		Index:   s.clock,
		Version: step.version,
		Before:  step.doc.version,
		Edit:    step.edit,
	}
	if step.kind != message.EditKey {
		step.value = bytes.Clone(step.value) // it aliases the request, whereas the value of an edit was built by Merge
	}
	s.update(step.doc, step.version, step.value)
	return r
}

// Look answers a LOOK that only checks versions. The Value of each item is the version that its key must have, or 0 if the key
// must not exist. version supplies the versions of keys that are not in the Set.
func (s *Set) Look(m *message.Message, items []message.Item, version func(key []byte) uint64) *message.Message {
	expectsAbsentKey := slices.ContainsFunc(items, func(x message.Item) bool { return x.Value == 0 })
	for i := range items {
		if s.versionOf(items[i].Key, version) != items[i].Value {
			a := m.Answer(message.Conflict, "a key was modified after it was read; read it again")
			a.Index = s.clock
			message.Set(a, message.CheckFailure{Check: uint64(i + 1)})
			return a
		}
	}

	a := m.Answer(message.Done, "")
	// An equal version proves that a key is unchanged. But an absent key may have been created and removed in between, so the
	// reply says as of which version it was absent.
	if expectsAbsentKey {
		a.Index = s.clock
	}
	return a
}
