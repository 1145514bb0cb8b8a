package kv

import (
	"bytes"
	"context"
	"slices"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// There are two ways to count. total adds up the counts that the companies keep, and is the usual one. countInParts walks through
// the range, and takes a Tally of each piece. A Tally also has a digest of its keys, which removerange.go uses to delete them.

// countBatch is the number of keys that a company hashes for one request. It bounds how long that delays the company's writes.
const countBatch = 16384

// Count returns the number of keys that a range had at one instant. The companies count, so the keys are not transferred.
func (st *Store) Count(ctx context.Context, s *Schema, r Range) (n uint64, err error) {
	if r.Empty() {
		return 0, nil
	}

	// Outside a transaction or a snapshot, add up the counts that the companies keep. Covering repeats the call if the table has
	// grown into more companies.
	if !scope.Active(ctx) {
		err = st.Covering(ctx, s, func(s *Schema) (err error) {
			n, err = st.total(ctx, s, r)
			return err
		})
		return n, err
	}

	return st.countInParts(multistep.Begin(ctx), s, r) // with multistep, a restore between two parts fails the count
}

// companyTotal is a company's reply to message.ScanTotal. If two are equal, no key was added or removed between them.
type companyTotal struct {
	keys     uint64
	lastDrop string // identifies the last removal of a key, so that a removal and an addition do not cancel out
}

// total adds up the counts that the companies keep in their indexes. The counts must be from one instant, which total establishes
// in the cheapest way that works:
//
//   - A table in one company needs one request, because a single reply is atomic.
//   - Otherwise total asks all companies twice. If both rounds agree, no key was added or removed between them.
//   - If they differ, or if a prepared transaction is changing the range, total locks the range and asks again.
func (st *Store) total(ctx context.Context, s *Schema, r Range) (n uint64, err error) {
	companies := s.CompanyIDs()
	q := scanRequest{Range: r, mode: message.ScanTotal, limit: 1, coverage: s.Coverage()} // this mode ignores the limit
	if len(companies) > 1 {
		// A prepared transaction that changes the range makes a count uncertain. Normally the reply lists such transactions, and
		// the client asks for their outcomes and tries again. In a large, busy range, that might never end.
		//
		// A ScanTotal returns no values, so its budget serves as a flag: any value but 0 makes the company reply with Conflict
		// instead, and total then locks the range. A table in one company is never locked (see listOneCompany), so it keeps the
		// normal behavior.
		q.budget = 1
	}

	totals := make([]companyTotal, len(companies))
	// read fills totals. It has the signature that readLocked needs, but has no checks to return.
	read := func() (rangeChecks, error) {
		return nil, each(ctx, companies, func(c message.CompanyID) error {
			a, err := st.sendScan(ctx, c, q)
			if err == nil {
				totals[slices.Index(companies, c)] = companyTotal{keys: a.ScanPage().Count, lastDrop: string(a.Data)}
			}
			return err
		})
	}

	_, err = read()
	consistent := len(companies) == 1 // one reply is atomic
	firstRound := slices.Clone(totals)
	if err == nil && !consistent {
		_, err = read()
		consistent = err == nil && slices.Equal(firstRound, totals)
	}
	// Read under locks if the rounds have disagreed (err is nil), or if one has met a prepared transaction (Conflict). readLocked
	// returns false if a lock was lost during the read, and the loop then repeats it.
	for !consistent && (err == nil || message.CodeOf(err) == message.Conflict) {
		consistent, err = st.readLocked(ctx, s, r, read)
	}
	if err != nil {
		return 0, err
	}

	for _, t := range totals {
		n += t.keys
	}
	return n, nil
}

// countInParts counts a range piece by piece, in a transaction or a snapshot.
func (st *Store) countInParts(ctx context.Context, s *Schema, r Range) (n uint64, err error) {
	for r.From != nil && err == nil {
		if st.InTx(ctx) { // only a listing knows which of the transaction's own changes add or remove a key
			var page Page
			page, err = st.ListRange(ctx, s, r, ListOptions{Limit: st.PageKeys(MaxPage)})
			n += uint64(len(page.Rows))
			r.From = page.Next
		} else {
			var t Tally
			t, err = st.TallyFirst(ctx, s, r, st.PageKeys(countBatch))
			n += t.Count
			r.From = t.Next
		}
		wait.Report(ctx, "%d keys counted", n)
	}
	if err != nil {
		return 0, err
	}
	return n, nil
}

// Tally describes the first keys of a range as of one instant, without listing them.
type Tally struct {
	Count uint64
	Next  []byte // where the rest of the range begins, or nil
	// Checks has a CheckKeys for each company with some of the keys. It holds while they are unchanged, and no key is added among them.
	Checks map[message.CompanyID]message.Item
}

// TallyFirst returns the Tally of the start of a range, in which no company has more than limit keys. ctx must not carry a
// transaction.
func (st *Store) TallyFirst(ctx context.Context, s *Schema, r Range, limit int) (t Tally, err error) {
	if r.Empty() {
		return t, nil
	}

	err = st.Covering(ctx, s, func(s *Schema) error {
		read := func() (checks rangeChecks, err error) {
			t, checks, err = st.tally(ctx, s, r, limit)
			return checks, err
		}
		if scope.Active(ctx) || len(s.CompanyIDs()) == 1 { // a snapshot does not change, and one reply is atomic
			_, err := read()
			return err
		}
		return st.readAtomically(ctx, s, r, read)
	})
	return t, err
}

// tally counts the keys from the start of a range up to the same key in all companies. checks holds while the result is still
// true. Unlike sum.Checks, it also covers the companies that have none of the keys.
func (st *Store) tally(ctx context.Context, s *Schema, r Range, limit int) (sum Tally, checks rangeChecks, err error) {
	companies := s.CompanyIDs()
	tallies := make([]message.Tally, len(companies))
	ends := make([][]byte, len(companies)) // where each tally ends; nil at first, so that every company is asked

	// Each company stops after limit keys, and so at a different key. Cut the range at the earliest stop, and ask the companies
	// that went further again, until all tallies end at r.Before.
	//
	// For example, in the range [a, z), company 1 stops at f and company 2 at k. The range becomes [a, f), and company 2 counts
	// again, up to f. The next Tally begins at f.
	for {
		var pending []int
		for i := range companies {
			if !bytes.Equal(ends[i], r.Before) { // this company has not counted up to the present end of the range
				pending = append(pending, i)
			}
		}
		if len(pending) == 0 {
			break
		}

		err := each(ctx, pending, func(i int) error {
			q := scanRequest{Range: r, mode: message.ScanCount, limit: limit, coverage: s.Coverage()}
			a, err := st.sendScan(ctx, companies[i], q)
			if err == nil {
				tallies[i], err = message.ParseTally(a.Data)
			}
			ends[i] = tallies[i].Next
			if len(ends[i]) == 0 {
				ends[i] = r.Before
			}
			return err
		})
		if err != nil {
			return Tally{}, nil, err
		}

		earliest := slices.MinFunc(ends, bytes.Compare)
		if !bytes.Equal(earliest, r.Before) {
			r.Before = earliest
			sum.Next = earliest
		}
	}

	checks = rangeChecks{}
	sum.Checks = map[message.CompanyID]message.Item{}
	for i, t := range tallies {
		check := r.check(s, t.Digest, int(t.Count)+1) // one more key than counted, so that a new key after the last one is noticed
		checks.add(companies[i], check)
		if t.Count > 0 {
			sum.Count += t.Count
			sum.Checks[companies[i]] = check
		}
	}
	return sum, checks, nil
}
