package sim

import (
	"slices"

	"dmalloc/message"
)

// A read may meet data that a prepared transaction is about to change. Such a transaction is in doubt: only its home company
// knows whether it has committed. The reply then has the old value, followed by a list of these transactions ("doubts"), and the
// reader must ask their homes before it can use the value.

// resolveRead handles the reply to a read that met prepared transactions, as package client does.
func (c *call) resolveRead(from message.NodeID, a *message.Message) {
	doubts, err := message.ParseDoubts(a.Data[a.Size:]) // the first a.Size bytes are the value
	if err != nil {
		c.s.w.fail("SIM9", aboutBank, "%v", err)
	}
	c.try++ // the attempt's timer acts only while this number is unchanged, so no retry runs meanwhile
	c.askHomes(from, a, doubts)
}

// askHomes asks each transaction's home for its outcome. If none has committed, the value read is correct. If one has, askHomes
// commits its prepared part and reads again.
func (c *call) askHomes(from message.NodeID, a *message.Message, doubts []message.Doubt) {
	w := c.s.w
	for len(doubts) > 0 && slices.Contains(c.ended, doubts[0].Txn) { // skip those that had ended before this read was sent
		doubts = doubts[1:]
	}
	if len(doubts) == 0 || w.cfg.planted == homeNotAsked {
		final := *a
		final.Status = message.Done
		final.Data = a.Data[:a.Size] // without the list of transactions
		c.accept(from, &final)
		return
	}

	w.count(statInDoubtRead)
	m := message.New(message.LOOK) // asks for the transaction's state
	m.Txn = doubts[0].Txn
	readAgain := func() { c.attempt(from) }
	c.s.do(doubts[0].Home, m, c.timeLeft(), func(reply *message.Message, _ bool) {
		switch {
		case c.finished: // a reply to an earlier attempt has ended the call
		case reply == nil:
			readAgain()
		case reply.LookReply().State == message.TxnCommitted:
			here := []message.CompanyID{c.company}
			c.s.sendAll(message.COMMITPREPARED, m.Txn, here, c.timeLeft(), func(bool) { readAgain() })
		case reply.LookReply().State == message.TxnEnded && w.cfg.planted != noRereadAfterFinish:
			// The transaction was aborted, or it has committed everywhere since the read. Only another read can tell which.
			c.ended = append(c.ended, m.Txn)
			readAgain()
		default: // the transaction has not committed, so it does not affect the value
			c.askHomes(from, a, doubts[1:])
		}
	})
}

// timeLeft returns the time until the call's deadline, but at least 1.
func (c *call) timeLeft() int64 { return max(c.until-c.s.w.now, 1) }
