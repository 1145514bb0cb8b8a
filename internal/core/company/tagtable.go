package company

import (
	"fmt"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file stores the names of one company's allocations. They are part of the company's replicated state.
//
// A tag is one use of a name by one allocation. It goes through these states, and its ID is never reused:
//
//	pending ──▶ live ──▶ ended ──▶ forgotten
//	   └──────────────────▲
//
// A tag is pending until the directory has granted its name. An ended tag is remembered until the directory has purged its
// entry, so that no leader has to search the directory for such entries.
//
// tag.go applies the operations that change a tagTable, and stores it in snapshots. docs/design/names.md explains the
// design.

// maxPendingTags is how many tags of a company can be pending at once.
const maxPendingTags = 1024

// tagWait says why a tag is pending.
type tagWait uint8

const (
	waitNone       tagWait = iota // the tag is live
	waitAllocating                // it was requested together with its allocation, which is invisible until the name is granted
	waitNaming                    // it was requested for an existing allocation
	waitAdopting                  // it is for a name that the directory already has from format 5, which had no tags
)

// nameTag is the name of an allocation.
type nameTag struct {
	Name string
	ID   uint64
	At   uint32 // the allocation's position, as in record.at
	Wait tagWait
}

// pendingTag is a tag that waits for the directory's decision.
type pendingTag struct {
	nameTag
	Request message.Txn // the client and sequence number that get the decision as their answer
	Receipt bool        // the request asked for a receipt
}

// tagTable holds the tags of a company.
type tagTable struct {
	tags    ordered.Tree[nameTag]    // the pending and the live tags, by address
	pending ordered.Tree[pendingTag] // the pending ones again, by request, so that a retry finds its tag
	ended   ordered.Tree[nameTag]    // the ended tags, by ID
}

// newTagTable returns an empty table.
func newTagTable() tagTable {
	return tagTable{
		tags:    ordered.NewChecked(ofNames, func(a, b nameTag) bool { return a.At < b.At }, nameTag.checksum),
		pending: ordered.NewChecked(ofNames, pendingTagLess, pendingTag.checksum),
		ended:   ordered.NewChecked(ofNames, func(a, b nameTag) bool { return a.ID < b.ID }, nameTag.checksum),
	}
}

// Clone copies the table in constant time. It changes the trees' bookkeeping, so it needs exclusive access, as a write does.
func (t tagTable) Clone() tagTable {
	return tagTable{ordered.Clone(t.tags), ordered.Clone(t.pending), ordered.Clone(t.ended)}
}

// Len returns the number of pending and live tags.
func (t tagTable) Len() int { return t.tags.Len() }

// Full reports whether no further tag may be pending.
func (t tagTable) Full() bool { return t.pending.Len() >= maxPendingTags }

// At returns the pending or live tag of an allocation.
func (t tagTable) At(at uint32) (nameTag, bool) { return t.tags.Get(nameTag{At: at}) }

// Each calls f for the pending and live tags from an address on, until f returns false.
func (t tagTable) Each(from uint32, f func(nameTag) bool) {
	ordered.AscendFrom(t.tags, nameTag{At: from}, f)
}

// Put stores a tag.
func (t tagTable) Put(x nameTag) { t.tags.ReplaceOrInsert(x) }

// Begin stores a pending tag.
func (t tagTable) Begin(p pendingTag) {
	t.Put(p.nameTag)
	t.pending.ReplaceOrInsert(p)
}

// PendingFor returns the pending tag that a request has created.
func (t tagTable) PendingFor(m *message.Message) (pendingTag, bool) {
	return t.pending.Get(pendingTag{Request: message.Txn{Client: m.Client, Seq: m.Seq}})
}

// PendingAt returns the pending tag of an allocation.
func (t tagTable) PendingAt(at uint32) (found pendingTag, ok bool) {
	ordered.Ascend(t.pending, func(p pendingTag) bool {
		ok = p.At == at
		if ok {
			found = p
		}
		return !ok
	})
	return found, ok
}

// Pending lists the pending tags in the order of their requests.
func (t tagTable) Pending() (all []pendingTag) {
	ordered.Ascend(t.pending, func(p pendingTag) bool {
		all = append(all, p)
		return true
	})
	return all
}

// Confirm makes a pending tag live.
func (t tagTable) Confirm(p pendingTag) {
	t.pending.Delete(p)
	p.Wait = waitNone
	t.Put(p.nameTag)
}

// End ends the tag of an allocation, if it has one. A pending tag ends too, because the directory may have added its entry.
func (t tagTable) End(at uint32) {
	x, ok := t.tags.Delete(nameTag{At: at})
	if !ok {
		return
	}
	if x.Wait != waitNone {
		p, _ := t.PendingAt(at)
		t.pending.Delete(p)
	}
	t.PutEnded(x)
}

// PutEnded stores an ended tag.
func (t tagTable) PutEnded(x nameTag) {
	x.Wait = waitNone
	t.ended.ReplaceOrInsert(x)
}

// Ended lists at most limit ended tags, the oldest first.
func (t tagTable) Ended(limit int) (all []nameTag) {
	ordered.Ascend(t.ended, func(x nameTag) bool {
		all = append(all, x)
		return len(all) < limit
	})
	return all
}

// Forget removes an ended tag.
func (t tagTable) Forget(id uint64) { t.ended.Delete(nameTag{ID: id}) }

// LiveOnly returns a table with only the live tags. Like Clone, it needs exclusive access.
func (t tagTable) LiveOnly() tagTable {
	live := newTagTable()
	live.tags = ordered.Clone(t.tags)
	for _, p := range t.Pending() {
		live.tags.Delete(p.nameTag)
	}
	return live
}

// Describe lists all tags in readable form. addr converts a position into an address.
func (t tagTable) Describe(addr func(uint32) message.Addr) string {
	var b []byte
	t.Each(0, func(x nameTag) bool {
		b = fmt.Appendf(b, "  %s tag %d %s\n", addr(x.At), x.ID, x.Name)
		return true
	})
	for _, p := range t.Pending() {
		b = fmt.Appendf(b, "  tag %d is pending for reason %d, request %s, receipt %v\n", p.ID, p.Wait, p.Request, p.Receipt)
	}
	for _, x := range t.Ended(t.ended.Len()) {
		b = fmt.Appendf(b, "  %s tag %d %s has ended\n", addr(x.At), x.ID, x.Name)
	}
	return string(b)
}

func pendingTagLess(a, b pendingTag) bool { return a.Request.Less(b.Request) }
