package watch

import (
	"strings"

	"dmalloc/message"
)

// placementChanged revalidates the copies of a namespace after the row r has reported that some of its slots have moved. The
// feed reports nothing for a nonexistent document when its slot moves, although the document would now be created in the other
// company.
func (b *Board) placementChanged(f *feed, r *message.FeedRow) {
	for _, c := range f.copies {
		if strings.HasPrefix(c.Key, string(r.Key[:message.TableID])) { // every key begins with the ID of its namespace
			c.requiredIndex = max(c.requiredIndex, r.Index)
			b.queueCheck(c)
		}
	}
}

// Moved processes a read that was redirected to another company. The watchers get no event, because the document keeps its
// version.
func (b *Board) Moved(c *Copy, to message.CompanyID) {
	if b.copies[c.Key] != c || to == c.Company {
		b.Failed(c)
		return
	}
	b.transfer(c, to)
}
