package company

import (
	"fmt"
	"math"
	"slices"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file implements the company's part of section 23 of package message: the names of its allocations.
//
// The directory maps names to addresses, and the company keeps a tag for each name of one of its allocations. An entry of the
// directory counts only while its tag is live. So a free ends a name at once, without a change of the directory. A tag has four
// states:
//
//	pending    A request has asked for the name (beginTag), and has got the provisional reply Retry. The leader now asks the
//	           directory for the name.
//	live       The directory has granted the name, and a TAG entry has confirmed the tag (decideNamed).
//	ended      The directory has refused the name, a user has removed it (endTag), or the allocation was freed.
//	forgotten  The directory has purged the entry, and the company has dropped the tag (TagForget).
//
// A tag is a nameTag (tagtable.go). Its ID is the number by which the directory's entry refers to it, and At is the position of
// its allocation. Wait is waitNone for a live tag, and otherwise says why the tag is pending:
//
//	waitAllocating  a MALLOC or COMMIT has asked for the name, and its allocation is marked as unconfirmed meanwhile
//	waitNaming      the name is for an existing allocation
//	waitAdopting    the directory already has the name from format 5, which had no tags
//
//	TAG1  A tag identifies one use of a name. It is never reused, and it ends in the log entry that frees the allocation.
//	TAG2  An allocation that was requested with a name is invisible until TAG confirms it. Snapshots of the heap omit it.
//	TAG3  The entry that confirms or rejects a pending tag also stores the reply to the original request.
//	TAG4  A request with name checks is served only if all their tags exist when it is applied or read.

// tags holds the names of a company.
type tags struct {
	tagTable
	last uint64 // the greatest tag issued so far
}

func newTags() tags         { return tags{tagTable: newTagTable()} }
func (t *tags) clone() tags { return tags{t.Clone(), t.last} }

func (c *Company) nameOf(x nameTag) message.Name {
	return message.Name{Name: x.Name, Address: c.addr(x.At), Tag: x.ID}
}

// tagAt returns the pending or live tag of the allocation that starts at a.
func (c *Company) tagAt(a message.Addr) (nameTag, bool) {
	if !c.cfg.contains(a) || c.addr(c.at(a)) != a { // outside the window, or not aligned as an allocation is
		return nameTag{}, false
	}
	return c.tags.At(c.at(a))
}

// Tag returns the tag of the allocation that starts at a, or 0 if it has none.
func (c *Company) Tag(a message.Addr) uint64 {
	x, _ := c.tagAt(a)
	return x.ID
}

// Names lists at most limit live names in address order, from an address of the company on.
func (c *Company) Names(from message.Addr, limit int) (all []message.Name) {
	c.tags.Each(c.at(from), func(x nameTag) bool {
		if n := c.nameOf(x); x.Wait == waitNone && n.Address >= from { // c.at rounds down, so the first tag may be below from
			all = append(all, n)
		}
		return len(all) < limit
	})
	return all
}

// PendingNames lists the tags that wait for the directory. The leader completes them.
func (c *Company) PendingNames() (all []message.Name) {
	for _, p := range c.tags.Pending() {
		all = append(all, c.nameOf(p.nameTag))
	}
	return all
}

// EndedNames reports one batch of the ended tags whose entries the directory may still have, so that it can purge them. The report's
// Fence says which tags may still claim a name: the pending ones, and those that have not been issued yet.
func (c *Company) EndedNames() message.NameReport {
	r := message.NameReport{Company: c.cfg.ID, Fence: message.TagFence{Index: c.index, Last: c.tags.last}}
	for _, x := range c.tags.Ended(message.MaxNameBatch) {
		r.Names = append(r.Names, c.nameOf(x))
	}
	for _, p := range c.tags.Pending() {
		r.Fence.Pending = append(r.Fence.Pending, p.ID)
	}
	return r
}

// hasName reports whether a MALLOC or COMMIT asks for a name. Older formats ignore the data of these operations.
func hasName(e *entry, m *message.Message) bool {
	return len(m.Data) > 0 && e.rules.namedAllocations
}

// admitNamed returns nil if a request may get a tag for the name in m.Data. Otherwise it returns the request's result: the name
// is invalid, an earlier attempt already has a pending tag, or too many tags are pending.
func (c *Company) admitNamed(m *message.Message) *Result {
	if m.Client == (message.ClientID{}) || message.CheckName(string(m.Data)) != nil {
		return wrong("%s has an invalid name or no client ID; a named allocation needs both", m.Op)
	}
	if p, ok := c.tags.PendingFor(m); ok {
		r := c.awaitName(p.At)
		return &r
	}
	if c.tags.Full() {
		r := refuse(message.Busy, "company %s has reached its limit of %d allocations with pending names; nothing was changed; try again",
			c.cfg.ID, maxPendingTags)
		return &r
	}
	return nil
}

// prepareNamed stores r, with its link t if that is not nil, as an invisible allocation (TAG2), and issues its pending tag.
func (c *Company) prepareNamed(e *entry, m *message.Message, r record, t *txnLink) Result {
	r.mark = unconfirmed
	c.insertRecord(r, t)
	e.Changed = append(e.Changed, c.addr(r.at))
	return c.beginTag(e, m, r.at, waitAllocating)
}

// beginTag issues a pending tag for the name in m. A tag is at least the index of its log entry. Log indexes keep growing across
// a restore, so tags do too.
func (c *Company) beginTag(e *entry, m *message.Message, at uint32, why tagWait) Result {
	c.tags.last = max(c.tags.last+1, e.index)
	c.tags.Begin(pendingTag{
		nameTag: nameTag{Name: string(m.Data), ID: c.tags.last, At: at, Wait: why},
		Request: message.Txn{Client: m.Client, Seq: m.Seq},
		Receipt: m.Flags&message.Receipt != 0,
	})
	return c.awaitName(at)
}

// awaitName is the provisional reply to a named request. Retry is never stored, so the final reply can take its place.
func (c *Company) awaitName(at uint32) Result {
	x, _ := c.tags.At(at)
	r := refuse(message.Retry, "the allocation is waiting for the directory to confirm the name %s; try again", x.Name)
	r.Address = c.addr(at)
	return WithView(r, message.AllocReply{Tag: x.ID})
}

// tagStep applies TAG. Its Value is the step:
//
//	TagIssue   begins to name an existing allocation
//	TagAdopt   does the same for a name that the directory already has from format 5, which had no tags
//	TagDecide  confirms or rejects a pending tag; Status is the directory's answer
//	TagEnd     removes a name
//	TagForget  drops the ended tags that the directory has purged
func (c *Company) tagStep(e *entry, m *message.Message) Result {
	if refused := c.cfg.checkAddress(m); refused != nil {
		return *refused
	}

	// The first two steps issue a tag. The others refer to existing tags, and must first pass the third case, which is a guard.
	switch {
	case m.Value == message.TagIssue:
		return c.issueTag(e, m, waitNaming)
	case m.Value == message.TagAdopt:
		return c.issueTag(e, m, waitAdopting)
	case m.NameStep().Generation != message.GenerationOf(e.index):
		// A restore brings back tags that had ended, so a step from before it is refused. Each restore begins a generation, and
		// a log index has the generation in its high bits.
		return refuse(message.Stale, "company %s was restored or recovered while a name was being changed; nothing was changed; try again",
			c.cfg.ID)
	case m.Value == message.TagDecide && !isTransient(m.Status): // an answer such as Busy decides nothing
		c.decideNamed(e, m)
		return Result{}
	case m.Value == message.TagEnd:
		return c.endTag(m)
	case m.Value == message.TagForget:
		purged, _ := message.ParseNames(m.Data) // an invalid list is empty
		for _, n := range purged {
			c.tags.Forget(n.Tag)
		}
		return Result{}
	}
	return *wrong("TAG has step %d with status %s, which is not defined", m.Value, m.Status)
}

// issueTag begins to name an existing allocation.
func (c *Company) issueTag(e *entry, m *message.Message, why tagWait) Result {
	if answer := c.admitNamed(m); answer != nil {
		return *answer
	}

	r, ok := c.recordContaining(m.Address)
	start := c.addr(r.at)
	x, tagged := c.tags.At(r.at)
	allocated := ok && r.state == message.Allocated && r.live() // r.live: it may belong to a user, whatever the state of its tag
	// Each case assumes that those before it do not apply.
	switch {
	case !allocated || uint64(m.Address-start) >= r.size:
		return c.nothingAt(m.Op, m.Address)
	case m.Address != start:
		return *wrong("%s is inside the allocation at %s; only a whole allocation can have a name", m.Address, start)
	case !tagged:
		return c.beginTag(e, m, r.at, why)
	case c.TagState(c.nameOf(x)) != message.TagLive:
		return refuse(message.Busy, "%s is being named or freed; nothing was changed; try again", start)
	case x.Name != string(m.Data):
		return refuse(message.Taken, "%s already has the name %s; run `name rm %s` first", start, x.Name, x.Name)
	default:
		// The allocation already has this name.
		return WithView(Result{Address: start}, message.AllocReply{Tag: x.ID})
	}
}

// endTag removes a name at a user's request.
func (c *Company) endTag(m *message.Message) Result {
	switch c.TagState(message.Name{Address: m.Address, Tag: m.NameStep().Tag}) {
	case message.TagEnded:
		return refuse(message.NotAllocated, "name %s does not exist; run `name ls` to list the names",
			message.Quote(string(m.Data)))
	case message.TagLive:
		c.tags.End(c.at(m.Address))
		return Result{}
	}
	return refuse(message.Busy, "%s is being named or freed; nothing was changed; try again", m.Address)
}

// decideNamed confirms a pending tag, or rejects it with the status and text of m (TAG3). Only the first decision counts.
func (c *Company) decideNamed(e *entry, m *message.Message) {
	p, ok := c.tags.PendingAt(c.at(m.Address))
	if !ok || p.ID != m.NameStep().Tag {
		return
	}

	// answer becomes the reply to the original request. It is the directory's verdict, unless a new allocation is confirmed below.
	answer := Result{Code: m.Status, Text: m.Text}
	if m.Status == message.Done {
		c.tags.Confirm(p)
	} else {
		c.tags.End(p.At)
	}

	r, _ := c.recordAt(p.At)
	switch {
	case p.Wait != waitAllocating:
		// The allocation existed before it was to be named, so it stays either way.
	case m.Status == message.Done:
		answer = c.confirmNamed(e, p, r)
	default: // the name was rejected, so the allocation is freed
		if r.isHome { // OUTCOME now reports an abort, which releases the reservations in other companies
			c.ended.add(c.linkAt(r.at).txn, c.clock)
		}
		c.removeRecord(r)
		e.Changed = append(e.Changed, c.addr(r.at))
	}

	operands := answer.View().AllocatedReply()
	operands.Tag = p.ID
	answer = WithView(answer, operands)
	answer.Index = e.index

	// Store the reply where a retry of the original request finds it, unless the client has stopped waiting for it.
	w := c.clients.touch(p.Request.Client, c.clock) // the client's window of stored replies
	if w.covers(p.Request.Seq) {
		c.clients.store(w, newStoredReply(c.cfg.ID, p.Request.Seq, &answer))
	}
}

// confirmNamed makes a pending allocation visible, and returns the reply to the request that made it.
func (c *Company) confirmNamed(e *entry, p pendingTag, r record) Result {
	c.setMark(e, r, noMark)

	// Rebuild the original request, which is not stored, for the log line and the receipt.
	request := message.Message{
		Op:     message.MALLOC,
		Client: p.Request.Client,
		Seq:    p.Request.Seq,
		Size:   r.size,
		Data:   []byte(p.Name),
	}
	answer := c.allocated(r)
	if r.isHome { // the allocation spans companies, so a COMMIT has made it
		request.Op = message.COMMIT
		message.Set(&request, message.CommitRequest{Size: r.size, HomeSize: c.backed(r)})
		answer = c.commitResult(r)
	}
	c.log(e, &request, answer.Address, r.size)
	if p.Receipt {
		answer.Leaf = c.addReceipt(e, &request, &answer)
	}
	return answer
}

// readTags serves TAGS, whose Data is a list of names. If Value is TagsState, the reply has one byte for each, its message.TagState. If
// it is TagsNames, the reply lists the live names of the given addresses.
func (c *Company) readTags(m *message.Message) *message.Message {
	asked, err := message.ParseNames(m.Data)
	if err != nil || len(asked) > message.MaxNameBatch || m.Value > message.TagsNames {
		return wrong("TAGS needs a value of 0 or 1, and a list of at most %d names", message.MaxNameBatch).Answer(m)
	}
	a := (&Result{Index: c.index}).Answer(m)
	for _, n := range asked {
		if m.Value == message.TagsState {
			a.Data = append(a.Data, byte(c.TagState(n)))
		} else if x, ok := c.tagAt(n.Address); ok && x.Wait == waitNone {
			a.Data = message.AppendName(a.Data, c.nameOf(x))
		}
	}

	// A query for the state of one tag is a client's lookup of a name. Its reply also describes the allocation.
	isLookup := m.Value == message.TagsState && len(asked) == 1
	if isLookup && message.TagState(a.Data[0]) == message.TagLive {
		c.describeNamed(a, asked[0].Address)
	}
	return a
}

// TagState reports the state of the tag that n, an entry of the directory, refers to. It is how other packages see the four states:
//
//	TagLive       live
//	TagEnded      ended or forgotten
//	TagUndecided  pending; or live, but a prepared transaction may have freed the allocation
//	TagAdopting   pending with waitAdopting. The name is already in use, so a snapshot must list it, unlike other pending names.
func (c *Company) TagState(n message.Name) message.TagState {
	x, ok := c.tagAt(n.Address)
	// TAG1 holds across a restore, but not if the cluster is started from an older copy of its data directories. It then issues the
	// same IDs again, so the name must match too, if n has one.
	otherName := n.Name != "" && n.Name != x.Name
	switch {
	case !ok || x.ID != n.Tag || otherName:
		return message.TagEnded
	case x.Wait == waitAdopting:
		return message.TagAdopting
	case x.Wait != waitNone:
		return message.TagUndecided
	}

	// The tag is live here. But a prepared transaction that frees the allocation may have committed in its home company already.
	// Such a transaction has locked the allocation's first page, and l.owner.data has its items.
	state := message.TagLive
	page := c.off(n.Address) / message.PageSize
	c.visitPageLocks(page, 1, func(l pageLock) bool {
		owner, _ := c.prepared.Get(l.owner) // checks the items
		if slices.Contains(message.FreedBy(owner.data), n.Address) {
			state = message.TagUndecided
		}
		return state == message.TagLive
	})
	return state
}

// omitPendingNames leaves only the live tags in a copy of a snapshot, and removes the unconfirmed allocations (TAG2).
func (s *Snapshot) omitPendingNames() {
	pending := s.tags.Pending()
	if len(pending) > 0 {
		s.records = ordered.Clone(s.records)
		s.links = ordered.Clone(s.links)
	}

	s.tags.tagTable = s.tags.LiveOnly()
	for _, p := range pending {
		if p.Wait == waitAllocating {
			s.records.Delete(record{at: p.At})
			s.links.Delete(&txnLink{at: p.At})
		}
	}
}

// writeTags encodes the tags in three lists: the pending and live tags by position, what else the pending ones have, and the ended
// tags. In a heap snapshot, the third list has the serials instead (serial.go).
func (s *Snapshot) writeTags(w *writer) {
	t := &s.tags
	writeTag := func(x nameTag) bool {
		w.num(uint64(x.At), x.ID)
		w.text(x.Name)
		w.mark()
		return w.err == nil
	}

	w.num(t.last, uint64(t.Len()))
	t.Each(0, writeTag)

	pending := t.Pending()
	ended := t.Ended(math.MaxInt)
	w.num(uint64(len(pending)))
	for _, p := range pending {
		w.txn(p.Request)
		w.num(uint64(p.At), uint64(p.Wait), boolToUint(p.Receipt))
	}

	w.num(uint64(len(ended)) + s.serialTags)
	for _, x := range ended {
		writeTag(x)
	}
	if s.serialTags > 0 {
		ordered.Ascend(s.records, func(r record) bool { return r.serial == 0 || writeTag(serialTag(r)) })
	}
}

// loadTags reads what writeTags wrote: the pending and live tags, which of them are pending, and the ended tags. r.num(limit,
// what) reads a number, and fails if it exceeds limit.
func (c *Company) loadTags(r *reader) {
	t := &c.tags
	readTag := func() nameTag {
		return nameTag{
			At:   uint32(r.num(min(c.maxRecords(), math.MaxUint32), "address of a tag")),
			ID:   r.num(t.last, "tag"),
			Name: r.text(message.MaxNameLen, "name"),
		}
	}

	t.last = r.num(math.MaxUint64, "last tag")
	next := uint64(0) // the lowest position that the next tag may have
	for n := r.num(c.maxRecords(), "number of tags"); n > 0 && r.err == nil; n-- {
		x := readTag()
		if uint64(x.At) < next {
			r.fail("tags are out of order")
		}
		t.Put(x)
		next = uint64(x.At) + 1
	}

	// Each pending name refers to a tag that was just loaded as live, and makes it pending again.
	var lastRequest message.Txn
	for n := r.num(maxPendingTags, "number of pending names"); n > 0 && r.err == nil; n-- {
		p := pendingTag{Request: r.txn()}
		p.nameTag, _ = t.At(uint32(r.num(math.MaxUint32, "address of a pending name")))
		why := tagWait(r.num(uint64(waitAdopting), "reason of a pending name"))
		p.Receipt = r.num(1, "receipt flag of a pending name") == 1

		// The pending names are stored in the order of their requests. Each needs a record, a tag and a reason that fits the record.
		rec, ok := c.recordAt(p.At)
		hasTag := p.ID != 0 && p.Wait == waitNone // it was loaded above, and is not listed as pending twice
		ordinary := rec.state == message.Allocated && rec.mark == noMark
		validReason := why != waitNone && (why != waitAllocating || ordinary)
		if !ok || !hasTag || !validReason || !lastRequest.Less(p.Request) {
			r.fail("the pending name %s has no allocation or is out of order", message.Quote(p.Name))
			return
		}

		p.Wait = why
		lastRequest = p.Request
		if why == waitAllocating { // the record was stored without its mark
			rec.mark = unconfirmed
			c.records.ReplaceOrInsert(rec)
			c.count-- // insertRecord counted it as a visible allocation
		}
		t.Begin(p)
	}

	lastID := uint64(0)
	for n := r.num(math.MaxUint64, "number of ended tags"); n > 0 && r.err == nil; n-- {
		x := readTag()
		if x.ID <= lastID {
			r.fail("ended tags are out of order")
		}
		if !c.loadSerialTag(r, x) {
			t.PutEnded(x)
		}
		lastID = x.ID
	}
}

// verifyTags checks TAG1 and TAG2.
func (c *Company) verifyTags() (err error) {
	c.tags.Each(0, func(x nameTag) bool {
		r, ok := c.recordAt(x.At)
		allocated := ok && r.state == message.Allocated && (r.live() || r.mark == unconfirmed)
		issued := x.ID != 0 && x.ID <= c.tags.last
		switch {
		case !allocated || !issued:
			err = defect("TAG1: tag %d at %s has no allocation, or was never issued", x.ID, c.addr(x.At))
		case (r.mark == unconfirmed) != (x.Wait == waitAllocating):
			err = defect("TAG2: tag %d and its allocation at %s disagree on whether it is confirmed", x.ID, c.addr(x.At))
		}
		return err == nil
	})
	return err
}

// describeTags is the part of String that lists tags.
func (c *Company) describeTags() string {
	if c.tags.last == 0 {
		return ""
	}
	return fmt.Sprintf("tags %d, last tag %d\n", c.tags.Len(), c.tags.last) + c.tags.Describe(c.addr)
}
