package company

import (
	"slices"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// An EditKey merges an edit into a document, which is the value of a key. All owners merge in log order, so they get the same result,
// which is stored like any other value.
//
//	EDIT1  An edit is applied once, whoever resends it: the document records its ID, and the client's reply is stored, too.
//	EDIT2  A refused edit changes nothing and takes no space.

// maxScratch is the largest read or merge buffer that is kept for reuse. It is small because there may be many companies.
const maxScratch = 128 << 10

// editIndex returns the index of the EditKey among the items of a CHANGE, or -1.
func editIndex(items []message.Item) int {
	return slices.IndexFunc(items, func(x message.Item) bool { return x.Kind == message.EditKey })
}

// checkEdit refuses an EditKey that is not the only change of a single-company CHANGE.
func checkEdit(m *message.Message, items []message.Item) *Result {
	at := editIndex(items)
	if at < 0 {
		return nil
	}

	singleCompany := m.Op == message.CHANGE && m.Txn.IsZero()
	for i := range items {
		kind := items[i].Kind
		allowed := i == at || kind == message.CheckKey || kind == message.CheckKeys
		if !allowed || !singleCompany {
			return wrong("an edit is the one change of its CHANGE, in one company, beside checks of keys; in a larger transaction merge it yourself, and set the key")
		}
	}
	return nil
}

// edit applies a CHANGE that has an EditKey.
func (c *Company) edit(e *entry, m *message.Message, items []message.Item) Result {
	x := &items[editIndex(items)]
	if refused := c.checkKeyLocks(m, x); refused != nil {
		return *refused
	}
	if refused := c.chargeWork(e, items); refused != nil {
		return *refused
	}

	version, stored := c.valueOf(x.Key)
	// The reply to an edit is a report, which includes a hash of the document. A stored reply omits the report, and restoreReport
	// rebuilds it for a retry. The hash costs time, so it is computed only if it is needed:
	//
	//   - A client with an idempotency key may retry much later, so its stored reply keeps the hash. Such a client never
	//     acknowledges a reply, and is recognized by a Low of 1.
	//   - For any other client, only the owner that sends the reply needs the hash. At the others, e.NoWaiter is set.
	keepHash := e.rules.editHashes && m.Low == 1
	skipHash := e.NoWaiter && !keepHash

	// next is the merged document, or nil if the document already has the edit. The error of the merge is reported only after the
	// checks, below. done builds the reply to a successful edit.
	next, report, err := document.MergeTo(c.tables.mergeBuf, stored, version, x.Data, skipHash)
	done := func(version uint64) Result {
		reply := message.ChangeReply{Applied: true, Version: version, HasHash: keepHash}
		if keepHash {
			reply.Hash = document.ReportHash(report)
		}
		return WithView(Result{Data: c.limitReport(e, report)}, reply)
	}
	if err == nil && next == nil { // a duplicate (EDIT1), whose checks passed when it was first applied
		return done(version)
	}
	c.tables.mergeBuf = next // the next edit reuses the memory

	// A failed check takes precedence over a failed merge.
	for i := range items {
		if items[i].Kind != message.EditKey {
			if refused := c.validateKeyItem(m, i, &items[i]); refused != nil {
				return *refused
			}
		}
	}
	if err != nil {
		return refuse(message.CodeOf(err), "%s", err.Error())
	}

	// From here on, the edit is a put of the merged document.
	edit := x.Data
	x.Kind = message.SetKey
	x.Data = next

	// Each edit adds to the document's history, so even a removal can make the stored document larger. A full company must still
	// let users remove content. So an edit is exempt from the capacity if noNewContent says that only the history grows.
	//
	// Exempt edits use the reserve, a margin beyond the capacity. Locks may go beyond even that (KEYS5). While the reserve is
	// exceeded, edits lose their exemption, so that history cannot fill the space that was opened for locks.
	noNewContent := func() bool { return stored != nil && contentSize(next) <= contentSize(stored) }
	if e.rules.editsWithinReserve && !c.fitsReserve(0) {
		noNewContent = nil
	}
	places, refused := c.placeNow(e, items, noNewContent) // EDIT2
	if refused != nil {
		return *refused
	}

	c.applyItems(e, m, items, places)
	if cap(next) > maxScratch {
		c.tables.readBuf, c.tables.mergeBuf = nil, nil
	}

	// applyItems has reported a put. Report the edit in place of the whole document.
	change := &e.Keys[len(e.Keys)-1]
	change.Edit = edit
	change.Value = nil // the next edit reuses the memory of the value
	return done(c.tables.newest)
}

// valueOf returns a key's version, or 0 if it is absent, and its value. The value is valid until the next call.
func (c *Company) valueOf(key []byte) (version uint64, value []byte) {
	k, found := c.tables.keys.Find(key)
	if !found {
		return 0, nil
	}
	size := k.Size()
	c.tables.readBuf = slices.Grow(c.tables.readBuf[:0], int(size)+1)[:size] // not nil, even for an empty value
	c.pages.ReadAt(c.off(k.At), c.tables.readBuf)
	return k.Version, c.tables.readBuf
}

// restoreReport rebuilds the report of an edit, which a stored reply omits, if the document still remembers the edit. m is a
// retry, and r is its stored reply, whose Data gets the report. It does nothing for other requests.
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
	r.Data = RepeatedReport(r.View().ChangeReply(), stored, version, items[at].Data)
}
