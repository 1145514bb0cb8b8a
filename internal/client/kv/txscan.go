package kv

import (
	"bytes"
	"slices"
	"time"

	"dmalloc/message"
)

// scanRows returns the first rows of a range in company c, with the transaction's own changes applied. resume is where the rest
// of the range begins, or nil. The row of a key that the transaction has set has version 0. The range is validated at commit,
// which prevents phantoms.
func (tx *Tx) scanRows(s *Schema, c message.CompanyID, q scanRequest) (rows []message.Row, resume []byte, err error) {
	tx.checkMarker(c, s)
	rows, resume, err = tx.store.scanStored(tx.log.Context(), c, q)
	if err != nil {
		return nil, nil, err
	}

	// Record a check of the part of the range that the reply covers. It has one more key than was read, so that a new last key
	// is noticed.
	covered := Range{From: q.From, Before: slices.Clone(q.Before)}
	if resume != nil {
		covered.Before = resume
	}
	tx.add(c, covered.check(s, digest(rows), len(rows)+1))

	// Apply the transaction's own changes to the rows, in order.
	for i := range tx.log.Len() {
		company, x := tx.log.At(i)
		if !x.Changes() || !covered.Contains(x.Key) {
			continue
		}
		at, found := slices.BinarySearchFunc(rows, x.Key, func(r message.Row, key []byte) int {
			return bytes.Compare(r.Key, key)
		})

		// If a key has moved, its stored row may be in one company while its change is assigned to another. So that the key
		// appears only once, the scan of the assigned company shows the new row, and every other scan hides the key.
		hidden := x.Kind == message.DropKey || company != c
		switch {
		case x.Kind == message.ExtendKey && found: // the change only replaces the deadline
			rows[at].TTL = ttlAfter(x, found, rows[at].TTL)
		case hidden && found:
			rows = slices.Delete(rows, at, at+1)
		case hidden, x.Kind == message.ExtendKey:
			// There is no row to remove or to renew.
		case found: // a put replaces the stored row
			rows[at] = pendingRow(x, q.mode, ttlAfter(x, found, rows[at].TTL))
		default: // a put of a key that has no stored row here
			own := Value{TTL: ttlAfter(x, found, 0)}
			if x.KeepDeadline { // the row whose deadline it keeps may be in another company
				own, err = tx.ReadKey(c, x.Key)
				if err != nil {
					return nil, nil, err
				}
			}
			rows = slices.Insert(rows, at, pendingRow(x, q.mode, own.TTL))
		}
	}
	return rows, resume, nil
}

// pendingRow describes a key that the transaction will set.
func pendingRow(x *message.Item, mode message.ScanMode, ttl time.Duration) message.Row {
	r := message.Row{Key: x.Key, Kind: x.Value, Size: uint64(len(x.Data)), Deadline: x.Deadline, TTL: ttl}
	if mode == message.ScanValues {
		r.Value = slices.Clone(x.Data)
	}
	return r
}
