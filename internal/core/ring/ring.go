package ring

import (
	"slices"

	"dmalloc/message"
)

// mix spreads a number over 64 bits so that each bit of the input turns about half of the output's:
// the finaliser of SplitMix64 (Steele, Lea and Flood, 2014). It must never change: kept data lies where
// it said.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// weight is what a node draws for a key. The node is mixed on its own first, for ids are small and
// neighbouring keys must not see them in the same order.
func weight(key uint64, n message.NodeID) uint64 {
	return mix(key ^ mix(uint64(n)))
}

// Owners are the r nodes with the greatest weights for the key, heaviest first (RING1). Fewer nodes than
// r: all of them. A node named twice counts once.
func Owners(key uint64, nodes []message.NodeID, r int) []message.NodeID {
	if r <= 0 || len(nodes) == 0 {
		return nil
	}
	return heaviest(key, nodes, r, func(n message.NodeID) message.NodeID { return n })
}

// heaviest is Owners for whatever stands for a node. It weighs each once, and keeps only the best r in order.
func heaviest[T any](key uint64, all []T, r int, node func(T) message.NodeID) []T {
	r = max(0, min(r, len(all)))
	best, weights := make([]T, 0, r+1), make([]uint64, 0, r+1)
	for _, x := range all {
		n := node(x)
		w, at := weight(key, n), len(best)
		for at > 0 && (w > weights[at-1] || w == weights[at-1] && n < node(best[at-1])) {
			at--
		}
		if at == r || at > 0 && node(best[at-1]) == n {
			continue
		}
		kept := min(len(best)+1, r)
		best, weights = slices.Insert(best, at, x)[:kept], slices.Insert(weights, at, w)[:kept]
	}
	return best
}
