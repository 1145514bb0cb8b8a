package sim

import (
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

const listPage = 2 // registers per page of a listing

// registerMover carries out a change of the registers' membership. It runs on the directory's leader, and two concurrent movers
// are harmless. The steps are:
//
//  1. Fence the old replicas: send them the new configuration, after which they refuse requests of older epochs (step).
//  2. Once enough are fenced that no old quorum can accept a write, ask them which registers they store (onAdopted).
//  3. Copy each register that moves from its old replicas to its new ones (list).
//  4. Report completion to the directory (finishIfCopied).
type registerMover struct {
	n       *node
	config  message.Registers
	adopted []message.Member                     // members that have adopted config, and so refuse requests of older epochs
	rows    map[message.Member][]registers.Entry // each member's listing
	listed  []message.Member                     // members whose listing has arrived
	copies  []*registers.Operation               // one for each register that moves; nil until enough listings have arrived
	done    bool
}

// moveRegisters advances the membership change in progress, if there is one.
func (n *node) moveRegisters() {
	c := n.dir.Registers
	if len(c.Next) == 0 { // no change is in progress; during one, Next has the new members
		n.mover = nil
		return
	}
	if n.mover == nil || n.mover.config.Epoch != c.Epoch {
		n.mover = &registerMover{n: n, config: c, rows: map[message.Member][]registers.Entry{}}
	}
	n.mover.step()
}

// step sends the configuration to all old and new members, and resends the copies' unanswered requests. The node calls it at each
// tick, which makes up for lost messages.
func (m *registerMover) step() {
	w := m.n.w
	groups := registers.Groups{m.config.Members, m.config.Next}
	for _, x := range groups.Members() {
		w.sendTo(x.Node, func(n *node) {
			n.registers.adopt(m.config)
			self := n.registers.replica.Self
			epoch := n.registers.replica.Config.Epoch
			m.n.deliver(func() { m.onAdopted(self, epoch) })
		})
	}

	for _, o := range m.copies {
		m.send(o.Resend())
	}
	m.finishIfCopied()
}

// deliver sends a reply to the node over the network.
func (n *node) deliver(do func()) { n.w.sendTo(n.id, func(*node) { do() }) }

// current reports whether this is still the node's mover, and has work left.
func (m *registerMover) current() bool { return m.n.mover == m && !m.done }

// onAdopted records that a member is in an epoch. Once enough members are fenced, it asks them to list their registers.
func (m *registerMover) onAdopted(x message.Member, epoch uint64) {
	if !m.current() || epoch != m.config.Epoch || m.copies != nil { // once copies exist, this step is over
		return
	}
	if !slices.Contains(m.adopted, x) {
		m.adopted = append(m.adopted, x)
	}
	if !m.fenced(m.adopted) {
		return
	}

	for _, x := range m.adopted {
		if slices.Contains(m.listed, x) {
			continue
		}
		m.n.w.sendTo(x.Node, func(n *node) {
			if n.registers.replica.Self == x { // the node has not lost its disk since
				rows := n.registers.list()
				m.n.deliver(func() { m.list(x, rows) })
			}
		})
	}
}

// fenced reports whether some includes enough of the old replicas of each register that moves.
func (m *registerMover) fenced(some []message.Member) bool {
	if m.n.w.cfg.planted == skipFence {
		return true
	}
	for i := range numRegisters {
		g := m.n.w.replicasOf(m.config, registerAt(i))
		moves := len(g) == 2 // it has an old and a new group of replicas
		if moves && !registers.Fenced(g[0], some) {
			return false
		}
	}
	return true
}

// list records a member's listing. Once enough have arrived, it starts to copy the registers that move.
func (m *registerMover) list(x message.Member, rows []registers.Entry) {
	if !m.current() || m.copies != nil || slices.Contains(m.listed, x) {
		return
	}
	m.listed = append(m.listed, x)
	m.rows[x] = rows
	if !m.fenced(m.listed) {
		return
	}

	w := m.n.w
	m.copies = []*registers.Operation{} // not nil, even if no register moves
	for i, r := range m.listedRegisters() {
		if g := w.replicasOf(m.config, r); len(g) == 2 { // the register moves
			// The sequence number combines the epoch and the position, so that each copy has its own ID. 1<<32 keeps it
			// apart from the numbers of a session's ordinary register operations, which count from 1.
			id := registers.OpID{Client: m.n.self.id, Seq: 1<<32 + m.config.Epoch<<8 + uint64(i)}
			call := registers.Call{ID: id, Register: r, Epoch: m.config.Epoch, Groups: g}
			m.copies = append(m.copies, registers.NewCopy(call))
		}
	}

	w.say(aboutRegisters, "node %s has fenced epoch %d with %v and copies %d registers",
		m.n.id, m.config.Epoch, m.listed, len(m.copies))
	for _, o := range m.copies {
		m.send(o.Start())
	}
	m.finishIfCopied()
}

// listedRegisters merges the listings, page by page as a real node does, and returns the registers in them.
func (m *registerMover) listedRegisters() (all []message.RegisterID) {
	lists := registers.NewLists(m.listed...)
	for {
		for _, p := range lists.Want() { // the pages that the merge needs next
			beforePage := func(e registers.Entry) bool { return e.Register.Less(p.From) }
			rows := slices.DeleteFunc(slices.Clone(m.rows[p.Member]), beforePage)
			n := min(len(rows), listPage)
			mayHaveMore := n == listPage
			lists.Add(p.Member, rows[:n], mayHaveMore)
		}
		id, tags := lists.Next()
		if tags == nil { // all listings are exhausted
			return all
		}
		all = append(all, id)
	}
}

// send sends the copies' requests. It offers each reply to all copies, which ignore those that are not theirs.
func (m *registerMover) send(out []registers.Request) {
	for _, q := range out {
		m.n.w.askRegisterReplica(q, func(a registers.Reply) {
			for _, o := range m.copies {
				if m.current() && !a.Rejected {
					m.send(o.Step(a))
				}
			}
			m.finishIfCopied()
		})
	}
}

// finishIfCopied completes the membership change once all copies are done.
func (m *registerMover) finishIfCopied() {
	unfinished := func(o *registers.Operation) bool { return !o.Done() }
	if !m.current() || m.copies == nil || slices.ContainsFunc(m.copies, unfinished) {
		return
	}

	m.done = true
	m.n.w.say(aboutRegisters, "node %s has copied the registers that move in epoch %d", m.n.id, m.config.Epoch)
	done := message.New(message.REGDONE)
	done.Value = m.config.Epoch
	m.n.self.do(0, done, backgroundTimeout, func(a *message.Message, _ bool) {
		if succeeded(a) {
			m.n.w.count(statRegistersMoved)
		}
		if m.n.mover == m { // if the report has failed, the next tick starts a new mover
			m.n.mover = nil
		}
	})
}
