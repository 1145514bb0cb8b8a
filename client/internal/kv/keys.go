package kv

import (
	"context"
	"crypto/sha256"

	"dmalloc/message"
)

// What follows are keys with values as companies have them, below what tables make of them. A key begins with the id of its table.

// Value is what a company has for a key.
type Value struct {
	Data    []byte
	Kind    uint64 // of the value, as its table counts types
	Version uint64 // 0: there is none
	Pending bool   // this transaction will set it, so it has no version yet
}

// ReadKey reads the value of a key.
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
	return Value{Data: a.Data, Kind: a.Value, Version: a.Length}, nil
}

// scanKeys lists the keys from one on and before another, most of them at most. more says that it stopped before the end.
func (st *Store) scanKeys(ctx context.Context, c message.CompanyID, from, before []byte, limit uint64) (rows []message.Row, more bool, err error) {
	m := message.New(message.SCAN)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKeys, Key: from, Last: before, Size: limit, Data: make([]byte, sha256.Size)})
	a, err := st.Do(ctx, c, m)
	if err == nil {
		err = a.Err()
	}
	if err == nil {
		rows, err = message.ParseRows(a.Data)
	}
	if err != nil {
		return nil, false, err
	}
	return rows, a.Length == 1, nil
}

// ChangeKeys has one company check and change keys, all or nothing. Length of the answer is the version that what was set has.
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
