package company

import (
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// This file implements write freezes (SnapHold in section 15 of package message). A frozen company still serves reads. Freezing all
// companies and then cutting (capturing) each one yields a consistent snapshot of the heap. The steps of SNAP are SnapHold, which
// begins a freeze, SnapCapture (CUT below) or SnapCaptureHeld, and SnapRelease (LETGO below). Messages call a freeze a hold.
//
//	HOLD1  A frozen company refuses changes with Busy and the freeze's Token. They have no effect and may be retried. Leases can
//	    still end, the leader can change, and the freeze itself can end. The heaps of jobs, which a heap snapshot omits, can
//	    change too.
//	HOLD2  A frozen company has no write-back lease and grants none, so it has every write that a lease holder has accepted.
//	HOLD3  CUT succeeds only under the freeze that it names, so nothing visible changes between the freeze and CUT. Transactions can
//	    only end: those that were decided earlier, and those that will never commit.
//	HOLD4  A freeze ends with CUT, with LETGO, or when the company's clock reaches its deadline, if it has one.
//	HOLD5  A cut has no prepared transactions, so its bytes and keys are what a reader would get.

// writeFreeze is the state of a company's write freeze.
type writeFreeze struct {
	token uint64 // 0 if the company is not frozen
	until uint64 // deadline on the company's clock; 0 if there is none
}

// Moment is the snapshot that a CUT captured, with the token of its freeze.
type Moment struct {
	Token uint64
	*Snapshot
}

// Frozen returns the current freeze's token, or 0, and the milliseconds of the company's clock left until its deadline, or 0 if
// none.
func (c *Company) Frozen() (token, left uint64) {
	if c.freeze.until > 0 {
		left = c.freeze.until - c.clock
	}
	return c.freeze.token, left
}

// checkFreeze refuses a request that would change a frozen company: HOLD1.
func (c *Company) checkFreeze(m *message.Message) *Result {
	if c.freeze.token == 0 {
		return nil
	}

	// These requests are allowed, because they change nothing that a heap snapshot contains, or only end a transaction (HOLD3).
	switch m.Op {
	case message.SNAP, message.TERM, message.RELEASE, message.EXPIRE:
		return nil
	case message.MAP:
		if m.Value == message.MapJoin || m.Value == message.MapExpire || m.Value == message.MapReturn { // Value is the step
			return nil
		}
		usesPages := m.Value == message.MapLend || m.Value == message.MapSave || m.Value == message.MapChange
		if x := c.Mapping(m.Address); x != nil && x.Scratch() && usesPages { // the heap of a job, which snapshots omit
			return nil
		}
	case message.LEASE:
		if m.Flags&message.Exclusive == 0 { // a lease only for reading
			return nil
		}
	case message.COMMITPREPARED, message.ABORT, message.OUTCOME, message.FINISH:
		// A transaction that has a link would free an extent here, which is a visible change.
		if _, allocates := c.linkOf(m.Txn); !allocates {
			return nil
		}
	}

	r := refuse(message.Busy, "writes to company %s are paused for a snapshot; nothing was changed; try again shortly",
		c.cfg.ID)
	r.Token = c.freeze.token
	return &r
}

// snap applies SNAP. Its Value is the step: begin a freeze, capture the company, or release the freeze. Token identifies the freeze,
// and Length is its longest duration in milliseconds, or 0 for no limit. Repeating SnapHold during its freeze changes nothing.
func (c *Company) snap(e *entry, m *message.Message) Result {
	frozen := c.freeze.token != 0
	switch {
	case frozen && c.freeze.token != m.Token:
		r := refuse(message.Busy, "another snapshot of company %s is in progress; nothing was changed; try again shortly", c.cfg.ID)
		r.Token = c.freeze.token
		return r

	case m.Value == message.SnapHold && !frozen:
		if refused := c.checkWriteBacks(m); refused != nil {
			return *refused
		}
		c.freeze = writeFreeze{token: m.Token}
		if m.Length > 0 {
			c.freeze.until = c.clock + m.Length
		}

	case m.Value == message.SnapRelease:
		c.freeze = writeFreeze{}

	case !frozen: // a capture that comes after its freeze has ended: HOLD3
		return refuse(message.Stale, "the hold of company %s has ended, so it may have changed since; nothing was done, hold it again",
			c.cfg.ID)

	case m.Value != message.SnapHold && c.prepared.Len() > 0: // HOLD5
		return refuse(message.Stale, "%d transactions that company %s has pledged have not ended; nothing was done, end them and hold it again",
			c.prepared.Len(), c.cfg.ID)

	case m.Value == message.SnapCapture || m.Value == message.SnapCaptureHeld:
		if m.Value == message.SnapCapture { // SnapCaptureHeld leaves the company frozen
			c.freeze = writeFreeze{}
		}
		cut := Moment{m.Token, c.capture()}
		cut.oneStream = e.format < message.KeyChunksFormat // older formats store the keys inline, not as a separate tree
		e.Cuts = append(e.Cuts, cut)
		c.log(e, m, 0, 0)
	}

	e.FreezeChanged = true
	return WithView(Result{}, message.SnapReply{Step: m.Value, Token: m.Token, Prepared: uint64(c.prepared.Len())})
}

// checkWriteBacks refuses a freeze while a lease holder or a mapping may have newer bytes than the company: HOLD2. A freeze
// without a deadline (m.Length is 0) is for a restore, which frees every allocation. It is therefore also refused while any
// mapping is attended, which means that a node is still using it (MAP3).
func (c *Company) checkWriteBacks(m *message.Message) *Result {
	for _, x := range c.Mappings() {
		if m.Length == 0 && x.Attended() {
			return c.mappingConflict(m.Op, x, Closing)
		}
	}

	// In the whole window, programs may hold pages only for reading, and no lease may be a write-back lease.
	window := uint64(c.cfg.Limit - c.cfg.Base)
	if refused := c.checkLoans(m.Op, 0, window, message.LentToRead); refused != nil {
		return refused
	}
	return c.checkLeases(m.Op, 0, window/message.PageSize, func(l leases.Lease) bool { return l.WriteBack })
}
