package company

import (
	"slices"
	"strings"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// The leader serves live documents from its memory, and later writes them back to the log with PAGEOUT (package message, section 20).
//
//	PAGEOUT1  A written-back document gets the version that its readers saw, and replaces only the version that it was based on.
//	PAGEOUT2  The versions that a leader issues are reserved for it, and those of a later leader are greater.

// MaxAhead is how many versions a leader can reserve at once.
const MaxAhead = 1 << 20

// The outcome of one row of a PAGEOUT.
const (
	PagedOut    = iota // the document is in the log
	PageChanged        // the stored version is not the one that the leader expects, or a transaction has locked the key
	PageNoSpace        // the company is full; nothing was changed
)

// maxGaps is the number of leader changes for which a company remembers the versions that may have been lost.
const maxGaps = 64

// versionGap is the range of versions between Before and Version, both exclusive.
type versionGap struct{ Before, Version uint64 }

// liveLog tracks the versions that leaders may have acknowledged without writing them back, from format 7 on.
type liveLog struct {
	term uint64       // the term of the last PAGEOUT
	open versionGap   // the gap of that term
	lost []versionGap // gaps of earlier terms, oldest first; snapshots share the array
}

// notePageOut records a PAGEOUT from the leader of term, and the versions that it reserved.
func (l *liveLog) notePageOut(term uint64, q message.PageOutRequest, reserved message.PageOutReply) {
	if term != l.term {
		if l.open.Before+1 < l.open.Version {
			l.lost = append(slices.Clip(l.lost[max(0, len(l.lost)+1-maxGaps):]), l.open)
		}
		l.term, l.open = term, versionGap{reserved.After, 0}
	}
	if l.open.Before = max(l.open.Before, min(q.Written, reserved.After)); q.Reserve > 0 {
		l.open.Version = reserved.Last + 1
	}
}

// noteArrival records a document that has moved here. Another company issued its versions, so they must not count as lost.
func (l *liveLog) noteArrival(version uint64) {
	overlaps := func(x versionGap) bool { return x.Before < version }
	if slices.ContainsFunc(l.lost, overlaps) {
		l.lost = slices.DeleteFunc(slices.Clone(l.lost), overlaps)
	}
	l.open.Before = max(l.open.Before, version)
}

// AppendGaps appends a feed row without a key for each range of versions that an earlier leader may have lost.
func (c *Company) AppendGaps(rows []byte) []byte {
	for _, x := range c.live.lost {
		rows = message.AppendFeedRow(rows, &message.FeedRow{Before: x.Before, Version: x.Version})
	}
	return rows
}

// pageOut applies PAGEOUT.
func (c *Company) pageOut(e *entry, m *message.Message) Result {
	if refused := c.checkTerm(m); refused != nil {
		return *refused
	}
	rows, _ := message.ParseFeedRows(m.Data) // checkPageOut has validated them
	outcomes, renewed := make([]byte, len(rows)), []byte(nil)
	for i := range rows {
		if x := &rows[i]; len(x.Key) == message.TableID {
			renewed = c.renewTable(e, string(x.Key), renewed)
		} else if answers, ok := cutAnswers(x); !ok {
			outcomes[i] = PageChanged
		} else if outcomes[i] = c.writeBack(e, m, x); outcomes[i] == PagedOut {
			c.storeLiveAnswers(e, answers)
		}
	}
	q, reserved := m.PageOutRequest(), message.PageOutReply{After: c.tables.newest, Last: c.tables.newest}
	if q.Reserve > 0 {
		reserved.After = max(c.tables.newest, e.index)
		c.tables.newest = reserved.After + q.Reserve
		reserved.Last = c.tables.newest
	}
	if c.clients.format7 {
		if slices.ContainsFunc(outcomes, func(outcome byte) bool { return outcome != PagedOut }) {
			q.Written = 0
		}
		c.live.notePageOut(m.Term, q, reserved)
	}
	return WithView(Result{Data: append(outcomes, renewed...)}, reserved)
}

// writeBack stores or removes the document of one row: PAGEOUT1.
func (c *Company) writeBack(e *entry, m *message.Message, r *message.FeedRow) byte {
	if c.redirectTarget(r.Key, 0) != 0 {
		return PageChanged
	}
	old, _ := c.tables.keys.Find(r.Key)
	is := old.Version
	if is == r.Version { // already written back, although the leader does not know it
		return PagedOut
	}
	items := []message.Item{{Kind: message.SetKey, Key: r.Key, Value: 1, Data: r.Edit}}
	if r.Version == 0 {
		items[0] = message.Item{Kind: message.DropKey, Key: r.Key}
	}
	if is != r.Before || r.Version != 0 && r.Version <= is || r.Version > c.tables.newest || c.checkKeyLocks(m, &items[0]) != nil {
		return PageChanged
	}
	// The leader has acknowledged the document already, perhaps before an upgrade made the keys count.
	places, refused := c.placeNow(e, items, func() bool { return true })
	if refused != nil {
		return PageNoSpace
	}
	c.setKeyAs(e, &items[0], append(places, 0)[0], r.Version)
	c.logKey(e, m, r.Key, uint64(len(r.Edit)))
	return PagedOut
}

// maxRenewalChanges is about the number of changes that fill a feed. Listing more would only block the company.
const maxRenewalChanges = 1 << 16

// renewTable gives all keys of a table new versions. It appends a row for each to rows, up to half the size of a message.
func (c *Company) renewTable(e *entry, id string, rows []byte) []byte {
	from, before := []byte(id), []byte(id+strings.Repeat("\xff", message.MaxKey))
	count, last := c.tables.keys.Count(from, before), max(c.tables.newest, e.index-1)
	if count == 0 {
		return rows
	}
	e.MoreKeys = e.MoreKeys || uint64(len(e.Keys))+count > maxRenewalChanges
	version := last
	c.tables.keys.Range(from, before, func(key []byte, k keytree.Entry) bool {
		if version++; !e.MoreKeys {
			e.Keys = append(e.Keys, KeyChange{Key: string(key), Version: version, Before: k.Version})
		}
		if len(rows) < message.MaxData/2 {
			rows = message.AppendFeedRow(rows, &message.FeedRow{Key: key, Index: version, Version: version, Before: k.Version})
		}
		return !e.MoreKeys || len(rows) < message.MaxData/2
	})
	c.tables.newest = c.tables.keys.Renumber(from, before, last)
	return rows
}

// Version returns a key's version, or 0 if it is absent. free is true if the key belongs here and no transaction has locked it.
func (c *Company) Version(key []byte) (version uint64, free bool) {
	k, _ := c.tables.keys.Find(key)
	return k.Version, c.checkKeyLocks(&message.Message{}, &message.Item{Kind: message.DropKey, Key: key}) == nil && c.redirectTarget(key, 0) == 0
}

// PreparedItems returns the items that COMMITPREPARED of txn would apply, or none if it has ended. known is false for an unknown transaction.
func (c *Company) PreparedItems(txn message.Txn) (items []byte, known bool) {
	if p, is := c.prepared.Get(&preparedTxn{txn: txn}); is {
		return p.data, true
	}
	return nil, c.ended.has(txn)
}
