package offline

import "dmalloc/internal/core/documents/document"

// Redo reapplies acknowledged edits that the cluster lost when the leader of a live document died. lost holds their annotated
// changes, oldest first. was is the document with those changes, and current is what the cluster has now. Entries that others
// have changed since are kept, and reported in the Loss.
//
// Entries are compared by their sigs, which change whenever an entry does. The Was of a change is the sig that its writer saw. A
// document.Met records a conflict, and its Refused says that the other writer's entry was kept.
func Redo(lost []document.Change, was, current *document.Document) (*document.Document, Loss) {
	next := current
	var loss Loss

	// Restore the links to other documents (Head and Next). Also find the first lost change of each entry, which says what the
	// writer saw.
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
			// Remove it again, unless others have changed it since the writer saw it.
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
