package signed

import (
	"crypto/sha256"
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// Replica validates the requests to one member, and signs its replies. It holds no data; the caller does the disk I/O.
//
// The conditions on r.Without are test hooks: a simulation sets that field to disable one safety rule, and it is zero in
// production.
type Replica struct {
	*Trust // the directory's members and keys, with the methods that sign and verify
	Self   message.Member
	Key    Key
}

// Validate returns nil if the request should be executed. Stale and Missing mean that the replica's directory or the caller's is out
// of date.
func (r Replica) Validate(q *Request) error {
	groups := r.Groups(q.Register) // the register's replicas: one group or, during a membership change, two
	serves := q.Epoch == r.Registers.Epoch && slices.Contains(groups.Members(), r.Self)
	if !serves && r.Without != Fence {
		return message.Errorf(message.Stale, "member %s is in register epoch %d, and is not a replica of %s in epoch %d",
			r.Self, r.Registers.Epoch, q.Register, q.Epoch)
	}

	switch {
	case q.Op == message.REGSTORE && r.Without != CheckStores:
		return r.Check(q.Register, &q.Record) // verifies the certificate and the value
	case q.Op == message.REGPERMIT:
		return r.validatePermit(q, groups)
	}
	return nil
}

// validatePermit checks that an admitted writer has signed the write, and that its timestamp follows a tag that a quorum has
// (SIGNED5, SIGNED7).
func (r Replica) validatePermit(q *Request, groups registers.Groups) error {
	w := &q.Write // the writer's statement; w.By is its key
	wellFormed := w.Claim == Written && w.Register == q.Register && w.Nonce == (Nonce{})
	currentEpoch := w.Tag.Op == r.Stamp() && w.Epoch == w.Tag.Op // a signed tag's Op is the epoch (SIGNED8)
	// The tag must name the writer whose key has signed. r.written verifies that signature.
	authentic := wellFormed && currentEpoch && w.Tag.Writer == w.By.Writer() && r.written(*w)
	if !authentic {
		return message.Errorf(message.Forbidden, "write to %s rejected: the writer has not signed it for epoch %d", q.Register, q.Epoch)
	}
	if err := r.MayWrite(w.By); err != nil {
		return err
	}

	// The timestamp may be at most one above the base. It may be lower, because a write that restarts keeps its timestamp, and
	// others may have written meanwhile.
	base := q.base()
	skipsAhead := w.Tag.TS-1 > base.TS
	if w.Tag.TS == 0 || (skipsAhead && r.Without != BoundTimestamps) {
		return message.Errorf(message.Forbidden,
			"write to %s rejected: timestamp %d does not follow the base timestamp %d", q.Register, w.Tag.TS, base.TS)
	}
	// The first write of a register has no base to prove.
	if base.IsZero() || r.Without == CheckBases {
		return nil
	}

	// Collect the replicas that have signed that they store the base.
	var keys []message.PublicKey
	for _, s := range q.Base {
		claimsTag := s.Claim == Shown || s.Claim == Stored
		aboutBase := s.Register == q.Register && s.Epoch == q.Epoch && s.Tag == base
		if claimsTag && aboutBase && r.signed(s) {
			keys = append(keys, s.By)
		}
	}
	if r.missingVotes(groups, keys) > 0 { // they are not a quorum of each group
		return message.Errorf(message.Missing, "write to %s rejected: no quorum has acknowledged its base tag %s", q.Register, base)
	}
	return nil
}

// base returns the tag that a permit request claims to be on a quorum. q.Base has the replicas' statements that prove it.
func (q *Request) base() message.Tag {
	if len(q.Base) == 0 {
		return message.Tag{}
	}
	return q.Base[0].Tag
}

// Shown returns the reply to REGSHOW for the stored record have.
func (r Replica) Shown(q *Request, have Record) Reply { return r.shown(q, have, have.Digest) }

// ShownAsItIs is Shown for a faulty replica, whose value need not match the digest in its certificate.
func (r Replica) ShownAsItIs(q *Request, have Record) Reply {
	return r.shown(q, have, sha256.Sum256(have.Value))
}

// shown builds and signs the reply to REGSHOW. value is the digest of have.Value. A value larger than q.MaxSize is left out, and
// the seal then covers the digest from the certificate.
func (r Replica) shown(q *Request, have Record, value Digest) Reply {
	whole := !have.Tag.IsZero() && uint64(len(have.Value)) <= q.MaxSize
	a := Reply{Record: have, Whole: whole}
	if !whole {
		a.Record.Value = nil
		value = have.Digest
	}

	a.Statement = r.Sign(r.Key, Statement{
		Claim:    Shown,
		Register: q.Register,
		Epoch:    q.Epoch,
		Tag:      have.Tag,
		Seal:     have.seal(value),
		Nonce:    q.Nonce,
	})
	return a
}

// Stored returns the reply to REGSTORE. The record, or one with a greater tag, must be durable.
func (r Replica) Stored(q *Request) Reply {
	s := Statement{
		Claim:    Stored,
		Register: q.Register,
		Epoch:    q.Epoch,
		Tag:      q.Record.Tag,
		Nonce:    q.Nonce,
	}
	return Reply{Statement: r.Sign(r.Key, s)}
}

// Permitted returns the reply to REGPERMIT. The result of Promise must be durable.
func (r Replica) Permitted(q *Request) Reply {
	s := q.Write
	s.Claim = Permitted
	return Reply{Statement: r.Sign(r.Key, s)}
}
