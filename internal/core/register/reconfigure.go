package register

import (
	"slices"

	"dmalloc/message"
)

// Fenced says whether so many old replicas of a shard have taken the new epoch that nothing completes in the
// old one any more, and that together they have all that did: as many as meet every quorum. Only then may
// the lists of those replicas be asked for, and only theirs: together they name every register that was
// written (Lists).
func Fenced(old []message.Member, taken []message.Member) bool {
	n, count := 0, 0
	for i, m := range old {
		if slices.Contains(old[:i], m) {
			continue
		}
		n++
		if slices.Contains(taken, m) {
			count++
		}
	}
	return n > 0 && count >= Meets(n)
}

// NewCopy makes the copy of one register for a change of members: Groups are the old and the new replicas,
// Epoch is that in which both are there. It reads the old ones, which answer in this epoch only if they
// refuse the one before, and puts the newest, under its own tag, on a quorum of the new ones.
func NewCopy(c Call) *Operation { return newOperation(c, copying) }
