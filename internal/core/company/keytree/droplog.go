package keytree

import "dmalloc/message"

// DropLog remembers when keys were last removed. A key that was added and removed again between two reads leaves no other trace.
// It is not replicated state: a replica that loads a snapshot assumes that keys were removed at the snapshot's index.
type DropLog struct {
	Loaded uint64 // the index of that snapshot
	// at has the index of the last removal, in buckets by the first byte of the key, which is random for each table. Tables that share
	// a bucket see each other's removals, which only makes Last later than necessary.
	at [64]uint64
}

// Note records that the log entry with an index has removed a key.
func (d *DropLog) Note(key []byte, index uint64) { d.at[int(key[0])%len(d.at)] = index }

// Last returns the index of the last entry that removed a key that the check x covers, or of a later entry. x checks either one
// key, or the range [x.Key, x.Last). now is the index of the company's last applied entry.
func (d *DropLog) Last(x *message.Item, now uint64) uint64 {
	// A restore may have removed any key. It begins a new generation of the company, which is in the high bits of the index.
	generationStart := now >> message.IndexBits << message.IndexBits
	index := max(d.Loaded, generationStart)

	first, last := int(x.Key[0]), int(x.Key[0])
	if x.Kind == message.CheckKeys && len(x.Last) > 0 {
		last = int(x.Last[0])
	}
	for b := first; b <= last; b++ {
		index = max(index, d.at[b%len(d.at)])
	}
	return index
}
