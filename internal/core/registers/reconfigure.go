package registers

import (
	"slices"

	"dmalloc/message"
)

// A membership change moves registers from their old replicas to new ones, in two steps. First it fences the old epoch: enough
// old replicas adopt the new epoch, and from then on reject requests of the old one. Then it copies each register to the new
// replicas.

// Fenced reports whether the old epoch of a shard (a set of registers with the same replicas) is fenced. old lists the shard's
// old replicas, and taken lists the members that have adopted the new epoch. The epoch is fenced once the old replicas in taken
// intersect every quorum. No operation can then complete in the old epoch any more, and together these replicas have every write
// that did.
//
// The caller may request listings of registers only after that, and only from these replicas. The listings then include every
// register that was written (see Lists).
func Fenced(old []message.Member, taken []message.Member) bool {
	members := 0
	adopted := 0
	for i, m := range old {
		if slices.Contains(old[:i], m) {
			continue // a member that is listed twice counts once
		}
		members++
		if slices.Contains(taken, m) {
			adopted++
		}
	}
	return members > 0 && adopted >= IntersectionSize(members)
}

// NewCopy returns an operation that copies one register during a membership change. c.Groups must be the old and the new
// replicas, and c.Epoch the epoch of the configuration that lists both. The copy reads from the old replicas, each of which
// replies only after it has stopped serving the previous epoch. The copy then stores the newest value, under its original tag,
// on a quorum of the new replicas.
func NewCopy(c Call) *Operation { return newOperation(c, copying) }
