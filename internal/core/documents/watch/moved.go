package watch

import (
	"strings"

	"dmalloc/message"
)

// placementChanged revalidates the copies of a namespace. The feed reports no change for a nonexistent document when its slot
// moves, but the document would now be created in the other company.
func (b *Board) placementChanged(f *feed, r *message.FeedRow) {
	for _, c := range f.copies {
		if strings.HasPrefix(c.Key, string(r.Key[:message.TableID])) {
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
