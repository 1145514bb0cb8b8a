package sim

import (
	"slices"
	"strconv"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// recordFeed appends an entry's changes of the document to the change feed, as in internal/server/documents/feed.go.
func (o *owner) recordFeed(a *company.Applied) {
	for _, k := range a.Keys {
		if k.Key == documentID {
			o.feed = append(o.feed, message.FeedRow{
				Key:     []byte(k.Key),
				Index:   o.applied,
				Version: k.Version,
				Before:  k.Before,
				Edit:    k.Edit,
			})
		}
	}
}

// feedSince returns the changes after the log entry cursor, and the next cursor. A cursor of 0 starts a new feed at the current
// entry. lost means that the feed does not reach back to cursor, because the owner has restarted or installed a snapshot.
func (o *owner) feedSince(cursor uint64) (rows []message.FeedRow, next uint64, lost bool) {
	if cursor == 0 || cursor < o.feedStart {
		return nil, o.applied, cursor != 0
	}
	for _, r := range o.feed {
		if r.Index > cursor {
			rows = append(rows, r)
		}
	}
	return rows, max(cursor, o.applied), false // the cursor may come from an owner that is further ahead
}

// findEdit parses a CHANGE and returns the index of its edit, or -1.
func findEdit(data []byte) (items []message.Item, at int) {
	items, _ = message.ParseItems(data) // the simulation sends only valid requests
	return items, slices.IndexFunc(items, func(x message.Item) bool { return x.Kind == message.EditKey })
}

// withUniqueEditID implements a planted bug: it gives the edit in a CHANGE a different ID in each entry.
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
	return withItems(message.CHANGE, items...).Data
}

// acknowledgeEdit implements a planted bug: it answers an edit from the owner's local state, before the log has it.
func (o *owner) acknowledgeEdit(q *request) {
	if q.m.Op != message.CHANGE || o.heap == nil {
		return
	}
	items, at := findEdit(q.m.Data)
	if at < 0 {
		return
	}

	current := o.heap.Read(getKey(items[at].Key))
	version := current.GetReply().Version
	_, report, err := document.Merge(current.Data, version, items[at].Data)
	if err != nil {
		return
	}

	a := q.m.Answer(message.Done, "")
	a.Data = report
	message.Set(a, message.ChangeReply{Version: version + 1})
	q.reply(a)
	q.reply = func(*message.Message) {} // suppress the real reply
}
