package company

import (
	"slices"
	"strings"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// The documents of a namespace with the pager `live` are in a write-back cache: the leader changes them in its memory, and later writes
// them back to the log with PAGEOUT (package message, section 20). It issues their versions from a range that it has reserved in the
// log. If the leader fails, the changes that it had not written back are lost. The company remembers the range of versions that may
// be affected, a gap, so that watchers can learn that they have seen lost changes.
//
// For example, a leader reserves the versions 101 to 200, issues 101 to 130, and writes back all changes up to 120. The gap is then
// 121 to 200, because the company cannot know how many of them were issued. It is open while that leader may still write back
// more, and counts as lost from the first PAGEOUT of the next leader.
//
//	PAGEOUT1  A written-back document gets the version that its readers saw, and replaces only the version that it was based on.
//	PAGEOUT2  The versions that a leader issues are reserved for it, and those of a later leader are greater.

// MaxAhead is how many versions a leader can reserve at once.
const MaxAhead = 1 << 20

// The outcome of one row of a PAGEOUT. Despite these names, a row holds a document and not a page of memory.
const (
	PagedOut    = iota // the document is in the log
	PageChanged        // the stored version is not the one that the leader expects, or a transaction has locked the key
	PageNoSpace        // the company is full; nothing was changed
)

// maxGaps is the number of leader changes for which a company remembers the versions that may have been lost.
const maxGaps = 64

// versionGap is the range of versions between Before and Version, both exclusive. The gap from 121 to 200 is {120, 201}.
type versionGap struct{ Before, Version uint64 }

// liveLog tracks the versions that leaders may have acknowledged without writing them back, from format 7 on.
type liveLog struct {
	term uint64       // the term of the last PAGEOUT
	open versionGap   // the versions that the leader of that term has reserved, and not yet written back
	lost []versionGap // gaps of earlier terms, oldest first; snapshots share the array
}

// notePageOut records a PAGEOUT from the leader of term, and the versions that it reserved: those above reserved.After, up to
// reserved.Last. q.Written is the version up to which that leader has now written back all changes.
func (l *liveLog) notePageOut(term uint64, q message.PageOutRequest, reserved message.PageOutReply) {
	if term != l.term { // a new leader: what its predecessor has not written back may be lost
		if l.open.Before+1 < l.open.Version { // the previous leader's gap is not empty
			excess := max(0, len(l.lost)+1-maxGaps)
			l.lost = append(slices.Clip(l.lost[excess:]), l.open) // Clip forces a copy, because snapshots share the array
		}
		l.term = term
		l.open = versionGap{Before: reserved.After}
	}

	// The gap shrinks from below as the leader writes back, and grows above as it reserves more. The leader cannot have written
	// back the versions that this PAGEOUT reserves, so Before never passes reserved.After.
	l.open.Before = max(l.open.Before, min(q.Written, reserved.After))
	if q.Reserve > 0 {
		l.open.Version = reserved.Last + 1
	}
}

// noteArrival records a document that has moved here with its version. Another company issued the document's versions, so they
// may fall into this company's gaps by coincidence, and a watcher would then take them for lost. To prevent that, noteArrival
// forgets the gaps that begin below the document's version, and raises the start of the open gap to that version.
func (l *liveLog) noteArrival(version uint64) {
	overlaps := func(x versionGap) bool { return x.Before < version }
	if slices.ContainsFunc(l.lost, overlaps) {
		l.lost = slices.DeleteFunc(slices.Clone(l.lost), overlaps) // in a copy, because snapshots share the array
	}
	l.open.Before = max(l.open.Before, version)
}

// AppendGaps appends to rows, which watchers read, a row without a key for each range of versions that an earlier leader may have
// lost.
func (c *Company) AppendGaps(rows []byte) []byte {
	for _, x := range c.live.lost {
		rows = message.AppendFeedRow(rows, &message.FeedRow{Before: x.Before, Version: x.Version})
	}
	return rows
}

// pageOut applies PAGEOUT, which has a list of rows, and may also reserve versions. There are two kinds of rows:
//
//   - A row with a document's key writes that document back.
//   - A row whose key is only a table ID gives all keys of that table new versions. A new leader begins with this renewal, because
//     it cannot know which versions its predecessor issued.
//
// The reply's Data has one byte for the outcome of each row, followed by rows that list the renewed keys. A row that fails does
// not stop the others, and the versions are reserved in any case.
func (c *Company) pageOut(e *entry, m *message.Message) Result {
	if refused := c.checkTerm(m); refused != nil {
		return *refused
	}

	rows, _ := message.ParseFeedRows(m.Data) // checkPageOut has validated them
	outcomes := make([]byte, len(rows))
	var renewed []byte
	for i := range rows {
		x := &rows[i]
		if len(x.Key) == message.TableID {
			renewed = c.renewTable(e, string(x.Key), renewed)
			continue
		}

		// The row may also carry the replies that the leader gave from memory. They are stored only if the document is.
		answers, ok := cutAnswers(x)
		if !ok { // the replies are damaged, so the row is refused
			outcomes[i] = PageChanged
			continue
		}
		outcomes[i] = c.writeBack(e, m, x)
		if outcomes[i] == PagedOut {
			c.storeLiveAnswers(e, answers)
		}
	}

	// Reserve the versions that the leader will issue next: PAGEOUT2.
	q := m.PageOutRequest()
	reserved := message.PageOutReply{After: c.tables.newest, Last: c.tables.newest}
	if q.Reserve > 0 {
		reserved.After = max(c.tables.newest, e.index) // new versions are never below the index of their entry
		c.tables.newest = reserved.After + q.Reserve
		reserved.Last = c.tables.newest
	}

	if c.clients.keepsHistory {
		if slices.ContainsFunc(outcomes, func(outcome byte) bool { return outcome != PagedOut }) {
			q.Written = 0 // a row has failed, so the log does not have all changes up to that version after all
		}
		c.live.notePageOut(m.Term, q, reserved)
	}
	return WithView(Result{Data: append(outcomes, renewed...)}, reserved)
}

// writeBack stores or removes the document of one row, and returns the row's outcome: PAGEOUT1. r.Edit is the whole document, r.Version
// is the version that the leader gave it, and r.Before is the version that the leader expects the company to have.
func (c *Company) writeBack(e *entry, m *message.Message, r *message.FeedRow) byte {
	if c.redirectTarget(r.Key, 0) != 0 { // the key has moved to another company
		return PageChanged
	}
	old, _ := c.tables.keys.Find(r.Key) // an absent key has version 0

	if old.Version == r.Version { // already written back, although the leader does not know it
		return PagedOut
	}

	const valueType = 1 // the type number with which a document is stored
	items := []message.Item{{Kind: message.SetKey, Key: r.Key, Value: valueType, Data: r.Edit}}
	if r.Version == 0 {
		items[0] = message.Item{Kind: message.DropKey, Key: r.Key}
	}

	// The row must replace the version that the leader expects, with a greater one that has been reserved (PAGEOUT1, PAGEOUT2).
	sameBase := old.Version == r.Before
	advances := r.Version == 0 || r.Version > old.Version // version 0 removes the document
	reserved := r.Version <= c.tables.newest
	if !sameBase || !advances || !reserved || c.checkKeyLocks(m, &items[0]) != nil {
		return PageChanged
	}

	// The last argument of placeNow makes a full company accept the document, as far as its reserve allows (keyspace.go). The
	// leader has acknowledged the document already, perhaps before an upgrade made the keys count toward the capacity.
	places, refused := c.placeNow(e, items, func() bool { return true })
	if refused != nil {
		return PageNoSpace
	}
	at := append(places, 0)[0] // 0 if there is no value to place
	c.setKeyAs(e, &items[0], at, r.Version)
	c.logKey(e, m, r.Key, uint64(len(r.Edit)))
	return PagedOut
}

// maxRenewalChanges is about the number of changes that fill a feed. Listing more would only block the company.
const maxRenewalChanges = 1 << 16

// renewTable gives all keys of a table new versions. It appends a row for each to rows, up to half the size of a message.
func (c *Company) renewTable(e *entry, id string, rows []byte) []byte {
	from := []byte(id)
	before := []byte(id + strings.Repeat("\xff", message.MaxKey)) // greater than every key of the table
	count := c.tables.keys.Count(from, before)
	last := max(c.tables.newest, e.index-1) // the new versions follow it, so the first is at least the entry's index
	if count == 0 {
		return rows
	}

	// This walk only reports the versions that Renumber assigns below: to watchers in e.Keys, and to the leader in rows. MoreKeys
	// says that e.Keys is incomplete. The walk stops when neither list takes more.
	e.MoreKeys = e.MoreKeys || uint64(len(e.Keys))+count > maxRenewalChanges
	version := last
	c.tables.keys.Range(from, before, func(key []byte, k keytree.Entry) bool {
		version++
		if !e.MoreKeys {
			e.Keys = append(e.Keys, KeyChange{Key: string(key), Version: version, Before: k.Version})
		}
		if len(rows) < message.MaxData/2 {
			row := message.FeedRow{Key: key, Index: version, Version: version, Before: k.Version}
			rows = message.AppendFeedRow(rows, &row)
		}
		return !e.MoreKeys || len(rows) < message.MaxData/2
	})

	c.tables.newest = c.tables.keys.Renumber(from, before, last)
	return rows
}

// Version returns a key's version, or 0 if it is absent. free is true if the key has not moved to another company, and no
// prepared transaction has locked it. The write-back cache asks this before it serves a document from memory.
func (c *Company) Version(key []byte) (version uint64, free bool) {
	k, _ := c.tables.keys.Find(key)
	// A removal conflicts with every lock on the key, so asking whether one would be allowed finds them all.
	locked := c.checkKeyLocks(&message.Message{}, &message.Item{Kind: message.DropKey, Key: key}) != nil
	return k.Version, !locked && c.redirectTarget(key, 0) == 0
}

// PreparedItems returns the items that COMMITPREPARED of txn would apply, or none if it has ended. known is false for an unknown
// transaction. A COMMITPREPARED carries no items, so the write-back cache calls this to see whether one touches a live namespace.
// Salvage uses it too.
func (c *Company) PreparedItems(txn message.Txn) (items []byte, known bool) {
	if p, prepared := c.prepared.Get(&preparedTxn{txn: txn}); prepared {
		return p.data, true
	}
	return nil, c.ended.has(txn)
}
