package kv

import (
	"context"
	"fmt"

	"dmalloc/message"
)

// RemoveRange buffers the removal of all keys of a range, and returns their number. check may refuse a key. After a failure the
// transaction has no new changes.
func (tx *Tx) RemoveRange(ctx context.Context, s *Schema, r Range, check func(message.Row) error) (uint64, error) {
	var keys [][]byte
	items := map[message.CompanyID]int{} // the size of the transaction in each company, including the removals
	counted := 0                         // the log's items that are included in items
	// List all keys first, and buffer their removal only once it is clear that they fit into the transaction.
	for r.From != nil {
		page, err := tx.store.ListRange(ctx, s, r, ListOptions{Limit: tx.store.PageKeys(MaxPage)})
		if err != nil {
			return 0, err
		}

		for ; counted < tx.log.Len(); counted++ { // reading a page has added checks to the transaction's log
			c, _ := tx.log.At(counted)
			items[c]++
		}
		for _, row := range page.Rows {
			if err := check(row); err != nil {
				return 0, err
			}
			keys = append(keys, row.Key)
			c := s.CompanyOf(row.Key)
			items[c]++
			if err := tx.store.CheckTxSize(c, items[c], 0); err != nil { // checks only the number of items
				return 0, fmt.Errorf("too many keys to remove: %w", err)
			}
		}
		r.From = page.Next
	}

	for _, key := range keys {
		tx.DropKey(s.CompanyOf(key), key)
	}
	return uint64(len(keys)), nil
}
