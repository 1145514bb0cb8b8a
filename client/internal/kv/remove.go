package kv

import (
	"context"
	"maps"

	"dmalloc/message"
)

// RemoveRange buffers the removal of all keys of a range, and returns their number. check may refuse a key. After a failure the
// transaction has no new changes.
func (tx *Tx) RemoveRange(ctx context.Context, s *Schema, r Range, check func(message.Row) error) (uint64, error) {
	var keys [][]byte
	drops := map[message.CompanyID]int{}
	for r.From != nil {
		page, err := tx.store.ListRange(ctx, s, r, ListOptions{Limit: MaxPage})
		if err != nil {
			return 0, err
		}
		for _, row := range page.Rows {
			if err := check(row); err != nil {
				return 0, err
			}
			keys = append(keys, row.Key)
			drops[s.CompanyOf(row.Key)]++
		}
		if !tx.hasSpaceFor(drops) {
			return 0, message.Errorf(message.InvalidArgument, "too many keys to remove in a transaction, which can have at most %d checks and changes in each company; nothing was changed; "+
				"use a longer prefix, or remove the keys outside the transaction", message.MaxItems)
		}
		r.From = page.Next
	}
	for _, key := range keys {
		tx.DropKey(s.CompanyOf(key), key)
	}
	return uint64(len(keys)), nil
}

// hasSpaceFor reports whether the transaction can take so many more items in each company.
func (tx *Tx) hasSpaceFor(more map[message.CompanyID]int) bool {
	total := maps.Clone(more)
	for i := range tx.log.Len() {
		c, _ := tx.log.At(i)
		total[c]++
	}
	for c := range more {
		if total[c] > message.MaxItems {
			return false
		}
	}
	return true
}
