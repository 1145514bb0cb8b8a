package company

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// This file implements leases (section 10 of package message), using the table of package leases. docs/design/leases.md has the
// rules LEASE1 to LEASE7.
//
// A lease covers whole pages, and its token identifies it. An exclusive lease lets its holder write, and a write-back lease also lets
// it buffer the writes, so that it may have newer bytes than the company. A loan is the counterpart of a lease for memory that
// programs have mapped (mapping.go). Both can block a request, so the checks in this file cover both.

// LeaseEvent reports that a lease was granted or has ended.
type LeaseEvent struct {
	Lease   leases.Lease
	Ended   bool
	Message int // index in the batch of the message that caused it
}

// pagesOf returns the range of pages that n bytes at off touch. n must not be 0.
func pagesOf(off, n uint64) (first, pages uint64) {
	first = off / message.PageSize
	return first, (off+n-1)/message.PageSize + 1 - first
}

// checkWritable refuses a change of n bytes at off that a mapping, a prepared transaction or a lease forbids: LEASE2, LEASE3. The
// last argument of checkLoans, here and below, is the strongest loan that the request tolerates.
func (c *Company) checkWritable(m *message.Message, off, n uint64) *Result {
	if refused := c.checkLoans(m.Op, off, n, message.NotLent); refused != nil { // programs may not even have a copy
		return refused
	}
	return c.checkLocksAndLeases(m, off, n)
}

// checkLocksAndLeases is checkWritable without the check of mappings.
func (c *Company) checkLocksAndLeases(m *message.Message, off, n uint64) *Result {
	if refused := c.checkByteLocks(m, off, n, forChanging); refused != nil {
		return refused
	}
	if m.Token == 0 && c.leases.Len() == 0 {
		return nil
	}

	// A request with a token comes from a lease holder, and needs that lease to be valid. Any other request conflicts with every
	// lease on its pages.
	first, pages := pagesOf(off, n)
	if m.Token != 0 {
		if c.leases.MayWrite(m.Token, first, pages) {
			return nil
		}
		r := refuse(message.Fenced, "%s at %s uses lease %d, which has ended or does not allow writes to %s; nothing was changed; acquire the lease again",
			m.Op, c.cfg.Base+message.Addr(off), m.Token, c.pageText(first, pages))
		return &r
	}
	return c.checkLeases(m.Op, first, pages, func(leases.Lease) bool { return true })
}

// checkReadable refuses a read if a mapping, or a lease holder other than the reader, may have newer bytes: LEASE6.
func (c *Company) checkReadable(m *message.Message, off uint64) *Result {
	if refused := c.checkLoans(m.Op, off, m.Size, message.LentToRead); refused != nil { // programs may have read-only copies
		return refused
	}
	if c.leases.Len() == 0 {
		return nil
	}

	first, pages := pagesOf(off, m.Size)
	return c.checkLeases(m.Op, first, pages, func(l leases.Lease) bool { return l.WriteBack && l.Token != m.Token })
}

// checkLeases refuses op if the pages have a lease for which forbids returns true. The refusal lists those leases.
func (c *Company) checkLeases(op message.Op, first, pages uint64, forbids func(leases.Lease) bool) *Result {
	var conflicts []leases.Lease
	for l := range c.leases.Overlapping(first, pages) {
		if forbids(l) {
			conflicts = append(conflicts, l)
			if len(conflicts) == leases.MaxConflicts {
				break
			}
		}
	}

	if len(conflicts) == 0 {
		return nil
	}
	return c.leaseConflict(op, first, pages, conflicts)
}

// leaseConflict returns the refusal for an operation on pages that other leases cover. conflicts must not be empty.
func (c *Company) leaseConflict(op message.Op, first, pages uint64, conflicts []leases.Lease) *Result {
	l := conflicts[0]
	more := ""
	if n := len(conflicts) - 1; n > 0 {
		more = fmt.Sprintf(", and %d more", n)
	}
	r := refuse(message.Leased, "%s of %s is blocked: node %s holds lease %d%s; nothing was changed; release the lease or wait for it to expire",
		op, c.pageText(first, pages), l.Node, l.Token, more)
	r.Address = c.pageAddr(first)
	r.Size = pages * message.PageSize
	for _, l := range conflicts {
		r.Leases = append(r.Leases, c.leaseMessage(l))
	}
	return &r
}

func (c *Company) leaseMessage(l leases.Lease) message.Lease { return l.Message(c.cfg.ID, c.cfg.Base) }

func (c *Company) pageText(first, pages uint64) string {
	if pages == 1 {
		return "the page at " + c.pageAddr(first).String()
	}
	return fmt.Sprintf("the %d pages at %s", pages, c.pageAddr(first))
}

func (c *Company) pageAddr(page uint64) message.Addr {
	return c.cfg.Base + message.Addr(page*message.PageSize)
}

// checkTerm refuses a request that the leader of an earlier term decided: LEASE4.
func (c *Company) checkTerm(m *message.Message) *Result {
	if m.Term >= c.leader.term {
		return nil
	}
	r := refuse(message.Fenced, "%s was sent by the leader of term %d, but node %s now leads company %s in term %d; nothing was changed; send the request to that node",
		m.Op, m.Term, c.leader.node, c.cfg.ID, c.leader.term)
	return &r
}

// grant applies LEASE, which asks for the pages of m.Size bytes at m.Address. The bytes must be within one block, so every leased
// page has live data. Size 0 means the rest of the block. m.Final is the node that will hold the lease, m.Value is its session,
// and m.Length is the duration in milliseconds.
func (c *Company) grant(e *entry, m *message.Message) Result {
	if refused := c.checkTerm(m); refused != nil {
		return *refused
	}
	off, _, refused := c.locate(m, max(m.Size, 1)) // checks that the bytes are allocated
	if refused != nil {
		return *refused
	}
	size := m.Size
	if size == 0 {
		r, _ := c.recordContaining(m.Address)
		size = c.backed(r) - uint64(m.Address-c.addr(r.at))
	}

	want := leases.Lease{
		Exclusive: m.Flags&message.Exclusive != 0,
		WriteBack: m.Flags&message.WriteBack != 0,
		Node:      m.Final,
		Session:   m.Value,
		Length:    m.Length,
	}
	want.First, want.Pages = pagesOf(off, size)

	// The lease conflicts with every lock of a prepared transaction in its pages, even if it is only for reading: CHANGE2.
	if refused := c.checkByteLocks(m, want.First*message.PageSize, want.Pages*message.PageSize, forChanging); refused != nil {
		return *refused
	}
	maxLoan := message.LentToRead // the strongest loan to a mapping that the lease tolerates
	if want.Exclusive {
		maxLoan = message.NotLent
	}
	if refused := c.checkLoans(m.Op, off, size, maxLoan); refused != nil {
		return *refused
	}
	if want.Length == 0 {
		want.Length = message.DefaultLease
	}

	// The attempt can also end leases, such as those of the node's earlier sessions. They are reported even if it fails.
	out := c.leases.GrantWeighted(e.index, want, e.Weight)
	for _, l := range out.Ended {
		e.Leases = append(e.Leases, LeaseEvent{Lease: l, Ended: true, Message: e.message})
	}
	if out.Code != message.Done {
		return c.leaseRefusal(m, want, out)
	}

	e.Leases = append(e.Leases, LeaseEvent{Lease: out.Lease, Message: e.message})
	x := Result{
		Address: c.pageAddr(want.First),
		Size:    want.Pages * message.PageSize,
		Token:   out.Lease.Token,
		Length:  out.Lease.Length,
	}
	c.log(e, m, x.Address, x.Size)
	return x
}

// leaseRefusal explains why the lease table did not grant the lease want.
func (c *Company) leaseRefusal(m *message.Message, want leases.Lease, out leases.Outcome) Result {
	at := c.pageText(want.First, want.Pages)
	switch out.Code {
	case message.Leased:
		return *c.leaseConflict(m.Op, want.First, want.Pages, out.Conflicts)
	case message.Busy:
		return refuse(message.Busy, "company %s has reached its limit of %d leases; nothing was changed; release some leases",
			c.cfg.ID, c.leases.Len())
	}

	// Without a conflicting lease, the request itself is invalid. Otherwise the obstacle is a lease of the same node: one of a
	// later session, one that the new lease would not cover, or one that allows more than the new lease.
	if len(out.Conflicts) == 0 {
		return *wrong("a lease of %d ms for node %s on %s cannot be", want.Length, want.Node, at)
	}
	l := out.Conflicts[0]
	if out.Code == message.Fenced {
		return refuse(message.Fenced, "session %d of node %s has ended: session %d holds lease %d; nothing was changed",
			want.Session, want.Node, l.Session, l.Token)
	}
	if !want.Covers(l.First, l.Pages) {
		return *wrong("node %s has a lease already, with token %d, on %s; what was asked for, %s, meets it and does not cover it: give it back first, or ask for all of it",
			l.Node, l.Token, c.pageText(l.First, l.Pages), at)
	}
	return *wrong("node %s has a lease with token %d on %s, under which it may do more than under the one asked for; give it back first",
		l.Node, l.Token, c.pageText(l.First, l.Pages))
}

// release applies RELEASE, which has two forms. With m.Token, it ends that lease, which must belong to node m.Final if that is
// set. Without, it ends all leases that node m.Final holds in sessions up to m.Value. Releasing an ended lease succeeds.
func (c *Company) release(e *entry, m *message.Message) Result {
	if m.Token != 0 {
		if l, ok := c.leases.Get(m.Token); ok && m.Final != message.NoNode && m.Final != l.Node {
			return *wrong("the lease with token %d is of node %s; node %s cannot give it back", m.Token, l.Node, m.Final)
		}
		return c.endLease(e, m)
	}

	all := c.leases.EndAll(m.Final, m.Value)
	for _, l := range all {
		c.leaseEnded(e, m, l)
	}
	return Result{Value: uint64(len(all))}
}

// expire applies EXPIRE. It ends the lease Token, which the leader has timed out: LEASE7.
func (c *Company) expire(e *entry, m *message.Message) Result {
	if refused := c.checkTerm(m); refused != nil {
		return *refused
	}
	return c.endLease(e, m)
}

// endLease ends the lease m.Token. The result's Value is 1 if it did, and 0 if the lease had already ended.
func (c *Company) endLease(e *entry, m *message.Message) Result {
	l, ok := c.leases.End(m.Token)
	if !ok {
		return Result{Token: m.Token}
	}
	c.leaseEnded(e, m, l)
	return Result{Address: c.pageAddr(l.First), Size: l.Pages * message.PageSize, Value: 1, Token: m.Token}
}

func (c *Company) leaseEnded(e *entry, m *message.Message, l leases.Lease) {
	e.Leases = append(e.Leases, LeaseEvent{Lease: l, Ended: true, Message: e.message})
	c.log(e, m, c.pageAddr(l.First), l.Pages*message.PageSize)
}

// Leases lists at most n leases by address and token, starting at (from, token). Only the leader knows their remaining time.
func (c *Company) Leases(from message.Addr, token uint64, n int) (out []message.Lease) {
	// first is the first page that starts at or after from.
	first := uint64(0)
	if from > c.cfg.Base {
		first = (uint64(from-c.cfg.Base) + message.PageSize - 1) / message.PageSize
	}
	for l := range c.leases.From(first, token) {
		if len(out) >= n {
			break
		}
		out = append(out, c.leaseMessage(l))
	}

	// A mapping that programs are using (it is attended) is listed as a lease too.
	c.maps.Each(c.pageAddr(first), func(x *message.Mapping) bool {
		afterStart := x.Address > c.pageAddr(first) || x.Token >= token
		if x.Attended() && afterStart {
			out = append(out, c.asLease(x))
		}
		return true
	})

	slices.SortFunc(out, func(a, b message.Lease) int {
		return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Token, b.Token))
	})
	return out[:min(max(n, 0), len(out))] // the mappings may have made the list longer than n
}

// AllLeases lists all leases, so that the leader can time them.
func (c *Company) AllLeases() []leases.Lease {
	all := make([]leases.Lease, 0, c.leases.Len())
	for l := range c.leases.All() {
		all = append(all, l)
	}
	return all
}

// leaseList serves LEASES, which lists up to m.Value leases from m.Address and m.Token on. The reply's Value and Token are the
// address and token at which to continue, or 0 at the end.
func (c *Company) leaseList(m *message.Message) *message.Message {
	n := c.rowLimit(m.Value)
	all := c.Leases(m.Address, m.Token, int(n)+1) // one more than the reply holds, to learn where the list continues
	x := Result{Index: c.index}
	if uint64(len(all)) > n {
		x.Value = uint64(all[n].Address)
		x.Token = all[n].Token
		all = all[:n]
	}
	x.Size = uint64(len(all))
	a := x.Answer(m)
	a.Data = leasesJSON(all)
	return a
}

func leasesJSON(all []message.Lease) []byte {
	if len(all) == 0 {
		return []byte("[]")
	}
	data, err := json.Marshal(all)
	if err != nil { // unreachable: numbers and strings always encode
		return nil
	}
	return data
}
