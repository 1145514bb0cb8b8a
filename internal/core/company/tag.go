package company

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"dmalloc/internal/core/ordered"
	"dmalloc/message"
)

// This file implements the company's part of section 23 of package message: the tags that tie names to allocations.
//
//	TAG1  A tag identifies one allocation. It is never reused, and it ends in the log entry that frees the allocation.
//	TAG2  An allocation that was requested with a name is invisible until TAG confirms it. Snapshots of the heap omit it.
//	TAG3  The entry that confirms or rejects such an allocation also stores the answer to the original request.

// withTags is the first format in which MALLOC and COMMIT carry a name.
const withTags = 6

// tag is the identity of an allocation that has, or once had, a name.
type tag struct {
	at uint32
	id uint64
}

// pendingName is a named allocation that waits for the directory's decision. Snapshots share it, so it is never modified.
type pendingName struct {
	tag
	request message.Txn // client and sequence number of the MALLOC or COMMIT
	name    string
	receipt bool // the request asked for one
}

// tags holds all tags of a company.
type tags struct {
	last      uint64 // the greatest tag issued so far
	byAddress ordered.Tree[tag]
	pending   ordered.Tree[*pendingName] // by request; at most message.MaxNames
}

func newTags() tags {
	return tags{
		byAddress: ordered.New(func(a, b tag) bool { return a.at < b.at }),
		pending:   ordered.New(func(a, b *pendingName) bool { return a.request.Less(b.request) }),
	}
}

func (t *tags) clone() tags {
	return tags{t.last, ordered.Clone(t.byAddress), ordered.Clone(t.pending)}
}

// issue gives the allocation a new tag. Log indexes keep growing across a restore, and so do tags.
func (t *tags) issue(e *entry, at uint32) tag {
	t.last = max(t.last+1, e.index)
	x := tag{at, t.last}
	t.byAddress.ReplaceOrInsert(x)
	return x
}

// end removes the tag of an allocation, if it has one (TAG1).
func (t *tags) end(at uint32) {
	if t.byAddress.Len() > 0 {
		t.byAddress.Delete(tag{at: at})
	}
}

func (t *tags) pendingAt(at uint32) (found *pendingName) {
	ordered.Ascend(t.pending, func(p *pendingName) bool {
		if p.at == at {
			found = p
		}
		return found == nil
	})
	return found
}

// Tag returns the tag of the allocation that starts at a, or 0 if it has none.
func (c *Company) Tag(a message.Addr) uint64 {
	if !c.cfg.inside(a) || c.addr(c.at(a)) != a {
		return 0
	}
	x, _ := c.tags.byAddress.Get(tag{at: c.at(a)})
	return x.id
}

// PendingNames lists the named allocations that wait for the directory. The leader completes them.
func (c *Company) PendingNames() (all []message.Name) {
	ordered.Ascend(c.tags.pending, func(p *pendingName) bool {
		all = append(all, message.Name{Name: p.name, Address: c.addr(p.at), Tag: p.id})
		return true
	})
	return all
}

// named reports whether a MALLOC or COMMIT asks for a name. Older formats ignore the data of these operations.
func named(e *entry, m *message.Message) bool { return len(m.Data) > 0 && e.format >= withTags }

// admitNamed returns the answer to a named request that must not allocate: it is invalid, or it has allocated already.
func (c *Company) admitNamed(m *message.Message) *Result {
	if m.Client == (message.ClientID{}) || message.CheckName(string(m.Data)) != nil {
		return wrong("%s has an invalid name or no client ID; a named allocation needs both", m.Op)
	}
	if p, ok := c.tags.pending.Get(&pendingName{request: message.Txn{Client: m.Client, Seq: m.Seq}}); ok {
		r := c.awaitName(p)
		return &r
	}
	if c.tags.pending.Len() >= message.MaxNames {
		r := refuse(message.Busy, "company %s has reached its limit of %d allocations with pending names; nothing was changed; try again", c.cfg.ID, message.MaxNames)
		return &r
	}
	return nil
}

// prepareNamed stores r as an invisible allocation (TAG2).
func (c *Company) prepareNamed(e *entry, m *message.Message, r record, t *tie) Result {
	r.mark = unconfirmed
	c.keep(r, t)
	p := &pendingName{c.tags.issue(e, r.at), message.Txn{Client: m.Client, Seq: m.Seq}, string(m.Data), m.Flags&message.Receipt != 0}
	c.tags.pending.ReplaceOrInsert(p)
	e.Changed = append(e.Changed, c.addr(r.at))
	return c.awaitName(p)
}

// awaitName is the provisional answer to a named request. Retry is never stored, so the final answer can take its place.
func (c *Company) awaitName(p *pendingName) Result {
	r := refuse(message.Retry, "the allocation is waiting for the directory to confirm the name %s; try again", p.name)
	r.Address, r.Token = c.addr(p.at), p.id
	return r
}

// tagStep applies TAG.
func (c *Company) tagStep(e *entry, m *message.Message) Result {
	if refused := c.cfg.addressed(m); refused != nil {
		return *refused
	}
	switch {
	case m.Value == message.TagIssue:
		return c.issueTag(e, m)
	case m.Value == message.TagDecide && !passes(m.Status):
		c.decideNamed(e, m)
		return Result{}
	}
	return *wrong("TAG has step %d with status %s, which is not defined", m.Value, m.Status)
}

// issueTag returns the tag of an existing allocation, and issues one if necessary.
func (c *Company) issueTag(e *entry, m *message.Message) Result {
	r, ok := c.holder(m.Address)
	start := c.addr(r.at)
	switch {
	case !ok || r.state != message.Allocated || !r.live() || uint64(m.Address-start) >= r.size:
		return c.nothingAt(m.Op, m.Address)
	case m.Address != start:
		return *wrong("%s is inside the allocation at %s; only a whole allocation can have a name", m.Address, start)
	}
	x, ok := c.tags.byAddress.Get(tag{at: r.at})
	if !ok {
		x = c.tags.issue(e, r.at)
	}
	return Result{Address: start, Token: x.id}
}

// decideNamed confirms a pending allocation, or rejects it with the status and text of m (TAG3). Only the first decision counts.
func (c *Company) decideNamed(e *entry, m *message.Message) {
	p := c.tags.pendingAt(c.at(m.Address))
	if p == nil || p.id != m.Token {
		return
	}
	c.tags.pending.Delete(p)
	r, _ := c.recordAt(p.at)
	answer := Result{Code: m.Status, Text: m.Text}
	if m.Status == message.Done {
		answer = c.confirmNamed(e, p, r)
	} else {
		if r.home { // OUTCOME now reports an abort, which releases the reservations in other companies
			c.ended.add(c.tieAt(r.at).txn, c.clock)
		}
		c.remove(r)
		e.Changed = append(e.Changed, c.addr(r.at))
	}
	answer.Index, answer.Token = e.index, p.id
	if w := c.clients.open(p.request.Client, c.clock); p.request.Seq >= w.low && p.request.Seq-w.low < MaxWindow {
		c.clients.keep(w, answerOf(c.cfg.ID, p.request.Seq, &answer))
	}
}

// confirmNamed makes a pending allocation visible, and returns the answer to the request that made it.
func (c *Company) confirmNamed(e *entry, p *pendingName, r record) Result {
	c.remark(e, r, noMark)
	request := message.Message{Op: message.MALLOC, Client: p.request.Client, Seq: p.request.Seq, Size: r.size, Data: []byte(p.name)}
	answer := Result{Address: c.addr(r.at), Size: r.size, Blocks: c.blocks(r), Acks: r.acks}
	if r.home {
		request.Op, request.Value, answer = message.COMMIT, c.backed(r), c.committed(r)
	}
	c.log(e, &request, answer.Address, r.size)
	if p.receipt {
		answer.Leaf = c.prove(e, &request, &answer)
	}
	return answer
}

// readTags answers TAGS with one message.TagState for each name.
func (c *Company) readTags(m *message.Message) *message.Message {
	var names []message.Name
	if err := json.Unmarshal(m.Data, &names); err != nil {
		return wrong("the data of TAGS is not a JSON list of names").Answer(m)
	}
	a := (&Result{Index: c.index}).Answer(m)
	for _, n := range names {
		a.Data = append(a.Data, byte(c.tagState(n)))
	}
	return a
}

func (c *Company) tagState(n message.Name) message.TagState {
	if n.Tag == 0 || c.Tag(n.Address) != n.Tag {
		return message.TagEnded
	}
	if r, _ := c.recordAt(c.at(n.Address)); r.mark == unconfirmed {
		return message.TagUndecided
	}
	// A prepared transaction that frees the allocation may have committed in its home company already.
	state, page := message.TagLive, c.off(n.Address)/message.PageSize
	ordered.AscendRange(c.locks, lock{page: page}, lock{page: page + 1}, func(l lock) bool {
		if slices.Contains(message.FreedBy(l.by.data), n.Address) {
			state = message.TagUndecided
		}
		return state == message.TagLive
	})
	return state
}

// Frees lists the addresses that m asks to free, and predicts from the current state whether it can succeed. It lists nothing for a
// repeated request, which changes nothing. The leader needs this for names that have no tag.
func (c *Company) Frees(m *message.Message) (addresses []message.Addr, possible bool) {
	if e, ok := c.clients.byID[m.Client]; ok {
		w := e.Value.(*client).w
		if _, answered := w.answers.find(m.Seq); answered || m.Seq < w.low {
			return nil, false
		}
	}
	switch m.Op {
	case message.FREE:
		return []message.Addr{m.Address}, true
	case message.FULFIL:
		if p, ok := c.pledges.Get(&pledge{txn: m.Txn}); ok {
			return message.FreedBy(p.data), true
		}
	case message.CHANGE, message.PLEDGE:
		if addresses = message.FreedBy(m.Data); len(addresses) > 0 && c.cfg.arguments(m) == nil {
			items, _ := message.ParseItems(m.Data) // arguments has checked them
			refused := c.judge(m, items)
			return addresses, !c.ended.has(m.Txn) && (refused == nil || passes(refused.Code))
		}
	}
	return nil, false
}

// omitPendingNames removes unconfirmed allocations from a copy of a snapshot (TAG2).
func (s *Snapshot) omitPendingNames() {
	pending := s.tags.pending
	if pending.Len() == 0 {
		return
	}
	s.records, s.ties, s.tags.byAddress, s.tags.pending = ordered.Clone(s.records), ordered.Clone(s.ties), ordered.Clone(s.tags.byAddress), newTags().pending
	ordered.Ascend(pending, func(p *pendingName) bool {
		s.records.Delete(record{at: p.at})
		s.ties.Delete(&tie{at: p.at})
		s.tags.end(p.at)
		return true
	})
}

func (t *tags) write(w *writer) {
	w.num(t.last, uint64(t.byAddress.Len()))
	ordered.Ascend(t.byAddress, func(x tag) bool {
		w.num(uint64(x.at), x.id)
		w.mark()
		return w.err == nil
	})
	w.num(uint64(t.pending.Len()))
	ordered.Ascend(t.pending, func(p *pendingName) bool {
		w.txn(p.request)
		w.num(uint64(p.at), truth(p.receipt))
		w.text(p.name)
		return w.err == nil
	})
}

func (c *Company) loadTags(r *reader) {
	t := &c.tags
	t.last = r.num(math.MaxUint64, "last tag")
	for n := r.num(c.cells(), "number of tags"); n > 0 && r.err == nil; n-- {
		x := tag{uint32(r.num(min(c.cells(), math.MaxUint32), "address of a tag")), r.num(t.last, "tag")}
		if top, ok := t.byAddress.Max(); ok && top.at >= x.at {
			r.fail("tags are out of order")
		}
		t.byAddress.ReplaceOrInsert(x)
	}
	for n := r.num(message.MaxNames, "number of pending names"); n > 0 && r.err == nil; n-- {
		p := &pendingName{request: r.txn()}
		at := uint32(r.num(math.MaxUint32, "address of a pending name"))
		p.receipt = r.num(1, "receipt flag of a pending name") == 1
		p.name = r.text(message.MaxNameLen, "pending name")
		p.tag, _ = t.byAddress.Get(tag{at: at})
		x, ok := c.recordAt(at)
		if top, any := t.pending.Max(); !ok || p.id == 0 || x.state != message.Allocated || x.mark != noMark || any && !top.request.Less(p.request) {
			r.fail("the pending name %s has no allocation or is out of order", message.Quote(p.name))
			return
		}
		x.mark = unconfirmed
		c.records.ReplaceOrInsert(x)
		c.count--
		t.pending.ReplaceOrInsert(p)
	}
}

// verifyTags checks TAG1 and TAG2.
func (c *Company) verifyTags() (err error) {
	hidden := 0
	ordered.Ascend(c.tags.byAddress, func(x tag) bool {
		r, ok := c.recordAt(x.at)
		switch {
		case !ok || r.state != message.Allocated || !r.live() && r.mark != unconfirmed || x.id == 0 || x.id > c.tags.last:
			err = defect("TAG1: tag %d at %s has no allocation, or was never issued", x.id, c.addr(x.at))
		case r.mark == unconfirmed:
			hidden++
		}
		return err == nil
	})
	if err == nil && hidden != c.tags.pending.Len() {
		err = defect("TAG2: %d allocations are unconfirmed, but %d names are pending", hidden, c.tags.pending.Len())
	}
	return err
}

// describeTags is the part of String that lists tags.
func (c *Company) describeTags() string {
	if c.tags.last == 0 {
		return ""
	}
	b := fmt.Appendf(nil, "tags %d, last tag %d\n", c.tags.byAddress.Len(), c.tags.last)
	ordered.Ascend(c.tags.byAddress, func(x tag) bool {
		b = fmt.Appendf(b, "  %s tag %d\n", c.addr(x.at), x.id)
		return true
	})
	ordered.Ascend(c.tags.pending, func(p *pendingName) bool {
		b = fmt.Appendf(b, "  %s waits for the name %s, request %s, receipt %v\n", c.addr(p.at), p.name, p.request, p.receipt)
		return true
	})
	return string(b)
}
