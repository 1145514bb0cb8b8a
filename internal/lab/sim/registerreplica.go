package sim

import (
	"maps"
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// storedRegister is a replica's copy of one register.
type storedRegister struct {
	tag   message.Tag
	value []byte
}

// registerReplica is a node's share of the registers. It models what package quorum does around registers.Replica.
//
//	on disk    the replica's configuration, and the stored registers
//	in memory  puts that wait for the next sync, and are acknowledged after it
type registerReplica struct {
	n       *node
	replica registers.Replica
	disk    map[message.RegisterID]storedRegister
	pending []pendingPut
}

// pendingPut is a value that is not on disk yet.
type pendingPut struct {
	q     registers.Request
	reply func(registers.Reply)
}

func newRegisterReplica(n *node, self message.Member, c message.Registers) *registerReplica {
	return &registerReplica{n: n, replica: registers.Replica{Self: self, Config: c.Clone()}, disk: map[message.RegisterID]storedRegister{}}
}

// stop discards what is not on disk.
func (k *registerReplica) stop() { k.pending = nil }

// adopt installs a newer configuration. Some time after a membership change completes, the replica deletes the registers that it no
// longer stores.
func (k *registerReplica) adopt(c message.Registers) {
	if !k.replica.Adopt(c) {
		return
	}
	w := k.n.w
	w.say(aboutRegisters, "register replica %s adopts epoch %d", k.replica.Self, c.Epoch)
	if len(c.Next) == 0 {
		k.n.later(100+w.rng.Int64N(200), k.sweep)
	}
}

func (k *registerReplica) sweep() {
	c := k.replica.Config
	if len(c.Next) > 0 {
		return
	}
	maps.DeleteFunc(k.disk, func(id message.RegisterID, _ storedRegister) bool {
		return !slices.Contains(registers.Groups(k.n.w.replicasOf(c, id)).Members(), k.replica.Self)
	})
}

// handle serves a request.
func (k *registerReplica) handle(q registers.Request, reply func(registers.Reply)) {
	w := k.n.w
	w.trace(5, uint64(w.now), uint64(q.To.Node), uint64(q.Kind), q.ID.Seq, q.ID.Phase, q.Tag.TS)
	judge := k.replicaFor(q)
	switch judge.Decide(q) {
	case registers.Show:
		x := k.disk[q.Register]
		reply(judge.ReadReply(q, x.tag, uint64(len(x.value)), x.value))
	case registers.Store:
		if k.pending = append(k.pending, pendingPut{q, reply}); len(k.pending) == 1 {
			k.syncSoon()
		}
	default:
		reply(judge.Refused(q))
	}
}

// replicaFor returns the replica that validates q. With the planted bug noFence, it accepts any epoch.
func (k *registerReplica) replicaFor(q registers.Request) *registers.Replica {
	if k.n.w.cfg.planted == noFence {
		return &registers.Replica{Self: k.replica.Self, Config: message.Registers{Epoch: q.Epoch, Members: []message.Member{k.replica.Self}}}
	}
	return &k.replica
}

func (k *registerReplica) syncSoon() {
	w := k.n.w
	long := int64(6)
	if w.has(SlowSync) {
		long = 150
	}
	k.n.later(1+w.rng.Int64N(long), k.sync)
}

// sync writes the pending puts to disk and then acknowledges them.
func (k *registerReplica) sync() {
	pending := k.pending
	k.pending = nil
	for _, p := range pending {
		id := p.q.Register
		if had, ok := k.disk[id]; !ok || p.q.Tag.Compare(had.tag) > 0 {
			k.disk[id] = storedRegister{p.q.Tag, p.q.Value}
		}
		if w := k.n.w; w.cfg.Tell {
			x := k.disk[id]
			w.say(id.String(), "register replica %s received tag %s and has value %d with tag %s on disk", k.replica.Self, p.q.Tag, decodeWord(x.value), x.tag)
		}
		p.reply(k.replicaFor(p.q).Acknowledged(p.q))
	}
}

// list returns the registers on disk, in order.
func (k *registerReplica) list() []registers.Entry {
	var rows []registers.Entry
	for i := range numRegisters {
		if x, ok := k.disk[registerAt(i)]; ok {
			rows = append(rows, registers.Entry{Register: registerAt(i), Tag: x.tag, Size: uint64(len(x.value))})
		}
	}
	return rows
}
