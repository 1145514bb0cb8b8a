package keyupdate

import (
	"encoding/binary"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// Any reports whether items include an update.
func Any(items []message.Item) bool {
	for i := range items {
		if items[i].IsUpdate() {
			return true
		}
	}
	return false
}

// MaxSize returns an upper bound on the size of the value that a SetKey stores.
func MaxSize(x *message.Item) int {
	if x.Counter != 0 { // an increment, whose Data is the delta and not the value
		return maxCounter
	}
	return len(x.Data)
}

// Increment returns the item that adds delta to a key and keeps its deadline. kind is the number of the value's type.
func Increment(key []byte, kind uint64, form message.CounterForm, delta int64) message.Item {
	return message.Item{
		Kind:         message.SetKey,
		Key:          key,
		Value:        kind,
		Counter:      form,
		KeepDeadline: true,
		Data:         binary.LittleEndian.AppendUint64(nil, uint64(delta)),
	}
}

// state is a key as the items so far leave it.
type state struct {
	exists        bool
	value         []byte // nil if it is too long for a counter
	ttl, deadline uint64 // as in an Item. ttl is 0 unless an item has set it
}

// Resolve replaces each update with a plain SetKey. The items' TTLs must have been converted into deadlines at the time now. find
// and read give the stored keys and values. If the last item is an increment, counted is its reply without the version.
func Resolve(
	items []message.Item,
	find func(key []byte) (keytree.Entry, bool),
	read func(keytree.Entry) []byte,
	now uint64,
) (counted *message.IncrementReply, err error) {
	changed := map[string]state{} // KEYUPDATE1
	for i := range items {
		x := &items[i]
		if x.Kind != message.SetKey && x.Kind != message.DropKey && x.Kind != message.ExtendKey {
			continue
		}

		isLast := i == len(items)-1
		k, known := changed[string(x.Key)]
		if !known {
			stored, found := find(x.Key)
			k = state{exists: found, deadline: stored.Deadline()}
			if found && stored.Size() <= maxCounter {
				k.value = read(stored)
			}
		}

		// An increment may create its key, and then has its own TTL. Any other item that keeps the deadline needs the key to exist.
		if x.KeepDeadline && k.exists {
			x.TTL, x.Deadline = k.ttl, k.deadline
		} else if x.KeepDeadline && x.Counter == 0 { // KEYUPDATE3
			return nil, message.Errorf(message.Missing, "cannot keep the TTL of a key that does not exist or has expired; nothing was changed; put it with a new TTL, or with none")
		}

		if x.Counter != 0 { // an increment: replace the delta in Data with the sum
			delta := int64(binary.LittleEndian.Uint64(x.Data))
			var sum int64
			x.Data, sum, err = Add(x.Counter, k.value, k.exists, delta)
			if err != nil {
				return nil, err
			}
			if isLast {
				left := message.TimeLeft(x.Deadline, now)
				counted = &message.IncrementReply{Sum: sum, LeftMS: uint64(left.Milliseconds())}
			}
		}

		// The item is now a plain one. Remember its effect for the later items about the same key.
		x.KeepDeadline = false
		x.Counter = 0
		if isLast {
			break // so that a single update never fills the map
		}

		if x.Kind != message.ExtendKey {
			k.exists = x.Kind == message.SetKey
			k.value = x.Data
		}
		k.ttl, k.deadline = x.TTL, x.Deadline
		changed[string(x.Key)] = k
	}
	return counted, nil
}

// Encode encodes resolved items for a prepared transaction, which converts their TTLs again when it commits.
func Encode(items []message.Item) (b []byte) {
	for _, x := range items {
		if x.TTL != 0 {
			x.Deadline = 0
		}
		b = message.AppendItem(b, &x)
	}
	return b
}
