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
	lies bool

	trust    *signed.Trust
	records  [registers]signed.Record
	promises [registers]signed.Promises
}

func (r *replica) learn() { r.trust = r.w.trust }

func (r *replica) judge() signed.Replica {
	return signed.Replica{Trust: r.trust, Self: r.self, Key: r.key}
}

// answer handles a request as an honest replica.
func (r *replica) answer(q *signed.Request) (a signed.Reply, err error) {
	j, at := r.judge(), q.Register.Address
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
	default:
		if r.promises[at], err = j.Promise(q, r.promises[at]); err != nil {
			return a, err
		}
		a = j.Permitted(q)
	}
	r.w.adversary.observe(q, a)
	return a, nil
}
