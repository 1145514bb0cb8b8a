package sim

import (
	"slices"

	"dmalloc/message"
)

// resolveRead handles the reply to a read that met prepared transactions, as package client does.
func (c *call) resolveRead(from message.NodeID, a *message.Message) {
	doubts, err := message.ParseDoubts(a.Data[a.Size:])
	if err != nil {
		c.s.w.fail("SIM9", aboutBank, "%v", err)
	}
	c.try++ // cancels the attempt's timeout, so that no retry runs meanwhile
	c.askHomes(from, a, doubts)
}

// askHomes asks each transaction's home for its outcome. If none has committed, the value read is correct. If one has, askHomes
// commits its prepared part and reads again.
func (c *call) askHomes(from message.NodeID, a *message.Message, doubts []message.Doubt) {
	w := c.s.w
	for len(doubts) > 0 && slices.Contains(c.ended, doubts[0].Txn) {
		doubts = doubts[1:]
	}
	if len(doubts) == 0 || w.cfg.planted == homeNotAsked {
		sure := *a
		sure.Status, sure.Data = message.Done, a.Data[:a.Size]
		c.accept(from, &sure)
		return
	}
	w.count(statInDoubtRead)
	m := message.New(message.LOOK)
	m.Txn = doubts[0].Txn
	again := func() { c.attempt(from) }
	c.s.do(doubts[0].Home, m, max(c.until-w.now, 1), func(reply *message.Message, _ bool) {
		switch {
		case c.finished:
		case reply == nil:
			again()
		case reply.LookReply().State == message.TxnCommitted:
			c.s.sendAll(message.COMMITPREPARED, m.Txn, []message.CompanyID{c.company}, max(c.until-w.now, 1), func(bool) { again() })
		case reply.LookReply().State == message.TxnEnded && w.cfg.planted != noRereadAfterFinish:
			c.ended = append(c.ended, m.Txn)
			again()
		default:
			c.askHomes(from, a, doubts[1:])
		}
	})
}
