package registers

import (
	"slices"

	"dmalloc/message"
)

// Groups lists the replicas of a register. There is normally one group. During a membership change there are two, the old and the
// new, which may overlap, and an operation needs a quorum of each.
type Groups [][]message.Member

// Quorum returns the size of a majority of n replicas, so that any two quorums intersect (REGISTER1). n must count all members,
// including failed ones: a failure detector must never shrink a quorum.
func Quorum(n int) int { return n/2 + 1 }

// IntersectionSize returns the fewest of n replicas that intersect every quorum. A copy must read from that many, and a fence must be in
// place on that many. It equals Quorum(n) for odd n, and is one less for even n.
func IntersectionSize(n int) int { return n - Quorum(n) + 1 }

// Members returns the distinct replicas of all groups, in group order. The caller must not modify the result.
func (g Groups) Members() []message.Member {
	if len(g) == 1 && !hasDuplicates(g[0]) {
		return g[0]
	}

	var all []message.Member
	for _, group := range g {
		for _, m := range group {
			if !slices.Contains(all, m) {
				all = append(all, m)
			}
		}
	}
	return all
}

// deduplicated returns the groups without repeated members, so that a member listed twice counts as one replica. Groups are
// immutable, so g is not copied if it has no duplicates.
func (g Groups) deduplicated() Groups {
	if !slices.ContainsFunc(g, hasDuplicates) {
		return g
	}

	c := make(Groups, len(g))
	for i := range g {
		c[i] = make([]message.Member, 0, len(g[i]))
		for _, m := range g[i] {
			if !slices.Contains(c[i], m) {
				c[i] = append(c[i], m)
			}
		}
	}
	return c
}

func hasDuplicates(group []message.Member) bool {
	for i, m := range group {
		if slices.Contains(group[:i], m) {
			return true
		}
	}
	return false
}

// empty reports whether a quorum is impossible, because there are no groups or one of them is empty.
func (g Groups) empty() bool {
	for _, group := range g {
		if len(group) == 0 {
			return true
		}
	}
	return len(g) == 0
}
