package sim

import (
	"strconv"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// notes keeps what an entry has made of the document, for those who ask: internal/server/documents/feed.go.
func (o *owner) recordFeed(a *company.Applied) {
	if o.heap == nil || o.g.w.faults&Documents == 0 || o.g.id != o.g.w.doc.company {
		return
	}
	for _, k := range a.Keys {
		if k.Key == documentID {
			o.feed = append(o.feed, message.FeedRow{Key: []byte(k.Key), Index: o.applied, Version: k.Version, Before: k.Before, Edit: k.Edit})
		}
	}
}

// newsSince are the changes behind an entry, and up to which one they are told. lost says that nobody knows.
func (o *owner) feedSince(cursor uint64) (rows []message.FeedRow, next uint64, lost bool) {
	if cursor == 0 || cursor < o.feedStart {
		return nil, o.applied, cursor != 0
	}
	for _, r := range o.feed {
		if r.Index > cursor {
			rows = append(rows, r)
		}
	}
	return rows, max(cursor, o.applied), false
}

// editIn finds the edit of a CHANGE.
func findEdit(data []byte) (items []message.Item, at int) {
	items, _ = message.ParseItems(data)
	for i := range items {
		if items[i].Kind == message.EditKey {
			return items, i
		}
	}
	return items, -1
}

// renamed is a CHANGE whose edit has another id in each entry: a planted bug.
func withUniqueEditID(data []byte, index uint64) []byte {
	items, at := findEdit(data)
	if at < 0 {
		return data
	}
	e, err := document.ParseEdit(items[at].Data)
	if err != nil {
		return data
	}
	e.ID += "/" + strconv.FormatUint(index, 10)
	items[at].Data = document.AppendEdit(nil, e)
	var b []byte
	for i := range items {
		b = message.AppendItem(b, &items[i])
	}
	return b
}

// acknowledgeEdit answers an edit by what this owner has: a planted bug.
func (o *owner) acknowledgeEdit(q *request) {
	if q.m.Op != message.CHANGE || o.heap == nil {
		return
	}
	items, at := findEdit(q.m.Data)
	if at < 0 {
		return
	}
	m := message.New(message.GET)
	m.Data = items[at].Key
	is := o.heap.Read(m)
	if _, report, err := document.Merge(is.Data, is.Length, items[at].Data); err == nil {
		a := q.m.Answer(message.Done, "")
		a.Length, a.Data = is.Length+1, report
		q.reply(a)
		q.reply = func(*message.Message) {}
	}
}
