package registers

import (
	"slices"

	"dmalloc/message"
)

// Fenced reports whether enough of a shard's old replicas have adopted the new epoch to intersect every quorum. taken lists those
// that have. If so, no operation can complete in the old epoch any more, and together these replicas have every write that did.
// The caller may request listings only after that, and only from these replicas; the listings then include every register that
// was written (see Lists).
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
// replicas, and c.Epoch the epoch of the joint configuration. The copy reads from the old replicas, which reply in this epoch
// only once they reject the previous one. It then stores the newest value, under its original tag, on a quorum of the new
// replicas.
func NewCopy(c Call) *Operation { return newOperation(c, copying) }
