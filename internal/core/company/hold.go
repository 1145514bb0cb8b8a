package company

import (
	"dmalloc/internal/core/lease"
	"dmalloc/message"
)

// What follows is section 15 of package message: holds. While a company is held nothing in it changes, and all can be read. Who
// holds all companies and then cuts each has them as they were at one instant.
//
//	HOLD1  A held company refuses with Busy what would change it, and names the hold in the answer's Token: nothing was done, and
//	    the same request may be asked again. Leases end, leaders change, and the hold itself ends.
//	HOLD2  No lease with write-back stands in a held company, and none is granted: what a holder has absorbed is in it.
//	HOLD3  CUT is done only while the hold stands that it names, so between HOLD and CUT nothing has changed that anybody can see:
//	    transactions that were decided before, or never will be, end.
//	HOLD4  A hold ends with the CUT, with LETGO, or by the company's clock where it has an end.
//	HOLD5  What is cut has no pledge, so its bytes and keys are what a reader would get.

// hold is that nothing may change.
type hold struct {
	token uint64 // 0: there is none
	until uint64 // of the company's clock; 0: it has no end
}

// Moment is a company as it was when a hold was cut.
type Moment struct {
	Token uint64
	*Snapshot
}

// Held is the hold that stands, 0 if there is none, and for how many milliseconds of the company's clock at most; 0: until it
// is let go.
func (c *Company) Held() (token, left uint64) {
	if c.hold.until > 0 {
		left = c.hold.until - c.clock
	}
	return c.hold.token, left
}

// still refuses what would change a held company: HOLD1.
func (c *Company) still(m *message.Message) *Result {
	if c.hold.token == 0 {
		return nil
	}
	switch m.Op {
	case message.SNAP, message.TERM, message.RELEASE, message.EXPIRE:
		return nil
	case message.MAP:
		if m.Value == message.MapJoin || m.Value == message.MapExpire || m.Value == message.MapReturn {
			return nil
		}
	case message.LEASE:
		if m.Flags&message.Exclusive == 0 {
			return nil
		}
	case message.FULFIL, message.ABORT, message.OUTCOME, message.FINISH:
		if _, allocates := c.linkOf(m.Txn); !allocates {
			return nil
		}
	}
	r := refuse(message.Busy, "writes to company %s are paused for a snapshot; nothing was changed; try again shortly", c.cfg.ID)
	r.Token = c.hold.token
	return &r
}

// snap is SNAP. Length is how many transactions have to end before a CUT.
func (c *Company) snap(e *entry, m *message.Message) Result {
	is := c.hold.token != 0
	switch {
	case is && c.hold.token != m.Token:
		r := refuse(message.Busy, "another snapshot of company %s is in progress; nothing was changed; try again shortly", c.cfg.ID)
		r.Token = c.hold.token
		return r
	case m.Value == message.SnapHold && !is:
		if refused := c.checkWriteBacks(m); refused != nil {
			return *refused
		}
		c.hold = hold{token: m.Token}
		if m.Length > 0 {
			c.hold.until = c.clock + m.Length
		}
	case m.Value == message.SnapLetGo:
		c.hold = hold{}
	case !is:
		return refuse(message.Stale, "the hold of company %s has ended, so it may have changed since; nothing was done, hold it again", c.cfg.ID)
	case m.Value != message.SnapHold && c.prepared.Len() > 0: // HOLD5
		return refuse(message.Stale, "%d transactions that company %s has pledged have not ended; nothing was done, end them and hold it again", c.prepared.Len(), c.cfg.ID)
	case m.Value == message.SnapCut || m.Value == message.SnapCutHeld:
		if m.Value == message.SnapCut {
			c.hold = hold{}
		}
		cut := Moment{m.Token, c.capture()}
		cut.oneStream = e.format < 6
		e.Cuts = append(e.Cuts, cut)
		c.log(e, m, 0, 0)
	}
	e.Held = true
	return Result{Value: m.Value, Token: m.Token, Length: uint64(c.prepared.Len())}
}

// absorbed refuses a hold while somebody may have newer bytes than the company: HOLD2.
// A hold without an end is for a restore, which frees every allocation (MAP3).
func (c *Company) checkWriteBacks(m *message.Message) *Result {
	for _, x := range c.Mappings() {
		if m.Length == 0 && x.Attended() {
			return c.mappingConflict(m.Op, x, Closing)
		}
	}
	if refused := c.checkLoans(m.Op, 0, uint64(c.cfg.Limit-c.cfg.Base), message.LentToRead); refused != nil {
		return refused
	}
	return c.checkLeases(m.Op, 0, uint64(c.cfg.Limit-c.cfg.Base)/message.PageSize, func(l lease.Lease) bool { return l.WriteBack })
}
