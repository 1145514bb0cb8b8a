package client

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"

	"dmalloc/message"
)

// What follows are keys with values as companies have them, below what tables make of them. A key begins with the id of its table.

// keyed is what a company has for a key.
type keyed struct {
	value   []byte
	kind    uint64 // of the value, as its table counts types
	version uint64 // 0: there is none
	pending bool   // this transaction will set it, so it has no version yet
}

// getKey reads the value of a key.
func (h *Heap) getKey(ctx context.Context, c message.CompanyID, key []byte) (keyed, error) {
	m := message.New(message.GET)
	m.Data = key
	a, err := h.do(ctx, c, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return keyed{}, err
	}
	return keyed{value: a.Data, kind: a.Value, version: a.Length}, nil
}

// scanKeys lists the keys from one on and before another, most of them at most. more says that it stopped before the end.
func (h *Heap) scanKeys(ctx context.Context, c message.CompanyID, from, before []byte, most uint64) (rows []message.Row, more bool, err error) {
	m := message.New(message.SCAN)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKeys, Key: from, Last: before, Size: most, Data: make([]byte, sha256.Size)})
	a, err := h.do(ctx, c, m)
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

// changeKeys has one company check and change keys, all or nothing. Length of the answer is the version that what was set has.
func (h *Heap) changeKeys(ctx context.Context, c message.CompanyID, items ...message.Item) (*message.Message, error) {
	m := message.New(message.CHANGE)
	for i := range items {
		m.Data = message.AppendItem(m.Data, &items[i])
	}
	a, err := h.do(ctx, c, m)
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// own finds the last change of this transaction to a key.
func (tx *Tx) own(c message.CompanyID, key []byte) (message.Item, bool) {
	for _, x := range slices.Backward(tx.items) {
		if (x.Kind == message.SetKey || x.Kind == message.DropKey) && x.company == c && string(x.Key) == string(key) {
			return x.Item, true
		}
	}
	return message.Item{}, false
}

// getKey reads the value of a key, with what this transaction has changed.
func (tx *Tx) getKey(c message.CompanyID, key []byte) (keyed, error) {
	if x, ok := tx.own(c, key); ok {
		return keyed{value: x.Data, kind: x.Value, pending: x.Kind == message.SetKey}, nil
	}
	k, err := tx.h.getKey(tx.ctx, c, key)
	if err == nil {
		tx.checkKey(c, key, k.version)
	}
	return k, err
}

// checkKey has the transaction fail with Conflict unless a key has this version when it commits; 0: there is none.
func (tx *Tx) checkKey(c message.CompanyID, key []byte, version uint64) {
	tx.key(c, message.Item{Kind: message.CheckKey, Key: key, Value: version})
}

func (tx *Tx) setKey(c message.CompanyID, key, value []byte, kind uint64) {
	tx.key(c, message.Item{Kind: message.SetKey, Key: key, Value: kind, Data: value})
}

func (tx *Tx) dropKey(c message.CompanyID, key []byte) {
	tx.key(c, message.Item{Kind: message.DropKey, Key: key})
}

func (tx *Tx) key(c message.CompanyID, x message.Item) {
	x.Key, x.Data = slices.Clone(x.Key), slices.Clone(x.Data)
	tx.items = append(tx.items, txItem{Item: x, company: c})
}

// scanKeys lists keys as Heap.scanKeys does, with what this transaction has changed. Of a key that it has set, the row has the
// version 0. Nobody can add a key among them, or remove one, before the transaction commits.
func (tx *Tx) scanKeys(c message.CompanyID, from, before []byte, most uint64) ([]message.Row, bool, error) {
	rows, more, err := tx.h.scanKeys(tx.ctx, c, from, before, most)
	if err != nil {
		return nil, false, err
	}
	h, end := sha256.New(), before
	for _, r := range rows {
		h.Write(message.AppendRow(nil, r.Key, r.Version))
	}
	x := message.Item{Kind: message.CheckKeys, Key: from, Last: slices.Clone(before), Size: uint64(len(rows)) + 1, Data: h.Sum(nil)}
	if more { // it is known up to the last row
		x.Size = uint64(len(rows))
		end = append(slices.Clone(rows[len(rows)-1].Key), 0)
	}
	changes := tx.items
	if x.Size > 0 {
		tx.key(c, x)
	}
	for _, y := range changes {
		if (y.Kind != message.SetKey && y.Kind != message.DropKey) || y.company != c || string(y.Key) < string(from) || string(y.Key) >= string(end) {
			continue
		}
		at, is := slices.BinarySearchFunc(rows, string(y.Key), func(r message.Row, key string) int { return strings.Compare(string(r.Key), key) })
		switch r := (message.Row{Key: y.Key, Kind: y.Value, Size: uint64(len(y.Data))}); {
		case y.Kind == message.DropKey && is:
			rows = slices.Delete(rows, at, at+1)
		case y.Kind == message.DropKey:
		case is:
			rows[at] = r
		default:
			rows = slices.Insert(rows, at, r)
		}
	}
	if len(rows) == 0 && more { // the transaction has removed all of them, and an empty result would end the listing
		return tx.scanKeys(c, end, before, most)
	}
	return rows, more, nil
}
