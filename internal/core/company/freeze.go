package company

import (
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// A heap snapshot must show all companies at one instant, but each company captures its state at its own pace. So the client
// first freezes them all. A frozen company serves reads and refuses changes. The client's steps are (package message, section 15):
//
//  1. It freezes every company, with the step SnapHold of SNAP. A random token identifies the freeze.
//  2. It ends the transactions that are still prepared. No home can commit one any more, so their outcomes are fixed. Those that
//     had committed belong in the snapshot, and their participants apply them now.
//  3. It has every company capture its state. SnapCapture also ends the freeze, and SnapCaptureHeld leaves it in force.
//
// SnapRelease ends a freeze without a capture. The texts of refusals are stored, and so keep older words: "hold" for freeze, and
// "pledged" for prepared.
//
//	HOLD1  A frozen company refuses changes with Busy and the freeze's Token. They have no effect and may be retried. checkFreeze
//	    lists the exceptions.
//	HOLD2  A frozen company has no write-back lease and grants none, so it has every write that a lease holder has accepted.
//	HOLD3  A capture succeeds only under the freeze that it names, so nothing visible changes between the freeze and the capture.
//	    Step 2 is no exception, because readers see a transaction from the moment that its home commits it.
//	HOLD4  A freeze ends with SnapCapture, with SnapRelease, or when the company's clock reaches its deadline, if it has one.
//	HOLD5  A capture has no prepared transactions, so its bytes and keys are what a reader would get.

// writeFreeze is the state of a company's write freeze.
type writeFreeze struct {
	token uint64 // 0 if the company is not frozen
	until uint64 // deadline on the company's clock; 0 if there is none
}

// Moment is a capture: the company's state, with the token of the freeze under which it was taken.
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

	// These requests are allowed nevertheless. A heap snapshot omits the leader, leases and mappings, so those may change.
	switch m.Op {
	case message.SNAP, message.TERM, message.RELEASE, message.EXPIRE: // the freeze itself, a new leader, and the end of a lease
		return nil
	case message.COMPARE:
		return nil
	case message.MAP: // Value is the step
		// A node joins a mapping, times out, or returns pages. None of these writes bytes, or lets a program write.
		if m.Value == message.MapJoin || m.Value == message.MapExpire || m.Value == message.MapReturn {
			return nil
		}
		// These three do change bytes, or allow it. That is harmless only in a scratch mapping, which is the heap of a parallel
		// program, because snapshots omit its bytes too.
		usesPages := m.Value == message.MapLend || m.Value == message.MapSave || m.Value == message.MapChange
		if x := c.Mapping(m.Address); x != nil && x.Scratch() && usesPages {
			return nil
		}
	case message.LEASE:
		if m.Flags&message.Exclusive == 0 { // a lease only for reading
			return nil
		}
	case message.COMMITPREPARED, message.ABORT, message.OUTCOME, message.FINISH:
		// These end transactions, for step 2 above. But ABORT, OUTCOME and FINISH also serve transactions that own an extent here,
		// through a link (spanning.go). They could then free that extent, so they must wait.
		if _, ownsExtent := c.linkOf(m.Txn); !ownsExtent {
			return nil
		}
	}

	r := refuse(message.Busy, "writes to company %s are paused for a snapshot; nothing was changed; try again shortly",
		c.cfg.ID)
	r.Token = c.freeze.token
	return &r
}

// snap applies SNAP. Its Value is the step, and Token identifies the freeze. For SnapHold, Length is the longest duration of the
// freeze in milliseconds, or 0 for no limit. The reply counts the prepared transactions, which the client must end.
//
// The switch below depends on the order of its cases, and implements this table:
//
//	step          not frozen   frozen with this token                         frozen with another
//	SnapHold      freezes      no effect: a repetition, which meets no case   Busy
//	SnapRelease   no effect    ends the freeze                                Busy
//	a capture     Stale        captures; Stale if a transaction is prepared   Busy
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

	case m.Value != message.SnapHold && c.prepared.Len() > 0: // a capture that comes too early: HOLD5
		return refuse(message.Stale, "%d transactions that company %s has pledged have not ended; nothing was done, end them and hold it again",
			c.prepared.Len(), c.cfg.ID)

	case m.Value == message.SnapCapture || m.Value == message.SnapCaptureHeld:
		if m.Value == message.SnapCapture { // SnapCaptureHeld leaves the company frozen
			c.freeze = writeFreeze{}
		}
		captured := Moment{m.Token, c.capture()}
		captured.oneStream = !e.rules.keyChunks // older formats store the keys inline, not as a separate tree
		e.Cuts = append(e.Cuts, captured)       // the owner writes it to disk
		c.log(e, m, 0, 0)
	}

	e.FreezeChanged = true
	return WithView(Result{}, message.SnapReply{Step: m.Value, Token: m.Token, Prepared: uint64(c.prepared.Len())})
}

// checkWriteBacks refuses a freeze while a lease holder or a mapping may have newer bytes than the company: HOLD2.
//
// A freeze without a deadline (m.Length is 0) is for a restore, which frees every allocation. An allocation may not be freed while
// a node has it mapped (MAP3 in mapping.go), so such a freeze is also refused while any mapping is in use (attended).
func (c *Company) checkWriteBacks(m *message.Message) *Result {
	for _, x := range c.Mappings() {
		if m.Length == 0 && x.Attended() {
			return c.mappingConflict(m.Op, x, Closing) // Closing: returning pages is not enough, the mapping must be closed
		}
	}

	// In the whole window, programs may hold pages only for reading, and no lease may be a write-back lease.
	window := uint64(c.cfg.Limit - c.cfg.Base)
	if refused := c.checkLoans(m.Op, 0, window, message.LentToRead); refused != nil {
		return refused
	}
	return c.checkLeases(m.Op, 0, window/message.PageSize, func(l leases.Lease) bool { return l.WriteBack })
}
