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
	return &registerReplica{
		n:       n,
		replica: registers.Replica{Self: self, Config: c.Clone()},
		disk:    map[message.RegisterID]storedRegister{},
	}
}

// stop discards what is not on disk.
func (r *registerReplica) stop() { r.pending = nil }

// adopt installs a newer configuration. Some time after a membership change completes, the replica deletes the registers that it no
// longer stores.
func (r *registerReplica) adopt(c message.Registers) {
	if !r.replica.Adopt(c) {
		return
	}
	w := r.n.w
	w.say(aboutRegisters, "register replica %s adopts epoch %d", r.replica.Self, c.Epoch)
	if len(c.Next) == 0 { // the membership change is complete
		r.n.later(100+w.rng.Int64N(200), r.sweep)
	}
}

// sweep deletes the registers that the current configuration places elsewhere.
func (r *registerReplica) sweep() {
	c := r.replica.Config
	if len(c.Next) > 0 { // another membership change has begun
		return
	}
	maps.DeleteFunc(r.disk, func(id message.RegisterID, _ storedRegister) bool {
		members := registers.Groups(r.n.w.replicasOf(c, id)).Members()
		return !slices.Contains(members, r.replica.Self)
	})
}

// handle serves a request.
func (r *registerReplica) handle(q registers.Request, reply func(registers.Reply)) {
	w := r.n.w
	w.trace(traceRegisterRequest, uint64(w.now), uint64(q.To.Node), uint64(q.Kind), q.ID.Seq, q.ID.Phase, q.Tag.TS)

	replica := r.replicaFor(q)
	switch replica.Decide(q) {
	case registers.Show: // a valid read
		x := r.disk[q.Register]
		reply(replica.ReadReply(q, x.tag, uint64(len(x.value)), x.value))
	case registers.Store: // a valid write, which is acknowledged after the next sync
		r.pending = append(r.pending, pendingPut{q, reply})
		if len(r.pending) == 1 { // otherwise a sync is already scheduled
			r.syncSoon()
		}
	default: // such as a request of another epoch
		reply(replica.Refused(q))
	}
}

// replicaFor returns the replica that validates q. With the planted bug noFence, it accepts any epoch.
func (r *registerReplica) replicaFor(q registers.Request) *registers.Replica {
	if r.n.w.cfg.planted == noFence {
		self := r.replica.Self
		config := message.Registers{Epoch: q.Epoch, Members: []message.Member{self}}
		return &registers.Replica{Self: self, Config: config}
	}
	return &r.replica
}

func (r *registerReplica) syncSoon() {
	w := r.n.w
	maxDelay := int64(6)
	if w.has(SlowSync) {
		maxDelay = 150
	}
	r.n.later(1+w.rng.Int64N(maxDelay), r.sync)
}

// sync writes the pending puts to disk and then acknowledges them.
func (r *registerReplica) sync() {
	pending := r.pending
	r.pending = nil
	for _, p := range pending {
		id := p.q.Register
		if stored, ok := r.disk[id]; !ok || p.q.Tag.Compare(stored.tag) > 0 { // an older write is only acknowledged
			r.disk[id] = storedRegister{p.q.Tag, p.q.Value}
		}
		if w := r.n.w; w.cfg.Tell {
			x := r.disk[id]
			w.say(id.String(), "register replica %s received tag %s and has value %d with tag %s on disk",
				r.replica.Self, p.q.Tag, decodeWord(x.value), x.tag)
		}
		p.reply(r.replicaFor(p.q).Acknowledged(p.q))
	}
}

// list returns the registers on disk, in order.
func (r *registerReplica) list() []registers.Entry {
	var rows []registers.Entry
	for i := range numRegisters {
		if x, ok := r.disk[registerAt(i)]; ok {
			rows = append(rows, registers.Entry{Register: registerAt(i), Tag: x.tag, Size: uint64(len(x.value))})
		}
	}
	return rows
}
