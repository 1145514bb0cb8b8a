package company

import (
	"bytes"

	"dmalloc/block"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file implements section 25 of package message: batches. A BATCH carries many small changes of one kind, and a GATHER many
// small reads. Each is an element, and the message's Value is the operation that all of its elements stand for. An element that
// cannot be served at once is skipped, and the client sends it again as a single request.
//
//	BATCH1  An element that is applied has the same effect as its single request. One that is skipped has none.
//	BATCH2  The stored reply says exactly which elements were applied, and with what results.

func (Config) checkBatch(m *message.Message) *Result {
	if !message.Batchable(m.Op, m.Value) {
		return wrong("%s does not support elements of kind %d", m.Op, m.Value)
	}

	var x message.Element
	all := m.Elements()
	n := 0
	for all.Next(&x) {
		n++
	}
	if err := all.Err(); err != nil {
		return wrong("element %d of the batch is invalid: %v", n+1, err)
	}
	if n == 0 || n > message.MaxElements {
		return wrong("the batch has %d elements, but must have between 1 and %d", n, message.MaxElements)
	}
	return nil
}

// batch applies the elements of a BATCH in order. r.Value counts the elements that were examined.
//
// To keep the reply short, it lists the applied elements as ranges: consecutive elements whose results (addresses or versions)
// are consecutive too. If five puts get the versions 70, 71, none (skipped), 72 and 73, the ranges are {First: 0, Count: 2,
// Result: 70} and {First: 3, Count: 2, Result: 72}. batch stops early when the reply has no space for another range.
func (c *Company) batch(e *entry, m *message.Message) (r Result) {
	single := message.Message{ // the request that each element stands for
		Op:    message.Op(m.Value),
		Flags: m.Flags & message.PartOf,
		Txn:   m.Txn,
		Final: message.NoNode,
	}
	var (
		x     message.Element
		puts  putter               // applies the elements if they are puts
		last  message.AppliedRange // the last range in r.Blocks, which encodes each range as a block
		next  uint64               // the result that would continue the last range
		total uint64               // the bytes of the applied elements
	)
	logLines := len(e.Log)

	for all := m.Elements(); len(r.Blocks) < message.MaxBlocks && all.Next(&x); r.Value++ {
		var one Result
		// result is what the client learns about the element: a put's version, or an allocation's address. The next element
		// continues the range if its result is greater by step.
		var result, step uint64
		switch single.Op {
		case message.CHANGE:
			one = puts.put(c, e, &x)
			result = c.tables.newest // the version that the put has just issued
			step = 1
		case message.MALLOC:
			one = c.element(e, &single, &x)
			result = uint64(one.Address)
			step = block.Footprint(one.Size)
		default: // FREE and WRITE have no result, so only a skipped element ends their range
			one = c.element(e, &single, &x)
		}
		e.Log = e.Log[:logLines] // one log line covers the whole batch
		if one.Code != message.Done {
			continue
		}

		// The batch gets the strongest acks setting among its applied elements. It starts with that of the first, because the zero
		// value, AcksDefault, is not the weakest.
		total += one.Size
		if len(r.Blocks) == 0 {
			r.Acks = one.Acks
		}
		r.Acks = strongerAcks(r.Acks, one.Acks)

		// Add the element, whose position in the batch is r.Value, to the list of ranges.
		n := len(r.Blocks)
		continuesRange := n > 0 && result == next && last.First+last.Count == r.Value
		if continuesRange {
			last.Count++
			r.Blocks[n-1] = last.Block()
		} else {
			last = message.AppliedRange{First: r.Value, Count: 1, Result: result}
			r.Blocks = append(r.Blocks, last.Block())
		}
		next = result + step
	}

	if len(r.Blocks) > 0 {
		c.log(e, m, 0, total)
	}
	if single.Op == message.MALLOC || single.Op == message.FREE {
		r.Size = total
		r.Token = e.serial
	}
	return r
}

// skipped is the result of an element that was not applied. The client sends it again as a single request.
var skipped = Result{Code: message.Retry}

// element applies a MALLOC, FREE or WRITE. It overwrites the arguments of m.
func (c *Company) element(e *entry, m *message.Message, x *message.Element) Result {
	m.Address = x.Address
	m.Size = x.Size
	m.Data = x.Data
	if m.Op == message.WRITE {
		m.Size = uint64(len(x.Data))
	}

	switch {
	case m.Op == message.MALLOC && c.cfg.checkMalloc(m) == nil:
		return c.malloc(e, m)
	case m.Op == message.WRITE && c.cfg.checkWrite(m) == nil:
		return c.write(e, m)
	case m.Op == message.FREE && c.cfg.contains(m.Address):
		// Spanning, preallocated and named allocations are skipped: freeing them involves other companies, a run or the directory.
		r, ok := c.recordContaining(m.Address)
		ordinary := ok && !r.isHome && r.mark == noMark
		if ordinary && c.Tag(m.Address) == 0 {
			return c.free(e, m)
		}
	}
	return skipped
}

// putter applies the puts of one batch. A put must first check that its table has no marker, the key that says that the table is
// dropped or read-only. The puts cannot change a marker, so consecutive puts into one table share that check.
type putter struct {
	table []byte          // the ID of the table whose marker was checked last
	open  bool            // the table accepts changes
	items [2]message.Item // scratch space, so that a put allocates nothing for its items
}

// changeRequest stands for the CHANGE that a put replaces, where only its operation matters.
var changeRequest = message.Message{Op: message.CHANGE}

// put applies one put by the same steps as Company.change, but returns skipped in place of any refusal.
func (p *putter) put(c *Company, e *entry, x *message.Element) Result {
	m := &changeRequest
	if table := x.Key[:message.TableID]; !bytes.Equal(table, p.table) {
		// A CheckKey without a version passes only if the key is absent.
		p.items[0] = message.Item{Kind: message.CheckKey, Key: slots.MarkerKey(string(table))}
		p.open = c.validateItems(e.rules, m, p.items[:1]) == nil
		p.table = table
	}

	items := p.items[:0]
	if x.Conditional {
		items = append(items, message.Item{Kind: message.CheckKey, Key: x.Key, Route: x.Route, Value: x.Version})
	}
	items = append(items, message.Item{
		Kind:  message.SetKey,
		Key:   x.Key,
		Route: x.Route,
		Value: x.Type,
		Data:  x.Data,
		TTL:   x.TTL,
	})

	if !p.open || c.redirect(m.Op, items) != nil || c.applyTime(e, m, items) != nil {
		return skipped
	}
	c.resolveExisting(e, items)
	if c.validateItems(e.rules, m, items) != nil {
		return skipped
	}

	// Allocate the space for the value. With nil, a full company makes no exception.
	places, refused := c.placeNow(e, items, nil)
	if refused != nil {
		return skipped
	}
	c.applyItems(e, m, items, places)
	return Result{Size: uint64(len(x.Data))}
}

// gather serves a GATHER on behalf of Company.Read. It does not know the time, and so also returns keys whose deadline has
// passed. GatherAt skips those.
func (c *Company) gather(m *message.Message) *message.Message {
	return c.gatherWith(m, func(single *message.Message) *message.Message {
		if single.Op == message.GET {
			return c.get(single)
		}
		if refused := c.cfg.checkRead(single); refused != nil {
			return nil
		}
		return c.read(single)
	})
}

// GatherAt serves a GATHER at the leader's time now. It skips overdue keys: EXPIRY2.
func (c *Company) GatherAt(m *message.Message, now uint64) *message.Message {
	if refused := c.cfg.checkBatch(m); refused != nil {
		return refused.Answer(m)
	}
	if renamed := c.checkNames(m); renamed != nil {
		return renamed.Answer(m)
	}
	return c.gatherWith(m, func(single *message.Message) *message.Message { return c.ReadAt(single, now) })
}

// gatherWith turns each element into a single READ or GET and passes it to read, until the reply is full. read may return nil to skip
// an element. The reply's Value counts the elements that it covers.
func (c *Company) gatherWith(m *message.Message, read func(*message.Message) *message.Message) *message.Message {
	var x message.Element
	reply := (&Result{Index: c.index}).Answer(m)
	single := message.Message{Op: message.Op(m.Value), Flags: m.Flags & (message.PartOf | message.Brief), Txn: m.Txn}
	for all := m.Elements(); all.Next(&x); reply.Value++ {
		single.Address = x.Address
		single.Size = x.Size
		single.Data = x.Key            // a GET has its key in Data,
		single.Value = uint64(x.Route) // and in Value the key's original company, if the client was redirected
		var g message.Gathered
		a := read(&single)
		if m.WantsBrief() && a != nil && (a.Omitted() || len(reply.Data) > message.ShortData) {
			reply.Omit(message.MaxData) // the exact size would cost a look at every further element
			return reply
		}
		if a != nil && a.Status == message.Done {
			g = message.Gathered{Served: true, Data: a.Data}
			if single.Op == message.GET {
				got := a.GetReply()
				g.Version = got.Version
				g.Type = max(got.Type, got.Newest) // one field carries both: Type for a key that exists, Newest for an absent one
				g.LeftMS = got.LeftMS
				g.Served = g.Version != 0 || !c.isDropped(x.Key) // skip an absent key if its whole table is dropped
			}
		}

		// Stop when the reply is full. It must cover at least one element, so a first one that is too large is skipped instead.
		if len(reply.Data)+len(g.Data)+message.ElementOverhead > message.MaxData {
			if reply.Value > 0 {
				break
			}
			g.Served = false // the element fits only into a reply of its own
		}
		reply.Data = message.AppendGathered(reply.Data, &g)
	}
	return reply
}

// batchSpace returns an upper bound on the space that a BATCH takes, by the rules that SpaceFor has for single requests.
func batchSpace(m *message.Message) (space uint64) {
	var x message.Element
	var values uint64
	for all := m.Elements(); all.Next(&x); {
		switch message.Op(m.Value) {
		case message.MALLOC:
			space += min(x.Size, message.WindowSize) + 2*message.PageSize // the extra pages allow for rounding to whole pages
		case message.CHANGE:
			values += Demand(len(x.Data))
		}
	}
	return space + SpaceForValues(values)
}
