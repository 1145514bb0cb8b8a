package keytree

import (
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// DropLog remembers when keys were last removed. A key that was added and removed again between two reads leaves no other trace.
// It is not replicated state: a replica that loads a snapshot assumes that keys were removed at the snapshot's index.
type DropLog struct {
	loaded uint64 // the index of that snapshot
	// at has the index of the last removal, in buckets by the first byte of the key, which is random for each table. Tables that share
	// a bucket see each other's removals, which only makes Last later than necessary.
	at   [64]uint64
	seal uint64 // the XOR of the other words
}

// NoteLoaded records the index of the snapshot that the replica has loaded.
func (d *DropLog) NoteLoaded(index uint64) { d.set(&d.loaded, index) }

// set changes a word. If that was damaged, the seal goes on showing it.
func (d *DropLog) set(word *uint64, index uint64) {
	d.seal ^= *word ^ index
	*word = index
}

// Check calls integrity.Fail if a bit has flipped.
func (d *DropLog) Check() {
	sum := d.loaded
	for _, index := range d.at {
		sum ^= index
	}
	if sum != d.seal {
		integrity.Fail("the record of removed keys")
	}
}

// Note records that the log entry with an index has removed a key.
func (d *DropLog) Note(key []byte, index uint64) { d.set(&d.at[int(key[0])%len(d.at)], index) }

// Last returns the index of the last entry that removed a key that the check x covers, or of a later entry. x checks either one
// key, or the range [x.Key, x.Last). now is the index of the company's last applied entry.
func (d *DropLog) Last(x *message.Item, now uint64) uint64 {
	d.Check()

	// A restore may have removed any key. It begins a new generation of the company, which is in the high bits of the index.
	generationStart := now >> message.IndexBits << message.IndexBits
	index := max(d.loaded, generationStart)

	first, last := int(x.Key[0]), int(x.Key[0])
	if x.Kind == message.CheckKeys && len(x.Last) > 0 {
		last = int(x.Last[0])
	}
	for b := first; b <= last; b++ {
		index = max(index, d.at[b%len(d.at)])
	}
	return index
}
