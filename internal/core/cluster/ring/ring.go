package ring

import (
	"slices"

	"dmalloc/message"
)

// mix is the finalizer of SplitMix64 (Steele, Lea and Flood, 2014): each input bit flips about half of the output bits. It must
// never change, because it determines where stored data is.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// weight returns the rendezvous weight of a node for a key. The node ID is mixed separately, because IDs are small and adjacent
// keys must not rank the nodes in the same order.
func weight(key uint64, n message.NodeID) uint64 {
	return mix(key ^ mix(uint64(n)))
}

// Owners returns the r nodes with the highest weights for the key, highest first (RING1), or all nodes if there are fewer than r.
// Duplicate nodes count once.
func Owners(key uint64, nodes []message.NodeID, r int) []message.NodeID {
	if r <= 0 || len(nodes) == 0 {
		return nil
	}
	return heaviest(key, nodes, r, func(n message.NodeID) message.NodeID { return n })
}

// heaviest implements Owners for any type that identifies a node. It computes each weight once and keeps only the top r.
func heaviest[T any](key uint64, all []T, r int, node func(T) message.NodeID) []T {
	r = max(0, min(r, len(all)))
	best := make([]T, 0, r+1)
	weights := make([]uint64, 0, r+1)
	for _, x := range all {
		n := node(x)
		w := weight(key, n)

		// Find the position of x, as in an insertion sort. Ties go to the lower node ID.
		at := len(best)
		for at > 0 && (w > weights[at-1] || (w == weights[at-1] && n < node(best[at-1]))) {
			at--
		}
		if at == r {
			continue // it is not among the top r
		}
		if at > 0 && node(best[at-1]) == n {
			continue // a duplicate
		}

		kept := min(len(best)+1, r)
		best = slices.Insert(best, at, x)[:kept]
		weights = slices.Insert(weights, at, w)[:kept]
	}
	return best
}
