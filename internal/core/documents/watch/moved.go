package watch

import (
	"strings"

	"dmalloc/message"
)

// placementChanged revalidates the copies of a namespace after the row r has reported that some of its slots have moved. A slot
// is a group of keys that moves between companies as a whole. The feed has a row for each existing document that moves, but none
// for a document that does not exist, although it would now be created in the other company. A check of its copy finds that out.
func (b *Board) placementChanged(f *feed, r *message.FeedRow) {
	for _, c := range f.copies {
		if strings.HasPrefix(c.Key, string(r.Key[:message.TableID])) { // every key begins with the ID of its namespace
			c.requiredIndex = max(c.requiredIndex, r.Index) // the copy is not fresh until it is confirmed as of this entry
			b.queueCheck(c)
		}
	}
}

// Moved processes a read that was redirected to another company. The watchers get no event, because the document keeps its
// version.
func (b *Board) Moved(c *Copy, to message.CompanyID) {
	if b.copies[c.Key] != c || to == c.Company { // the copy has been dropped, or the redirect leads back to its own company
		b.Failed(c) // ends the read, and repeats it if the copy is still watched
		return
	}
	b.transfer(c, to)
}
