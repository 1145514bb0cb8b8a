package kv

import (
	"context"
	"time"

	"dmalloc/message"
)

// The methods in this file send one request to one company. They take stored keys, and ignore schemas and markers.

// Value is the state of a key. The key exists if Version is not 0 or Pending is set.
type Value struct {
	Data    []byte
	Kind    uint64        // the number of the value's type in its table
	Version uint64        // 0 if the key has no committed value
	Pending bool          // the caller's transaction will set the key, so it has no version yet
	TTL     time.Duration // the time that the key had left when it was read; 0 if it does not expire
}

// ReadKey sends a GET for a stored key. ctx must not carry a transaction or a snapshot.
func (st *Store) ReadKey(ctx context.Context, c message.CompanyID, key []byte) (Value, error) {
	m := message.New(message.GET)
	m.Data = key
	a, err := st.Do(ctx, c, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return Value{}, err
	}
	k := Value{Data: a.Data, Kind: a.Value, Version: a.Length}
	if a.Token > 1 { // 1 marks the reply for a live document
		k.TTL = time.Duration(a.Token-1) * time.Millisecond
	}
	return k, nil
}

// ChangeKeys sends a CHANGE, whose checks and changes one company applies atomically. The reply's Length is the new version.
func (st *Store) ChangeKeys(ctx context.Context, c message.CompanyID, items ...message.Item) (*message.Message, error) {
	m := message.New(message.CHANGE)
	for i := range items {
		m.Data = message.AppendItem(m.Data, &items[i])
	}
	a, err := st.Do(ctx, c, m)
	if err == nil {
		err = a.Err()
	}
	return a, err
}
