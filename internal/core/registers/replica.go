package registers

import (
	"fmt"
	"math"
	"slices"

	"dmalloc/message"
)

// Verdict tells a replica how to handle a request.
type Verdict uint8

const (
	Refuse Verdict = iota // reply with Refused
	Show                  // reply with ReadReply, passing what is on disk
	Store                 // store the value if its tag is higher, wait until it is durable, and reply with Acknowledged
)

func (v Verdict) String() string {
	if v > Store {
		return fmt.Sprintf("verdict %d", uint8(v))
	}
	return [...]string{"refuse", "show", "store"}[v]
}

// Replica decides how one member handles requests. It holds no data; the caller reads and writes the disk. ReadReply and Acknowledged
// check the epoch again, because the configuration may have changed during the disk access, and a replica that has adopted an
// epoch must not complete a request of an older one (REGISTER7). The caller must serialize method calls and changes to Config.
type Replica struct {
	Self   message.Member
	Config message.Registers // the configuration being served; must be durable before any reply under it

	planted variants // bugs that a test has injected (variant.go)
}

// Decide decides how to handle a request.
func (r *Replica) Decide(q Request) Verdict {
	if q.To != r.Self || !r.serves(q.Epoch) {
		return Refuse
	}
	switch q.Kind {
	case GetTag, Get:
		return Show
	case Put:
		return Store
	}
	return Refuse
}

// serves reports whether epoch is the replica's epoch, and the replica is a member in it. r.wrong is false except in tests.
func (r *Replica) serves(epoch uint64) bool {
	if epoch != r.Config.Epoch && !r.wrong(noFence) {
		return false
	}
	// During a membership change, Members are the old members and Next the new ones.
	isMember := slices.Contains(r.Config.Members, r.Self) || slices.Contains(r.Config.Next, r.Self)
	return isMember || r.wrong(noFence)
}

// Adopt switches to c if it is newer than the current configuration. The caller must make it durable before it answers another
// request or confirms the change, so that a rejected epoch stays rejected after a crash (REGISTER7).
func (r *Replica) Adopt(c message.Registers) (changed bool) {
	if c.Epoch <= r.Config.Epoch {
		return false
	}
	r.Config = c.Clone()
	return true
}

// ReadReply builds the reply to a GetTag or Get from the tag and value on disk. size is the size of the whole value. The reply
// includes the value only if q.Wants(size), so otherwise the caller need not read it from disk.
func (r *Replica) ReadReply(q Request, t message.Tag, size uint64, value []byte) Reply {
	if r.late(q) {
		return r.Refused(q)
	}

	a := r.reply(q)
	a.Tag = t
	a.Size = size
	if q.Wants(size) {
		a.Value = value
		a.HasValue = true
	}
	return a
}

// Acknowledged builds the reply to a Put, once its value or one with a higher tag is durable.
func (r *Replica) Acknowledged(q Request) Reply {
	if r.late(q) {
		return r.Refused(q)
	}

	a := r.reply(q)
	a.Tag = q.Tag
	a.Size = uint64(len(q.Value))
	return a
}

// late reports whether the replica no longer serves the request's epoch.
func (r *Replica) late(q Request) bool {
	return r.Decide(q) == Refuse && !r.wrong(lateAnswer)
}

// Refused builds a rejection. It includes the replica's configuration if that is newer than the request's epoch.
func (r *Replica) Refused(q Request) Reply {
	a := r.reply(q)
	a.Epoch = r.Config.Epoch
	a.Rejected = true
	if r.Config.Epoch > q.Epoch {
		c := r.Config.Clone()
		a.Config = &c
	}
	return a
}

// reply returns a Reply with the fields that every reply to q has.
func (r *Replica) reply(q Request) Reply {
	return Reply{From: r.Self, ID: q.ID, Epoch: q.Epoch, Register: q.Register}
}

// Wants reports whether the reply should include a value of this size.
func (q Request) Wants(size uint64) bool {
	return q.Kind == Get && (q.MaxValueSize == math.MaxUint64 || size <= q.MaxValueSize)
}

// wrong reports whether a test has planted the bug v, either in this replica or in the whole process.
func (r *Replica) wrong(v variant) bool { return (r.planted | planted).has(v) }
