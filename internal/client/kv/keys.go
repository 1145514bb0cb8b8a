package kv

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// The methods in this file send one request to one company, and follow its redirects. They take stored keys, and ignore schemas
// and markers.

// Value is the state of a key. The key exists if Version is not 0 or Pending is set.
type Value struct {
	Data []byte
	// Kind is the number of the value's type in its table. If the key does not exist, it holds GetReply.Newest instead: the
	// newest version of all keys in the company.
	Kind    uint64
	Version uint64        // 0 if the key has no committed value
	Pending bool          // the caller's transaction will set the key, so it has no version yet
	TTL     time.Duration // the time that the key had left when it was read; 0 if it does not expire
	Index   uint64        // the log index at which the company was read
}

// ReadKey sends a GET for a stored key. ctx must not carry a transaction or a snapshot.
func (st *Store) ReadKey(ctx context.Context, c message.CompanyID, key []byte) (Value, error) {
	k, _, err := st.LocateKey(ctx, c, key)
	return k, err
}

// LocateKey is ReadKey, and also returns the company that owns the key.
func (st *Store) LocateKey(ctx context.Context, c message.CompanyID, key []byte) (Value, message.CompanyID, error) {
	m := message.New(message.GET)
	m.Data = key
	a, err := st.DoKey(ctx, c, key, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return Value{}, c, err
	}

	got := a.GetReply()
	k := Value{
		Data:    a.Data,
		Kind:    got.Type,
		Version: got.Version,
		TTL:     time.Duration(got.LeftMS) * time.Millisecond,
		Index:   a.Index,
	}
	if got.Version == 0 {
		k.Kind = got.Newest
	}
	return k, a.Company, nil
}

// usualItemOverhead is about what encoding adds to the key and the data of an item.
const usualItemOverhead = 12

// ChangeKeys sends a CHANGE, whose checks and changes one company applies atomically. The reply's ChangeReply has the new
// version, and its Company is the one that answered. Elsewhere means that the keys belong to several companies: see [Regroup].
func (st *Store) ChangeKeys(ctx context.Context, c message.CompanyID, items ...message.Item) (*message.Message, error) {
	var trail Trail // the redirects so far, so that follow notices a circle
	for {
		m := message.New(message.CHANGE)
		m.Data = st.encodeItems(c, items)
		a, err := st.Do(ctx, c, m)
		if err != nil {
			return nil, err
		}
		a.Company = c
		if !slots.IsRedirect(a) {
			return a, a.Err()
		}

		// Keys have moved. Regroup divides the items by their new companies, and the change can follow them only if there is just
		// one. follow runs even if there are several, because it also refreshes the slot map for the caller's next attempt.
		parts := Regroup(a, items)
		if len(parts) == 0 {
			return a, a.Err()
		}
		first := slices.IndexFunc(items, func(x message.Item) bool { return slots.Placed(x.Key) }) // a marker is not in any slot
		if err := st.follow(ctx, &trail, c, items[first].Key); err != nil {
			return nil, err
		}
		if len(parts) > 1 {
			return a, a.Err()
		}
		c = parts[0].Company
	}
}

// encodeItems encodes the items of a request to company c.
func (st *Store) encodeItems(c message.CompanyID, items []message.Item) []byte {
	size := 0
	for i := range items {
		size += len(items[i].Key) + len(items[i].Data) + usualItemOverhead
	}
	data := make([]byte, 0, size)
	for i := range items {
		data = st.AppendRouted(data, c, &items[i])
	}
	return data
}
