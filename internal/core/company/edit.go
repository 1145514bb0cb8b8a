package company

import (
	"slices"

	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// An EditKey merges an edit into a document, which is the value of a key. All owners merge in the log's order, so they agree, and what is
// set is placed like any other value.
//
//	EDIT1  An edit is done once, however often and by whomever it is sent: the document remembers it, and the client's answer is kept, too.
//	EDIT2  An edit that is refused changes nothing, and costs no room.

// mostScratch is how many bytes are used again for what is read and merged. There may be many companies.
const maxScratch = 128 << 10

// editOf is the place of the EditKey among the items of a CHANGE, -1 if there is none.
func editIndex(items []message.Item) int {
	return slices.IndexFunc(items, func(x message.Item) bool { return x.Kind == message.EditKey })
}

// editable refuses an EditKey that is not the one change of its CHANGE.
func checkEdit(m *message.Message, items []message.Item) *Result {
	at := editIndex(items)
	if at < 0 {
		return nil
	}
	for i := range items {
		if x := &items[i]; i != at && x.Kind != message.CheckKey && x.Kind != message.CheckKeys || m.Op != message.CHANGE || !m.Txn.IsZero() {
			return wrong("an edit is the one change of its CHANGE, in one company, beside checks of keys; in a larger transaction merge it yourself, and set the key")
		}
	}
	return nil
}

// edit is a CHANGE with an EditKey.
func (c *Company) edit(e *entry, m *message.Message, items []message.Item) Result {
	x := &items[editIndex(items)]
	if refused := c.checkKeyLocks(m, x); refused != nil {
		return *refused
	}
	if refused := c.chargeWork(e, items); refused != nil {
		return *refused
	}
	version, stored := c.valueOf(x.Key)
	// A keyed client never confirms a reply, and may ask for it again much later, so its answer keeps the hash. For other clients,
	// followers save the time of computing it.
	keepHash := e.format >= 6 && m.Low == 1
	next, report, err := document.MergeTo(c.tables.mergeBuf, stored, version, x.Data, e.Unasked && !keepHash)
	done := func(version uint64) Result {
		r := Result{Value: 1, Length: version, Data: c.limitReport(e, report)}
		if keepHash {
			r.Size = KeptHash(report)
		}
		return r
	}
	if err == nil && next == nil { // EDIT1. What is checked was so before the edit was done
		return done(version)
	}
	c.tables.mergeBuf = next
	for i := range items {
		if items[i].Kind != message.EditKey {
			if refused := c.judgeKey(m, i, &items[i]); refused != nil {
				return *refused
			}
		}
	}
	if err != nil {
		return refuse(message.CodeOf(err), "%s", err.Error())
	}
	edit := x.Data
	x.Kind, x.Data = message.SetKey, next
	// Each edit adds to the document's history, so even a removal can make the stored document larger.
	noNewContent := func() bool { return stored != nil && contentSize(next) <= contentSize(stored) }
	places, refused := c.placeNow(e, items, noNewContent) // EDIT2
	if refused != nil {
		return *refused
	}
	c.applyItems(e, m, items, places)
	if cap(next) > maxScratch {
		c.tables.readBuf, c.tables.mergeBuf = nil, nil
	}
	change := &e.Keys[len(e.Keys)-1]
	change.Edit, change.Value = edit, nil // the next edit reuses the memory of the value
	return done(c.tables.newest)
}

// valueOf is what a key has, and its version; 0 if it is not there. The bytes are good until it is asked again.
func (c *Company) valueOf(key []byte) (version uint64, value []byte) {
	k, found := c.tables.keys.Find(key)
	if !found {
		return 0, nil
	}
	c.tables.readBuf = slices.Grow(c.tables.readBuf[:0], int(k.Size())+1)[:k.Size()]
	c.pages.ReadAt(c.off(k.At), c.tables.readBuf)
	return k.Version, c.tables.readBuf
}

// recall puts the report of an edit into the answer that was kept without it, if the document still has it.
func (c *Company) restoreReport(m *message.Message, r *Result) {
	if m.Op != message.CHANGE || r.Code != message.Done || !m.Txn.IsZero() {
		return
	}
	items, err := message.ParseItems(m.Data)
	at := editIndex(items)
	if err != nil || at < 0 || c.usage().reports >= maxEntryReports { // BUDGET2
		return
	}
	version, stored := c.valueOf(items[at].Key)
	c.usage().reports += len(stored)
	r.Data = RepeatedReport(r.Size, stored, version, items[at].Data)
}
