package kv

import (
	"bytes"
	"context"
	"slices"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// MaxPage is the largest number of keys on one page of a listing.
const MaxPage = 4096

// scanMerged scans all companies, and returns the first limit keys of a range in order. It does not make the scans atomic.
func (st *Store) scanMerged(ctx context.Context, s *Schema, from, before []byte, limit int) ([]message.Row, error) {
	companies := make([]message.CompanyID, s.Companies-1)
	for i := range companies {
		companies[i] = message.CompanyID(i + 1)
	}
	parts := make([][]message.Row, len(companies))
	one := func(c message.CompanyID) (err error) {
		parts[c-1], err = st.ScanCompany(ctx, s, c, from, before, limit)
		return err
	}
	var err error
	if !st.InTx(ctx) && SnapshotOf(ctx) == nil {
		err = wait.Each(companies, one)
	} else { // a transaction or a snapshot allows only one goroutine
		for _, c := range companies {
			if err = one(c); err != nil {
				break
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return mergeRows(parts, limit), nil
}

// ScanCompany returns up to limit keys in [from, before) that one company has, in the view of ctx.
func (st *Store) ScanCompany(ctx context.Context, s *Schema, c message.CompanyID, from, before []byte, limit int) (all []message.Row, err error) {
	v := st.viewOf(ctx)
	for {
		rows, more, err := v.scan(ctx, s, c, from, before, uint64(limit-len(all)))
		if all = append(all, rows...); err != nil || !more || len(all) >= limit || len(rows) == 0 {
			return all, err
		}
		from = append(slices.Clone(rows[len(rows)-1].Key), 0)
	}
}

// ScanSpace returns all keys in one key space of a table. It does not make the scans atomic.
func (st *Store) ScanSpace(ctx context.Context, s *Schema, space byte) (all []message.Row, err error) {
	from, before := append([]byte(s.Prefix), space), append([]byte(s.Prefix), space+1)
	for {
		rows, err := st.scanMerged(ctx, s, from, before, MaxPage)
		if all = append(all, rows...); err != nil || len(rows) < MaxPage {
			return all, err
		}
		from = append(bytes.Clone(rows[len(rows)-1].Key), 0)
	}
}
