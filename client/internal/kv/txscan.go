package kv

import (
	"bytes"
	"slices"

	"dmalloc/message"
)

// scanEntries is Store.scanStored with the transaction's own changes applied. The entry of a key that it has set has version 0. The
// range is validated at commit, which prevents phantoms.
func (tx *Tx) scanEntries(s *Schema, c message.CompanyID, q scanRequest) (entries []message.Entry, resume []byte, err error) {
	tx.checkMarker(c, s)
	if entries, resume, err = tx.store.scanStored(tx.log.Context(), c, q); err != nil {
		return nil, nil, err
	}
	covered := Range{q.From, slices.Clone(q.Before)}
	if resume != nil {
		covered.Before = resume
	}
	tx.add(c, covered.check(digest(entries), len(entries)+1))
	for i := range tx.log.Len() {
		company, x := tx.log.At(i)
		if company != c || x.Kind != message.SetKey && x.Kind != message.DropKey || !covered.Contains(x.Key) {
			continue
		}
		at, found := slices.BinarySearchFunc(entries, x.Key, func(e message.Entry, key []byte) int { return bytes.Compare(e.Key, key) })
		switch {
		case x.Kind == message.DropKey && found:
			entries = slices.Delete(entries, at, at+1)
		case x.Kind == message.DropKey:
		case found:
			entries[at] = pendingEntry(x, q.mode)
		default:
			entries = slices.Insert(entries, at, pendingEntry(x, q.mode))
		}
	}
	return entries, resume, nil
}

// pendingEntry describes a key that the transaction will set.
func pendingEntry(x *message.Item, mode message.ScanMode) message.Entry {
	e := message.Entry{Row: message.Row{Key: x.Key, Kind: x.Value, Size: uint64(len(x.Data))}}
	if mode == message.ScanValues {
		e.Value = slices.Clone(x.Data)
	}
	return e
}
