package liars

import (
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// replica is one node's replica of the registers. Its disk writes are instantaneous.
type replica struct {
	w    *world
	self message.Member
	key  key
	lies bool // it is Byzantine, so the adversary answers in its place

	trust    *signed.Trust              // its view of the membership and the keys, which may be stale
	records  [registers]signed.Record   // the stored value of each register
	promises [registers]signed.Promises // the permits to write that it has given, for each register
}

// learn gives the replica the newest membership and keys.
func (r *replica) learn() { r.trust = r.w.trust }

// judge returns the protocol's rules for this replica, which validate requests and sign replies.
func (r *replica) judge() signed.Replica {
	return signed.Replica{Trust: r.trust, Self: r.self, Key: r.key}
}

// answer handles a request as an honest replica.
func (r *replica) answer(q *signed.Request) (a signed.Reply, err error) {
	j := r.judge()
	at := q.Register.Address // the register's number
	if err := j.Validate(q); err != nil {
		return a, err
	}

	switch q.Op {
	case message.REGSHOW:
		a = j.Shown(q, r.records[at])
	case message.REGSTORE:
		if q.Record.Tag.Compare(r.records[at].Tag) > 0 {
			r.records[at] = q.Record
		}
		a = j.Stored(q)
	default: // REGPERMIT
		r.promises[at], err = j.Promise(q, r.promises[at]) // fails if the permit would conflict with an earlier one
		if err != nil {
			return a, err
		}
		a = j.Permitted(q)
	}

	r.w.adversary.observe(q, a) // the adversary sees every reply
	return a, nil
}
