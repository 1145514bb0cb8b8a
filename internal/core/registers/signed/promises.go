package signed

import (
	"slices"

	"dmalloc/message"
)

// A faulty writer must not get permits for two values under one tag, or for a second write while its first is unfinished
// (SIGNED6). A replica therefore records each permit that it issues as a promise, and checks every permit request against these.
// The request includes a base, which is a tag that a quorum provably has. Promises below the highest such base can be forgotten.
//
// The conditions on r.Without are test hooks. That field is zero in production.

// Promises is a replica's record of the permits that it has issued for one register. Its tags have Op 0. Op would be the epoch,
// but a write that restarts in a later epoch is still the same write.
type Promises struct {
	Floor message.Tag // the greatest tag known to be on a quorum; no read that starts now returns a lower one
	Open  []Promise   // at most one per writer, and none below Floor
}

// Promise is the one value that a writer may write next.
type Promise struct {
	Tag    message.Tag
	Digest Digest
}

// maxOpen limits the length of Promises.Open. The list is normally short, because each write removes the promises below its
// base.
const maxOpen = 4096

// Promise applies a permit request that Validate has accepted to had, the register's promises so far, and returns the new
// promises. The caller must make them durable before it issues the permit. Promise does not modify had.
func (r Replica) Promise(q *Request, had Promises) (Promises, error) {
	asked := Promise{Tag: q.Write.Tag, Digest: q.Write.Seal} // the seal of a write is the digest of its value
	asked.Tag.Op = 0
	base := q.base()
	base.Op = 0

	// The request proves that its base is on a quorum, which may raise the floor.
	next := Promises{Floor: had.Floor}
	if base.Compare(next.Floor) > 0 {
		next.Floor = base
	}

	// Find this writer's earlier promise, and keep those of other writers that are not below the floor.
	var own *Promise
	for i, p := range had.Open {
		if p.Tag.Writer == asked.Tag.Writer {
			own = &had.Open[i]
		} else if p.Tag.Compare(next.Floor) >= 0 {
			next.Open = append(next.Open, p)
		}
	}

	// Two kinds of request get a permit without a new promise: that of a slow writer, whose tag is below the floor so that its
	// value can never be read, and a repetition of the writer's last request.
	fromFloor := asked.Tag.Compare(next.Floor) // negative below the floor, and 0 at it
	obsolete := fromFloor < 0
	duplicate := own != nil && *own == asked
	if obsolete || duplicate {
		return had, nil
	}

	// A new promise is refused if its tag already stands for another value: that on the quorum, if the tag is the floor, or that
	// of the writer's earlier promise. It is also refused if the writer's last write is not known to be on a quorum.
	tagInUse := fromFloor == 0 || (own != nil && own.Tag == asked.Tag)
	unfinished := own != nil && own.Tag.Compare(next.Floor) > 0
	switch {
	case tagInUse:
		if r.Without != OneValue {
			return had, message.Errorf(message.Forbidden,
				"write to %s rejected: tag %s is already used for a different value", q.Register, q.Write.Tag)
		}
	case unfinished && r.Without != OneAtATime:
		return had, message.Errorf(message.Forbidden,
			"write to %s rejected: the writer must first finish its write with timestamp %d", q.Register, own.Tag.TS)
	case len(next.Open) >= maxOpen:
		return had, message.Errorf(message.Busy,
			"%d writers have unfinished writes to %s; nothing was changed; try again", maxOpen, q.Register)
	}

	next.Open = append(next.Open, asked)
	return next, nil
}

// Equal reports whether p and o are equal.
func (p Promises) Equal(o Promises) bool { return p.Floor == o.Floor && slices.Equal(p.Open, o.Open) }

// Append appends the stored encoding of p to b.
func (p Promises) Append(b []byte) []byte {
	b = appendTag(b, p.Floor)
	for _, x := range p.Open {
		b = appendTag(b, x.Tag)
		b = append(b, x.Digest[:]...)
	}
	return b
}

// ParsePromises is the inverse of Append. Empty input means no promises.
func ParsePromises(b []byte) (p Promises, err error) {
	if len(b) == 0 {
		return p, nil
	}

	r := reader{rest: b}
	p.Floor = r.tag()
	for len(r.rest) > 0 {
		p.Open = append(p.Open, Promise{Tag: r.tag(), Digest: r.digest()})
	}
	if r.short {
		return Promises{}, message.Errorf(message.Corrupt, "the stored promises of a register have the invalid size of %d bytes", len(b))
	}
	return p, nil
}
