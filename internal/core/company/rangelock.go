package company

import "dmalloc/message"

// isRangeLock reports whether a prepared transaction only locks a range of keys: its one item checks zero keys. From format 6 on,
// such a lock is granted even while other prepared transactions are about to change keys in the range. It relies on none of them,
// and a listing that had to find a moment without any could wait forever.
func isRangeLock(e *entry, items []message.Item) bool {
	return e.format >= 6 && len(items) == 1 && items[0].Kind == message.CheckKeys && items[0].Size == 0
}

// dropLog remembers when keys were last removed. A key that was added and removed again between two reads leaves no other trace.
// It is not replicated state: a replica that loads a snapshot assumes that keys were removed at the snapshot's index.
type dropLog struct {
	loaded uint64
	at     [64]uint64 // by the first byte of the key, which is random for each table
}

func (d *dropLog) note(key []byte, index uint64) { d.at[int(key[0])%len(d.at)] = index }

// last is the index of the last entry that removed a key covered by a check, or of a later entry. now is the company's index.
func (d *dropLog) last(x *message.Item, now uint64) uint64 {
	index := max(d.loaded, now>>message.IndexBits<<message.IndexBits) // a restore may have removed any key
	first, last := int(x.Key[0]), int(x.Key[0])
	if x.Kind == message.CheckKeys && len(x.Last) > 0 {
		last = int(x.Last[0])
	}
	for b := first; b <= last; b++ {
		index = max(index, d.at[b%len(d.at)])
	}
	return index
}
