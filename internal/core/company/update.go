package company

import (
	"dmalloc/internal/core/company/keyupdate"
	"dmalloc/message"
)

// An update is a SetKey whose result depends on the key's present state: an increment, or a put that keeps the deadline.

// admitUpdates charges a transaction to its entry's work budget and evaluates its checks, which is what admit does. It then turns
// updates into plain SetKey items, so that everything afterward treats them as puts. If the last item is an increment, it returns
// that item's reply, which still lacks the version.
func (c *Company) admitUpdates(e *entry, m *message.Message, items []message.Item) (*message.IncrementReply, *Result) {
	if refused := c.admit(e, m, items); refused != nil {
		return nil, refused
	}
	if !keyupdate.Any(items) {
		return nil, nil
	}

	counted, err := keyupdate.Resolve(items, c.tables.keys.Find, c.copyValue, e.now)
	if err != nil {
		return nil, new(refuse(message.CodeOf(err), "%s", err.Error()))
	}
	return counted, nil
}

// admitPrepared is admitUpdates for a PREPARE. It returns the encoded items for the prepared transaction to store, with the updates
// resolved. Their results stay valid until the commit, because their keys stay locked.
func (c *Company) admitPrepared(e *entry, m *message.Message, items []message.Item) (data []byte, refused *Result) {
	// A transaction that only locks a range for a listing checks no key, and must not be refused because of other transactions'
	// locks.
	if isRangeLock(e, items) {
		return m.Data, nil
	}

	hasUpdates := keyupdate.Any(items) // before admitUpdates replaces them
	_, refused = c.admitUpdates(e, m, items)
	if refused != nil || !hasUpdates {
		return m.Data, refused
	}

	// Resolving an update can lengthen its item, so the size is checked again.
	data = keyupdate.Encode(items)
	if len(data) > e.rules.partBytes() {
		return nil, wrong("the transaction is too large for company %s once its increments and deadlines are filled in; nothing was changed; split it",
			c.cfg.ID)
	}
	return data, nil
}
