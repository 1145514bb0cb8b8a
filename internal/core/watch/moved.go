package watch

import (
	"strings"

	"dmalloc/message"
)

// placementChanged has the copies of a namespace checked again. A document that does not exist has no change of its own when its
// slot moves, but it would be created in the other company.
func (b *Board) placementChanged(f *feed, r *message.FeedRow) {
	for _, c := range f.copies {
		if strings.HasPrefix(c.Key, string(r.Key[:message.TableID])) {
			c.requiredIndex = max(c.requiredIndex, r.Index)
			b.queueCheck(c)
		}
	}
}

// Moved takes the outcome of a read that was redirected: another company has the document now. Its watchers notice nothing,
// because it keeps its version.
func (b *Board) Moved(c *Copy, to message.CompanyID) {
	if b.copies[c.Key] != c || to == c.Company {
		b.Failed(c)
		return
	}
	b.transfer(c, to)
}
