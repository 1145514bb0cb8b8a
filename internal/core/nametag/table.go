package nametag

import (
	"fmt"

	"dmalloc/internal/core/ordered"
	"dmalloc/message"
)

// MaxPending is how many tags of a company can be pending at once.
const MaxPending = 1024

// Wait says why a tag is pending.
type Wait uint8

const (
	None       Wait = iota // the tag is live
	Allocating             // it was requested together with its allocation, which is invisible until then
	Naming                 // it was requested for an existing allocation
	Adopting               // it is for a name that the directory has from format 5
)

// Tag is the name of an allocation.
type Tag struct {
	Name string
	ID   uint64
	At   uint32 // the company's number for the allocation's address
	Wait Wait
}

// Pending is a tag that waits for the directory's decision.
type Pending struct {
	Tag
	Request message.Txn // the client and sequence number that get the decision as their answer
	Receipt bool        // the request asked for one
}

// Table holds the tags of a company.
type Table struct {
	tags    ordered.Tree[Tag]     // pending and live, by address
	pending ordered.Tree[Pending] // by request
	ended   ordered.Tree[Tag]     // by ID
}

// New returns an empty table.
func New() Table {
	return Table{
		tags:    ordered.New(func(a, b Tag) bool { return a.At < b.At }),
		pending: ordered.New(func(a, b Pending) bool { return a.Request.Less(b.Request) }),
		ended:   ordered.New(func(a, b Tag) bool { return a.ID < b.ID }),
	}
}

// Clone copies the table in constant time. It counts as a write.
func (t Table) Clone() Table {
	return Table{ordered.Clone(t.tags), ordered.Clone(t.pending), ordered.Clone(t.ended)}
}

// Len returns the number of pending and live tags.
func (t Table) Len() int { return t.tags.Len() }

// Full reports whether no further tag may be pending.
func (t Table) Full() bool { return t.pending.Len() >= MaxPending }

// At returns the pending or live tag of an allocation.
func (t Table) At(at uint32) (Tag, bool) { return t.tags.Get(Tag{At: at}) }

// Each calls f for the pending and live tags from an address on, until f returns false.
func (t Table) Each(from uint32, f func(Tag) bool) { ordered.AscendFrom(t.tags, Tag{At: from}, f) }

// Put stores a tag.
func (t Table) Put(x Tag) { t.tags.ReplaceOrInsert(x) }

// Begin stores a pending tag.
func (t Table) Begin(p Pending) {
	t.Put(p.Tag)
	t.pending.ReplaceOrInsert(p)
}

// PendingFor returns the pending tag that a request has created.
func (t Table) PendingFor(m *message.Message) (Pending, bool) {
	return t.pending.Get(Pending{Request: message.Txn{Client: m.Client, Seq: m.Seq}})
}

// PendingAt returns the pending tag of an allocation.
func (t Table) PendingAt(at uint32) (found Pending, ok bool) {
	ordered.Ascend(t.pending, func(p Pending) bool {
		if ok = p.At == at; ok {
			found = p
		}
		return !ok
	})
	return found, ok
}

// Pending lists the pending tags in the order of their requests.
func (t Table) Pending() (all []Pending) {
	ordered.Ascend(t.pending, func(p Pending) bool {
		all = append(all, p)
		return true
	})
	return all
}

// Confirm makes a pending tag live.
func (t Table) Confirm(p Pending) {
	t.pending.Delete(p)
	p.Wait = None
	t.Put(p.Tag)
}

// End ends the tag of an allocation, if it has one. A pending tag ends too, because the directory may have added its entry.
func (t Table) End(at uint32) {
	x, ok := t.tags.Delete(Tag{At: at})
	if !ok {
		return
	}
	if x.Wait != None {
		p, _ := t.PendingAt(at)
		t.pending.Delete(p)
	}
	t.PutEnded(x)
}

// PutEnded stores an ended tag.
func (t Table) PutEnded(x Tag) {
	x.Wait = None
	t.ended.ReplaceOrInsert(x)
}

// Ended lists at most limit ended tags, the oldest first.
func (t Table) Ended(limit int) (all []Tag) {
	ordered.Ascend(t.ended, func(x Tag) bool {
		all = append(all, x)
		return len(all) < limit
	})
	return all
}

// Forget removes an ended tag.
func (t Table) Forget(id uint64) { t.ended.Delete(Tag{ID: id}) }

// LiveOnly returns a table with only the live tags. It counts as a write.
func (t Table) LiveOnly() Table {
	live := New()
	live.tags = ordered.Clone(t.tags)
	for _, p := range t.Pending() {
		live.tags.Delete(p.Tag)
	}
	return live
}

// Describe lists all tags for people. addr converts the number of an address.
func (t Table) Describe(addr func(uint32) message.Addr) string {
	var b []byte
	t.Each(0, func(x Tag) bool {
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
