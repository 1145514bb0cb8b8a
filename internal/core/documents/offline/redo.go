package offline

import "dmalloc/internal/core/documents/document"

// Redo reapplies acknowledged edits that the cluster lost when the leader of a live document died. lost holds their annotated
// changes, oldest first. was is the document with those changes, and current is what the cluster has now.
//
// Redo is a three-way merge. For each entry that the lost changes affect, it compares three versions by their sigs:
//
//	base    what the writer saw before its first lost change; that change has the sig in Was
//	mine    the entry in was, which is the result of all lost changes
//	theirs  the entry in current
//
// If theirs is still the base, Redo restores mine. If others have changed or removed the entry, their change stays, and the Loss
// reports the conflict. For example, the lost edits changed an entry from A to B and then to C. If the cluster has A, the result
// has C. If it has D, the result keeps D, and Loss.Met has an element with Refused set.
//
// Only the content of entries is checked for conflicts. Links and moves are repeated even if others have changed them since.
func Redo(lost []document.Change, was, current *document.Document) (*document.Document, Loss) {
	next := current
	var loss Loss

	// Restore the links to other documents (Head and Next). Also find the first lost change of each entry, which names the base.
	first := map[string]*document.Change{}
	var ids []string
	for i := range lost {
		c := &lost[i]
		switch c.Kind {
		case document.SetHead:
			next = next.SetHead(was.Head)
		case document.SetNext:
			next = next.SetNext(was.Next)
		default:
			if first[c.Entry.ID] == nil {
				first[c.Entry.ID] = c
				ids = append(ids, c.Entry.ID)
			}
		}
	}

	// Restore the content of the entries.
	for _, id := range ids {
		c := first[id]
		from := was.Index(id) // the entry's position after the lost edits, or -1
		at := next.Index(id)  // its position in the cluster's document, or -1
		switch {
		case from < 0 && at < 0: // neither document has it
		case from < 0: // the lost edits removed it
			// Remove it again, unless others have changed it. An entry that the lost edits also inserted has no base to compare.
			if theirs := next.Entries[at]; c.Kind == document.Insert || theirs.Sig == c.Was {
				next = next.Delete(id)
			} else {
				loss.Met = append(loss.Met, document.Met{Change: *c, Entry: theirs, Refused: true})
			}
		case at < 0 && c.Kind == document.Insert: // the lost edits inserted it
			next = next.InsertAt(reinsertionIndex(was, next, from), was.Entries[from])
		case at < 0: // others have removed it
			loss.Dropped = append(loss.Dropped, document.Change{Kind: document.Modify, Entry: was.Entries[from]})
		default: // both documents have it
			theirs, mine := next.Entries[at], was.Entries[from]
			switch {
			case theirs.Sig == mine.Sig || c.Kind == document.Move: // there is no content to restore
			case c.Kind == document.Modify && theirs.Sig == c.Was: // nobody else has changed it
				next = next.Edit(mine)
			default:
				modify := document.Change{Kind: document.Modify, Entry: mine}
				loss.Met = append(loss.Met, document.Met{Change: modify, Entry: theirs, Refused: true})
			}
		}
	}

	// Repeat the moves. A keyed document has none, because its entries are sorted by ID.
	for i := range lost {
		c := &lost[i]
		if c.Kind != document.Move || current.Keyed {
			continue
		}
		if id := c.Entry.ID; next.Index(id) >= 0 && was.Index(id) >= 0 {
			next = next.Move(id, min(was.Index(id), len(next.Entries)-1))
		}
	}
	return next, loss
}

// reinsertionIndex returns where in next to insert the entry that has the position from in was: after its predecessor or, if that
// is missing, at the end.
func reinsertionIndex(was, next *document.Document, from int) int {
	if from == 0 {
		return 0
	}
	predecessor := next.Index(was.Entries[from-1].ID)
	if predecessor < 0 {
		return len(next.Entries)
	}
	return predecessor + 1
}
