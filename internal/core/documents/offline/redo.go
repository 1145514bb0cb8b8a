package offline

import "dmalloc/internal/core/documents/document"

// Redo reapplies acknowledged edits that the cluster lost when the leader of a live document died. lost holds their annotated
// changes, oldest first. was is the document with those changes, and current is what the cluster has now. Entries that others
// have changed since are kept, and reported in the Loss.
func Redo(lost []document.Change, was, current *document.Document) (*document.Document, Loss) {
	first := map[string]*document.Change{}
	var ids []string
	next, loss := current, Loss{}
	for i := range lost {
		c := &lost[i]
		switch c.Kind {
		case document.SetHead:
			next = next.SetHead(was.Head)
		case document.SetNext:
			next = next.SetNext(was.Next)
		default:
			if first[c.Entry.ID] == nil {
				first[c.Entry.ID], ids = c, append(ids, c.Entry.ID)
			}
		}
	}
	for _, id := range ids {
		c, from, at := first[id], was.Index(id), next.Index(id)
		switch {
		case from < 0 && at < 0:
		case from < 0: // it was removed
			if there := next.Entries[at]; c.Kind == document.Insert || there.Sig == c.Was {
				next = next.Delete(id)
			} else {
				loss.Met = append(loss.Met, document.Met{Change: *c, Entry: there, Refused: true})
			}
		case at < 0 && c.Kind == document.Insert:
			place := 0
			if from > 0 {
				place = next.Index(was.Entries[from-1].ID) + 1
				if place == 0 {
					place = len(next.Entries)
				}
			}
			next = next.InsertAt(place, was.Entries[from])
		case at < 0: // others have removed it
			loss.Dropped = append(loss.Dropped, document.Change{Kind: document.Modify, Entry: was.Entries[from]})
		default:
			there, mine := next.Entries[at], was.Entries[from]
			switch {
			case there.Sig == mine.Sig || c.Kind == document.Move:
			case c.Kind == document.Modify && there.Sig == c.Was:
				next = next.Edit(mine)
			default:
				loss.Met = append(loss.Met, document.Met{Change: document.Change{Kind: document.Modify, Entry: mine}, Entry: there, Refused: true})
			}
		}
	}
	for i := range lost {
		if c := &lost[i]; c.Kind == document.Move && !current.Keyed && next.Index(c.Entry.ID) >= 0 && was.Index(c.Entry.ID) >= 0 {
			next = next.Move(c.Entry.ID, min(was.Index(c.Entry.ID), len(next.Entries)-1))
		}
	}
	return next, loss
}
