package document

import "slices"

// Diff returns the changes that turn from into to. Either both documents must be keyed, or neither.
//
// The changes are meant to be applied in order: links, removals, modifications, moves and insertions. So the position in a move
// counts only the entries that both documents have, and the position in an insertion is that in the new document. For example,
// from the entries A B C D to A D X B:
//
//	change          entries afterwards
//	remove C        A B D
//	move B to 2     A D B
//	insert X at 2   A D X B
func Diff(from, to *Document) []Change { return diff(from, to, nil) }

// diff is Diff under a guard, which may be nil. If the guard stops the work, moves are missing from the result.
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

	// Find the removals and the modifications. The modifications are collected separately, because they follow all removals. The
	// prefix and the suffix have the same IDs in both documents, but their entries may still have been modified.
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

	// Find the moves. A keyed document is sorted by ID, so it has none.
	//
	// The new positions in places also count the inserted entries, which are not there yet when the moves are applied. So each
	// position is first replaced by its rank, which counts only the common entries. That makes places a permutation, and each
	// step that sorts it is one move. In the example of Diff, newPart is D X B, and places goes from [2 0] (for B and D) to [1
	// 0].
	common := slices.Sorted(slices.Values(places)) // by rank, the position in newPart
	if !from.Keyed {
		ranks := make([]int32, len(newPart))
		for rank, at := range common {
			ranks[at] = int32(rank)
		}
		for i, at := range places {
			places[i] = ranks[at]
		}

		// Sorting the rest takes at most one more move for each entry. MaxChangeList relies on the total of nine.
		greedyLimit := 8 * len(places)
		for _, m := range moves(places, greedyLimit, g) { // m is the rank of a moved entry, and so its target among the common ones
			changes = append(changes, Change{Kind: Move, Index: same + int(m), Entry: Entry{ID: newPart[common[m]].ID}})
		}
	}

	// The entries of newPart that are not common are insertions. common is sorted, so the loop consumes it from the front.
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

	// The greedy moves have not sorted p. The elements before i are in place now, and stay there.
	for i := 0; i < len(p) && g.step(len(p)); i++ {
		if at := slices.Index(p, int32(i)); at != i {
			move(at)
		}
	}
	return moved
}
