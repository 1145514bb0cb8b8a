package kv

import (
	"bytes"
	"context"
	"slices"

	"dmalloc/client/internal/scope"
	"dmalloc/message"
)

// countBatch is the number of keys that a company counts for one request. It bounds how long a count delays the company's writes.
const countBatch = 16384

// Count returns the number of keys in a range. The companies count, so the keys are not transferred.
//
// The range is counted in consecutive parts, each as of one instant. A part ends when one company has counted countBatch keys. So a
// count of up to countBatch keys is exact, and a larger one includes, once, every key that exists during the whole call. In a snapshot
// or a transaction, every count is exact.
func (st *Store) Count(ctx context.Context, s *Schema, r Range) (total uint64, err error) {
	for r.From != nil && !r.Empty() {
		var n uint64
		var next []byte
		if err := st.Covering(ctx, s, func(covering *Schema) (err error) {
			s = covering
			n, next, err = st.countPart(ctx, s, r)
			return err
		}); err != nil {
			return 0, err
		}
		total, r.From = total+n, next
	}
	return total, nil
}

// countPart counts the first keys of a range. next is where the rest begins, or nil.
func (st *Store) countPart(ctx context.Context, s *Schema, r Range) (n uint64, next []byte, err error) {
	if st.InTx(ctx) { // only a listing knows which of the transaction's own changes add or remove a key
		page, err := st.ListRange(ctx, s, r, ListOptions{Limit: MaxPage})
		return uint64(len(page.Rows)), page.Next, err
	}
	read := func() (checks rangeChecks, err error) {
		n, next, checks, err = st.tally(ctx, s, r)
		return checks, err
	}
	if scope.Active(ctx) || len(s.CompanyIDs()) == 1 { // a snapshot does not change, and one reply is atomic
		_, err = read()
	} else {
		err = st.readAtomically(ctx, s, r, read)
	}
	return n, next, err
}

// tally counts the keys from the start of a range up to the same key, next, in all companies. next is nil at the end of the range.
func (st *Store) tally(ctx context.Context, s *Schema, r Range) (n uint64, next []byte, checks rangeChecks, err error) {
	companies := s.CompanyIDs()
	tallies := make([]message.Tally, len(companies))
	ends := make([][]byte, len(companies)) // where each tally ends
	for {
		var pending []int
		for i := range companies {
			if !bytes.Equal(ends[i], r.Before) {
				pending = append(pending, i)
			}
		}
		if len(pending) == 0 {
			break
		}
		err := each(ctx, pending, func(i int) error {
			a, err := st.sendScan(ctx, companies[i], scanRequest{Range: r, mode: message.ScanCount, limit: countBatch, coverage: s.Coverage()})
			if err == nil {
				tallies[i], err = message.ParseTally(a.Data)
			}
			if ends[i] = tallies[i].Next; len(ends[i]) == 0 {
				ends[i] = r.Before
			}
			return err
		})
		if err != nil {
			return 0, nil, nil, err
		}
		if end := slices.MinFunc(ends, bytes.Compare); !bytes.Equal(end, r.Before) {
			r.Before, next = end, end
		}
	}
	checks = rangeChecks{}
	for i, t := range tallies {
		n += t.Count
		checks.add(companies[i], r.check(s, t.Digest, int(t.Count)+1))
	}
	return n, next, checks, nil
}
