package company

import "dmalloc/message"

// isRangeLock reports whether a prepared transaction only locks a range of keys: its one item checks zero keys. From format 6 on,
// such a lock is granted even while other prepared transactions are about to change keys in the range. It relies on none of them,
// and a listing that had to find a moment without any could wait forever.
func isRangeLock(e *entry, items []message.Item) bool {
	if !e.rules.rangeLocks || len(items) != 1 {
		return false
	}
	return items[0].Kind == message.CheckKeys && items[0].Size == 0
}
