package sim

import (
	"encoding/binary"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

func encodeWord(value uint64) []byte { return binary.LittleEndian.AppendUint64(nil, value) }

// decodeWord returns the first word of value, or 0 if value is too short.
func decodeWord(value []byte) uint64 {
	if len(value) < 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(value)
}

// quorumRun drives one operation on a register, as package client does. The protocol itself is in registers.Operation, which
// does no I/O. It first asks a quorum of replicas for their values (Get), and then stores a value at a quorum (Put). A read
// needs the second phase only to write back a value that not enough replicas have.
type quorumRun struct {
	s        *session
	op       *registers.Operation
	write    bool
	until    int64 // the deadline
	finished bool
	end      func(value uint64, ok bool) // ok is false when the client gave up
}

// runRegister writes value to a register, or reads the register if value is 0.
func (s *session) runRegister(id message.RegisterID, value uint64, timeout int64, end func(uint64, bool)) *quorumRun {
	s.writes++ // numbers all of the session's register operations, including reads
	call := registers.Call{
		ID:       registers.OpID{Client: s.id, Seq: s.writes},
		Register: id,
		Epoch:    s.config.Epoch,               // numbers the configuration, which lists the registers' members
		Groups:   s.w.replicasOf(s.config, id), // the register's replicas; during a membership change, both old and new ones
	}
	r := &quorumRun{s: s, until: s.w.now + timeout, end: end, write: value != 0}
	if r.write {
		r.op = registers.NewWrite(call, s.id, s.writes, encodeWord(value))
	} else {
		r.op = registers.NewRead(call)
	}

	s.run = r // so that follow can restart it
	r.send(r.op.Start())
	r.resendLater()
	return r
}

// send sends requests to the replicas, and ends the run if the operation is done. During faults, if there are more than two
// requests, it withholds some until the next resend, so that replicas receive them at very different times.
func (r *quorumRun) send(out []registers.Request) {
	w := r.s.w
	for _, q := range out {
		if len(out) > 2 && !w.faultFree && w.oneIn(6) {
			continue
		}
		w.askRegisterReplica(q, r.onReply)
	}

	// The planted bug noWriteBack returns a read's value without waiting for the write-back.
	_, kind := r.op.Phase()
	writesBack := !r.write && kind == registers.Put && len(out) > 0
	if w.cfg.planted == noWriteBack && writesBack && !r.op.Done() {
		r.finish(decodeWord(out[0].Value), true)
		return
	}

	if r.op.Done() {
		x := r.op.Result()
		if x.Err != nil {
			w.fail("SIM9", r.op.Register().String(), "an operation on %s failed: %v", r.op.Register(), x.Err)
		}
		r.finish(decodeWord(x.Value), true)
	}
}

// askRegisterReplica sends a request and delivers the reply to hear.
func (w *world) askRegisterReplica(q registers.Request, hear func(registers.Reply)) {
	w.sendTo(q.To.Node, func(n *node) {
		n.registers.handle(q, func(a registers.Reply) { w.transmit(func() { hear(a) }) })
	})
}

func (r *quorumRun) finish(value uint64, ok bool) {
	if r.finished {
		return
	}
	r.finished = true
	r.s.w.trace(traceRegisterResult, uint64(r.s.w.now), value)
	r.end(value, ok)
}

// onReply advances the operation. A rejection means that the client or the replica has an old configuration, which is then updated.
func (r *quorumRun) onReply(a registers.Reply) {
	w := r.s.w
	switch {
	case r.finished || r.s.closed: // the run has ended or the client has crashed, so ignore the reply
	case !a.Rejected:
		_, before := r.op.Phase() // the phases are compared only for the statistics
		out := r.op.Step(a)       // the next requests, if the reply has completed a phase
		_, after := r.op.Phase()
		if !r.write && before == registers.Get && after == registers.Put {
			w.count(statReadWroteBack)
		}
		r.send(out)
	case a.Config != nil: // the replica has sent its configuration, which may be newer
		r.s.follow(*a.Config)
	case a.Epoch < r.s.config.Epoch: // the replica's configuration is older, so send it the client's
		c := r.s.config
		w.sendTo(a.From.Node, func(n *node) { n.registers.adopt(c) })
	}
}

// follow adopts a newer configuration, and restarts the running operation in it.
func (s *session) follow(c message.Registers) {
	if c.Epoch <= s.config.Epoch {
		return
	}
	s.config = c
	if r := s.run; !r.finished && !s.closed {
		r.send(r.op.Restart(c.Epoch, s.w.replicasOf(c, r.op.Register())))
	}
}

// resendLater periodically resends to the replicas that have not answered. It sometimes also fetches the directory, because nothing
// else would tell the client that those replicas are no longer members.
func (r *quorumRun) resendLater() {
	w := r.s.w
	w.after(30+w.rng.Int64N(60), func() {
		if r.finished || r.s.closed {
			return
		}
		if w.now > r.until {
			r.finish(0, false)
			return
		}

		if w.oneIn(3) {
			n := w.nodes[w.rng.IntN(len(w.nodes))]
			w.sendTo(n.id, func(n *node) {
				c := n.dir.Registers
				w.transmit(func() { r.s.follow(c) })
			})
		}
		r.send(r.op.Resend())
		r.resendLater()
	})
}

const numRegisters = 2 // registers that clients use

func registerAt(i int) message.RegisterID {
	return message.RegisterID{Space: message.UserSpace, Address: uint64(i)}
}
