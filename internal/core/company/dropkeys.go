package company

import (
	"cmp"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// DropKeys is the item with which a client deletes a range of keys, such as those of a dropped table. One request is a bounded step:
// it deletes the first keys of the range and reports how many are left, and the client repeats it until there are none.

const (
	// dropKeysWork is what a DropKeys counts against the budget of its entry, which therefore applies at most four.
	dropKeysWork = maxEntryWork / 4
	// dropKeyBytes limits the keys that one step deletes, which must fit into one reply of the change feed.
	dropKeyBytes = message.MaxData / 2
	// quietDropKeyBytes is the limit for keys that the change feed does not report.
	quietDropKeyBytes = 2 << 20
)

// checkDropKeys refuses a DropKeys that is not the last item and the only change of a single-company CHANGE.
func checkDropKeys(m *message.Message, items []message.Item) *Result {
	at := slices.IndexFunc(items, func(x message.Item) bool { return x.Kind == message.DropKeys })
	if at < 0 {
		return nil
	}

	singleCompany := m.Op == message.CHANGE && m.Txn.IsZero()
	isLast := at == len(items)-1
	if !singleCompany || !isLast || slices.ContainsFunc(items[:at], isChange) {
		return wrong("the deletion of a range must be the last item and the only change of a CHANGE in one company")
	}
	return nil
}

// dropKeys applies x, a DropKeys for the range [x.Key, x.Last), after its request has passed its checks. It needs no space
// (KEYS2).
func (c *Company) dropKeys(e *entry, m *message.Message, x *message.Item) Result {
	// The client may ask to keep the deletions out of the change feed, which watchers read. Only a dropped table allows that.
	quiet := x.Value == message.DropQuietly && c.isDropped(x.Key)
	maxKeyBytes := uint64(quietDropKeyBytes)
	if !quiet {
		maxKeyBytes = dropKeyBytes
		expected := min(c.tables.keys.Count(x.Key, x.Last), message.MaxItems)
		e.Keys = slices.Grow(e.Keys, int(expected))
	}
	maxKeyBytes = cmp.Or(uint64(c.thresholds.DropKeyBytes), maxKeyBytes) // a configured threshold replaces both limits

	// DeleteFirst calls the function for each key that it deletes, and returns the space of their values.
	deleted, values := c.tables.keys.DeleteFirst(x.Key, x.Last, maxKeyBytes, func(key []byte, k keytree.Entry) {
		c.tables.keyBytes -= keyCost(key)
		c.updateLockTimer(key, 0, 0)
		if !quiet {
			e.Keys = append(e.Keys, KeyChange{Key: string(key), Before: k.Version})
		}
	})
	for _, v := range values {
		c.freeValue(v)
	}

	if deleted > 0 {
		c.tables.dropped.Note(x.Key, e.index) // tells later reads when keys were last removed
		c.logKey(e, m, x.Key[:message.TableID], 0)
	}
	return WithView(Result{}, message.DropKeysReply{Deleted: uint64(deleted), Left: c.tables.keys.Count(x.Key, x.Last)})
}
