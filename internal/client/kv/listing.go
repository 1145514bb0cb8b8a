package kv

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A table's keys may be in several companies, and each company answers at another time. To list a page as of one instant, a
// client first scans without locks and validates the result like a read-only transaction. If writers changed the page
// meanwhile, it locks the range in every company and scans again. So a listing writes nothing while the page is quiet, and
// finishes however busy the page is. docs/design/transactions.md has the argument.
//
// Store.merge (scan.go) does the scanning. It returns the page, and a cursor for each company, which has the rows that the
// company has returned. Page.checks turns each cursor into a check of the digest of those rows, and the validation sends those
// checks.
//
// Companies have no operation that only locks a range. A lock is therefore a transaction that checks the range, and is prepared
// but not yet committed. Like any prepared transaction, it must name another company as its home (coordinator).

// LockBackoff is the longest pause between two attempts of a listing that waits for prepared transactions.
const LockBackoff = 2 * time.Millisecond

const (
	// MaxPage is the largest number of keys on one page of a listing.
	MaxPage = 4096
	// MaxPageBytes is the largest size of the values on one page of a listing, as they are stored.
	MaxPageBytes = 4 << 20
)

// Thresholds returns the limits that tests can lower, such as the size of a page. The caller must not change them.
func (st *Store) Thresholds() *message.Thresholds { return &st.Directory().Settings.Thresholds }

// PageKeys returns the number of keys for one step through a range: usual, unless a test has lowered it.
func (st *Store) PageKeys(usual int) int {
	return min(usual, cmp.Or(st.Thresholds().PageKeys, usual))
}

// ListOptions selects the size and the contents of a page.
type ListOptions struct {
	Limit  int  // the largest number of keys, at least 1
	Values bool // include the values. The page then also ends before they exceed MaxPageBytes
	// Partial lets a listing (see package listing) skip the companies that are down. Such a page is not from one instant.
	Partial bool
}

// Page is the beginning of a range as of one instant.
type Page struct {
	Rows []message.Row // in key order; not empty unless Next is nil
	Next []byte        // the stored key that follows the rows, or nil at the end of the range
}

// ListRange returns the first page of a range in the view of ctx. To get the next page, set r.From to the page's Next.
func (st *Store) ListRange(ctx context.Context, s *Schema, r Range, o ListOptions) (page Page, err error) {
	// Covering repeats the call if the table has grown into companies that s does not list.
	err = st.Covering(ctx, s, func(s *Schema) (err error) {
		page, err = st.listCovered(ctx, s, r, o)
		if o.Partial && message.CodeOf(err) == message.Unavailable && !scope.Active(ctx) {
			// Read again without the companies that the listing knows to be down. A transaction or a snapshot (an active scope)
			// never gets such an incomplete page.
			up := slices.DeleteFunc(s.CompanyIDs(), listing.From(ctx).Skip)
			if len(up) < len(s.CompanyIDs()) {
				page, _, err = st.merge(ctx, s, up, r, o)
			}
		}
		return err
	})
	return page, err
}

// listCovered is ListRange in the companies of s.
func (st *Store) listCovered(ctx context.Context, s *Schema, r Range, o ListOptions) (page Page, err error) {
	switch {
	case r.Empty():
		return Page{}, nil
	case scope.Active(ctx): // a snapshot does not change, and a transaction validates what it has read when it commits
		page, _, err = st.merge(ctx, s, s.CompanyIDs(), r, o)
		return page, err
	case len(s.CompanyIDs()) == 1:
		return st.listOneCompany(ctx, s, r, o)
	}

	err = st.readAtomically(ctx, s, r, func() (checks rangeChecks, err error) {
		var cursors []*cursor // the rows that each company has returned
		page, cursors, err = st.merge(ctx, s, s.CompanyIDs(), r, o)
		return page.checks(s, r, cursors), err
	})
	return page, err
}

// listOneCompany is ListRange for a table in a single company. It does not lock the range. A lock is a prepared transaction, whose
// home (coordinator) must be another company, and the client chooses homes only among the table's companies.
//
// A single reply is atomic, however. If the page needs several replies and changes between them, listOneCompany reads again, and
// shortens the page to what one reply has.
func (st *Store) listOneCompany(ctx context.Context, s *Schema, r Range, o ListOptions) (Page, error) {
	page, cursors, err := st.merge(ctx, s, s.CompanyIDs(), r, o)
	if err != nil || cursors[0].replies == 1 {
		return page, err
	}
	valid, err := st.validate(ctx, s, page.checks(s, r, cursors))
	if valid || err != nil {
		return page, err
	}

	// The page has changed between the replies. Read a single reply into a new cursor.
	cur := &cursor{company: cursors[0].company, resume: r.From}
	if err := st.advance(ctx, s, cur, o.request(r, 1)); err != nil { // 1: the number of companies that share the page
		return Page{}, err
	}
	page = firstPage([]*cursor{cur}, o)
	if page.Next == nil && cur.resume != nil {
		// The range has more keys, but the page does not say where they begin. A reply that stops early has at least two rows,
		// so the last one can become the start of the next page.
		last := len(page.Rows) - 1
		page = Page{Rows: page.Rows[:last], Next: page.Rows[last].Key}
	}
	return page, nil
}

// rangeChecks has, for each company, the encoded check that holds while what was read there is unchanged.
type rangeChecks map[message.CompanyID][]byte

func (all rangeChecks) add(c message.CompanyID, x message.Item) {
	all[c] = message.AppendItem(all[c], &x)
}

// checks returns the checks of a page of r that was merged from cursors. Changes after the page do not matter.
func (p Page) checks(s *Schema, r Range, cursors []*cursor) rangeChecks {
	if p.Next != nil {
		r.Before = p.Next
	}

	all := rangeChecks{}
	for _, cur := range cursors {
		onPage := sort.Search(len(cur.rows), func(i int) bool { return !r.Contains(cur.rows[i].Key) })
		check := r.check(s, digest(cur.rows[:onPage]), onPage+1) // one more key than was read, so that a new last key is noticed
		all.add(cur.company, check)
	}
	return all
}

// readAtomically calls read, which reads from the start of r in all companies, until its result has existed at one instant. read
// returns the checks that hold while its result is unchanged. If those fail, readAtomically reads again under locks.
func (st *Store) readAtomically(ctx context.Context, s *Schema, r Range, read func() (rangeChecks, error)) error {
	checks, err := read()
	if err != nil {
		return err
	}
	ok, err := st.validate(ctx, s, checks)
	for !ok && err == nil {
		ok, err = st.readLocked(ctx, s, r, read)
	}
	return err
}

// validate reports whether all checks held at one instant.
func (st *Store) validate(ctx context.Context, s *Schema, checks rangeChecks) (bool, error) {
	ok, err := st.ValidateReads(ctx, s.CompanyIDs(), checks)
	if message.CodeOf(err) == message.Conflict {
		return false, nil
	}
	return ok, err
}

// readLocked locks the range in every company, reads it, and releases the locks. ok is false if a lock was lost meanwhile:
// it expires like any prepared transaction, and a snapshot or a restore ends it.
func (st *Store) readLocked(ctx context.Context, s *Schema, r Range, read func() (rangeChecks, error)) (ok bool, err error) {
	st = st.Unkeyed()              // the number of messages varies, so they must not use the numbers of a keyed request
	ctx = rpc.WithoutReceipts(ctx) // the caller did not ask for receipts of locks
	companies := s.CompanyIDs()
	locks := map[message.CompanyID]message.Txn{}
	homes := map[message.CompanyID]message.CompanyID{}
	for i, c := range companies {
		// Each lock is a transaction of its own, because a company cannot be the home (coordinator) of one that it has prepared.
		locks[c] = st.Unkeyed().NewTxn()
		homes[c] = companies[(i+1)%len(companies)] // any other company will do
	}

	// Lock the range. A check that covers zero keys always holds, but preparing it locks the whole range.
	emptyCheck := r.check(s, digest(nil), 0)
	err = wait.Each(companies, func(c message.CompanyID) error {
		return awaitPrepared(ctx, func() error {
			lock := message.New(message.PREPARE)
			// The lock is the first phase of a transaction that changes nothing.
			lock.Txn = locks[c]
			lock.Value = uint64(homes[c]) // the transaction's home
			lock.Data = message.AppendItem(nil, &emptyCheck)
			_, err := commit.SendPart(ctx, st.Client.Unkeyed(), c, lock)
			return err
		})
	})

	if err == nil {
		// Transactions that were prepared before the locks can still commit, so wait for them. A LOOK at the range is a Conflict
		// until none of them is left.
		err = wait.Each(companies, func(c message.CompanyID) error {
			return awaitPrepared(ctx, func() error {
				look := message.New(message.LOOK)
				look.Data = message.AppendItem(nil, &emptyCheck)
				_, err := commit.SendPart(ctx, st.Client.Unkeyed(), c, look)
				return err
			})
		})
	}

	if err == nil {
		// From now on only expiry changes the range. The checks that read returns are not validated, because that would never
		// succeed while keys keep expiring.
		_, err = read()
	}
	// Release the locks. That succeeds only if each was still held, which shows that it was held during the whole read.
	if err == nil {
		err = wait.Each(companies, func(c message.CompanyID) error { return st.ReleaseLock(ctx, c, locks[c]) })
	}

	if err == nil {
		return true, nil
	}

	// Some step has failed. Abort the locks, even if ctx has ended. Those that cannot be aborted expire.
	cleanup, cancel := st.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
	defer cancel()
	_ = wait.Each(companies, func(c message.CompanyID) error { return st.SendTxnOp(cleanup, c, message.ABORT, locks[c]) })
	if isLockLost(err) {
		err = nil
	}
	return false, err
}

// isLockLost reports whether an error of ReleaseLock means that the lock was already gone.
func isLockLost(err error) bool {
	code := message.CodeOf(err)
	return code == message.Aborted || code == message.NotAllocated
}

// awaitPrepared calls try until it does not conflict with a prepared transaction.
func awaitPrepared(ctx context.Context, try func() error) (err error) {
	finished := wait.Retry(ctx, LockBackoff, func() (again bool) {
		err = try()
		return message.CodeOf(err) == message.Conflict
	})
	if !finished {
		return rpc.Expired(ctx, "waiting for transactions on the keys to finish", "nothing was changed")
	}
	return err
}

// ReleaseLock commits the transaction that holds a lock. Aborted and NotAllocated mean that the lock was already gone.
func (st *Store) ReleaseLock(ctx context.Context, c message.CompanyID, lock message.Txn) error {
	m := message.New(message.COMMITPREPARED)
	m.Txn = lock
	a, err := st.Do(ctx, c, m)
	switch {
	case err != nil:
		return err
	case a.Status == message.Done && !a.ChangeReply().Applied:
		return message.Errorf(message.Aborted, "the lock in company %s has expired", c)
	}
	return a.Err()
}
