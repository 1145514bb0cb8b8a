package liars

import (
	"cmp"
	"fmt"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// client is an honest client. It has one operation in flight at a time.
type client struct {
	w      *world
	name   string
	key    key
	writes bool // it writes as well as reads
	left   int  // operations that it has yet to start

	trust *signed.Trust       // its view of the membership and the keys, which may be stale
	op    *signed.Operation   // in flight, or nil
	began int                 // when op began
	then  func(signed.Record) // receives the result of op
	dies  bool                // it crashes in the last round of its write
}

// next starts the next operation, if any remain.
func (c *client) next() {
	w := c.w
	c.left--
	if c.left < 0 {
		return
	}

	again := func() { w.after(w.rng.IntN(30), c.next) }
	if c.writes && w.chance(60) {
		c.dies = w.chance(15) // send acts on this
		c.write(w.register(), again)
		return
	}

	number := w.register()
	c.read(number, func(r signed.Record) {
		if r.Tag.IsZero() || !w.chance(15) {
			again()
			return
		}

		// Sometimes audit a random replica in the background, with the record that was read.
		suspects := w.trust.Groups(idOf(number)).Members()
		audit := signed.NewAudit(w.trust, idOf(number), w.nonce(), suspects[w.rng.IntN(len(suspects))], r)
		auditor := &client{w: w, name: c.name + "'s audit"}
		auditor.run(audit, nil)
		again()
	})
}

// write writes a new value to a register, and calls then when it has completed.
func (c *client) write(number int, then func()) {
	w := c.w
	value := fmt.Sprintf("%s, value %d", c.name, w.events)
	written := w.history.write(number, value, c.key.Public().Writer()) // records the call; written records the return
	w.trace("%s writes %q to register %d", c.name, value, number)

	c.trust = cmp.Or(c.trust, w.trust) // only the first operation takes the newest view; resend may update it later
	c.run(signed.NewWrite(c.trust, idOf(number), w.nonce(), c.key, []byte(value)), func(r signed.Record) {
		w.trace("%s completes the write with tag %s", c.name, r.Tag)
		written()
		c.ended(r)
		then()
	})
}

// read reads a register, and passes its record to then.
func (c *client) read(number int, then func(signed.Record)) {
	w := c.w
	seen := w.history.read(number) // records the call; seen records the result
	w.trace("%s reads register %d", c.name, number)

	c.trust = cmp.Or(c.trust, w.trust)
	c.run(signed.NewRead(c.trust, idOf(number), w.nonce()), func(r signed.Record) {
		w.trace("%s reads %q with tag %s", c.name, r.Value, r.Tag)
		seen(r)
		c.ended(r)
		then(r)
	})
}

// ended counts a completed operation, and checks LIARS2.
func (c *client) ended(r signed.Record) {
	w := c.w
	w.Operations++
	if r.Tag.TS > w.history.writes {
		w.fail("LIARS2: %s saw timestamp %d after only %d writes", c.name, r.Tag.TS, w.history.writes)
	}
}

// run drives an operation. If then is nil, the operation is an audit, which a Byzantine replica may block forever.
func (c *client) run(op *signed.Operation, then func(signed.Record)) {
	c.op = op
	c.began = c.w.now
	c.then = then
	c.send()
	c.w.after(resendIn, func() { c.resend(op) })
}

// resend repeats the current round of an operation until it completes. It checks LIARS4.
func (c *client) resend(op *signed.Operation) {
	w := c.w
	switch {
	case c.op != op || c.then == nil: // the operation is over, or is an audit
	case w.now > c.began+operationTimeout:
		w.fail("LIARS4: %s is stuck waiting for %s replies from replicas %v", c.name, op.Request().Op, op.Waiting())
	default:
		if w.chance(50) {
			c.trust = w.trust
			op.Follow(c.trust) // the client has learned the newest membership
		}
		c.send()
		w.after(resendIn, func() { c.resend(op) })
	}
}

// send sends the current request to the replicas that have not answered it.
func (c *client) send() {
	w := c.w
	op := c.op
	q := *op.Request()
	hear := func(a signed.Reply) { c.receive(op, a) }
	to := op.Waiting()
	// A client that is to crash does so when it stores its own write. Then only one replica may receive that write.
	if c.dies && q.Op == message.REGSTORE && q.Record.Writer.By == c.key.Public() {
		w.trace("%s crashes while storing %s", c.name, q.Record.Tag)
		only := w.rng.IntN(len(to)) // the one replica that it still sends the write to
		to = to[only : only+1]
		c.op = nil
	}

	w.adversary.observe(&q, signed.Reply{}) // the adversary sees every request
	for _, m := range to {
		r := w.replicas[m.Node]
		if r.lies {
			w.adversary.answer(r, &q, func(a signed.Reply) {
				w.Lies++
				w.after(1, func() { hear(a) }) // lies are never delayed or lost
			})
			continue
		}
		w.deliver(func() {
			if a, err := r.answer(&q); err == nil { // a refusal is not sent; the client resends
				w.deliver(func() { hear(a) })
			}
		})
	}
}

// receive handles a reply. When a round has ended, it starts the next one or completes the operation.
func (c *client) receive(op *signed.Operation, a signed.Reply) {
	w := c.w
	if c.op != op { // the operation is over, or the client has crashed
		return
	}

	ended := op.Step(a) // the reply has completed a round
	for _, e := range op.Evidence() {
		w.Convicted++
		if !w.checkEvidence(e) {
			w.fail("LIARS5: %s has invalid evidence against replica %s", c.name, e.Member)
		}
	}

	r, err := op.Result()
	switch {
	case !ended:
	case !op.Done():
		c.send()
	case err != nil: // an operation of an honest client must not fail
		w.fail("LIARS2: %s: %v", c.name, err)
	default:
		c.op = nil
		if c.then != nil {
			c.then(r)
		}
	}
}
