package document

import "slices"

// Diff returns the changes that turn from into to, in the order links, removals, modifications, moves and insertions. Insertions
// use positions in the new document. Either both documents must be keyed, or neither.
func Diff(from, to *Document) []Change { return diff(from, to, nil) }

// diff is Diff under a guard.
func diff(from, to *Document, g *guard) []Change {
	var changes []Change
	if from.Head != to.Head {
		changes = append(changes, Change{Kind: SetHead, Link: to.Head})
	}
	if from.Next != to.Next {
		changes = append(changes, Change{Kind: SetNext, Link: to.Next})
	}

	// Most edits are small, so only the part between the common prefix and suffix is searched.
	a, b := from.Entries, to.Entries
	same := 0 // length of the common prefix, by ID
	for same < len(a) && same < len(b) && a[same].ID == b[same].ID {
		same++
	}
	tail := 0 // length of the common suffix
	for tail < min(len(a), len(b))-same && a[len(a)-1-tail].ID == b[len(b)-1-tail].ID {
		tail++
	}
	oldPart := a[same : len(a)-tail]
	newPart := b[same : len(b)-tail]
	newPosition := make(map[string]int, len(newPart)) // by ID, within newPart
	for i := range newPart {
		newPosition[newPart[i].ID] = i
	}

	// Removals and modifications.
	var modified []Change
	modify := func(was, is *Entry) {
		if was.Sig != is.Sig {
			modified = append(modified, Change{Kind: Modify, Entry: *is})
		}
	}
	for i := range same {
		modify(&a[i], &b[i])
	}
	var places []int32 // the new positions of the common entries (those in both parts), in their old order
	for i := range oldPart {
		at, stays := newPosition[oldPart[i].ID]
		if !stays {
			changes = append(changes, Change{Kind: Remove, Entry: Entry{ID: oldPart[i].ID}})
			continue
		}
		modify(&oldPart[i], &newPart[at])
		places = append(places, int32(at))
	}
	for i := range tail {
		modify(&a[len(a)-tail+i], &b[len(b)-tail+i])
	}
	changes = append(changes, modified...)

	// Moves: rank the common entries by their new positions, and sort that permutation. Each step of the sort is one move. A
	// keyed document is sorted by ID, so it has none.
	common := slices.Sorted(slices.Values(places)) // by rank, the position in newPart
	if !from.Keyed {
		ranks := make([]int32, len(newPart))
		for rank, at := range common {
			ranks[at] = int32(rank)
		}
		for i, at := range places {
			places[i] = ranks[at]
		}
		greedyLimit := 8 * len(places)                    // MaxChangeList depends on this
		for _, m := range moves(places, greedyLimit, g) { // m is the rank of a moved entry, and so its target among the common ones
			changes = append(changes, Change{Kind: Move, Index: same + int(m), Entry: Entry{ID: newPart[common[m]].ID}})
		}
	}

	// Insertions: the entries of newPart that are not common.
	var inserted []Change
	for i := range newPart {
		if len(common) > 0 && common[0] == int32(i) {
			common = common[1:]
			continue
		}
		inserted = append(inserted, Change{Kind: Insert, Index: same + i, Entry: newPart[i]})
	}
	return append(changes, inserted...)
}

// moves sorts a permutation of 0 to len(p)-1 in place, and returns the elements that it moved, in order. Each move puts the
// element x at position x, but later moves may shift it again.
//
// It first works greedily: it moves the element that is furthest from its position, the first one on a tie. That usually takes
// few moves. After limit such moves, it sorts the rest from left to right, which always terminates.
func moves(p []int32, limit int, g *guard) (moved []int32) {
	move := func(at int) {
		x := p[at]
		if to := int(x); to > at {
			copy(p[at:to], p[at+1:to+1])
		} else {
			copy(p[to+1:at+1], p[to:at])
		}
		p[x] = x
		moved = append(moved, x)
	}

	for len(moved) < limit && g.step(len(p)) {
		maxDistance, furthest := int32(0), 0
		for i, x := range p {
			if distance := max(x-int32(i), int32(i)-x); distance > maxDistance {
				maxDistance, furthest = distance, i
			}
		}
		if maxDistance == 0 {
			return moved
		}
		move(furthest)
	}

	for i := 0; i < len(p) && g.step(len(p)); i++ {
		if at := slices.Index(p, int32(i)); at != i {
			move(at)
		}
	}
	return moved
}
