package kv

import (
	"bytes"
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/client/proofs"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A table's keys are spread over the companies, and each company answers at another time. To list a page as of one instant, a
// client first scans without locks and validates the result like a read-only transaction. If writers changed the page
// meanwhile, it locks the range in every company and scans again. So a listing writes nothing while the page is quiet, and
// finishes however busy the page is. docs/design/transactions.md has the argument.

// lockBackoff is the longest pause between two attempts of a listing that waits for prepared transactions.
const lockBackoff = 2 * time.Millisecond

// keyRange is the half-open range [from, before).
type keyRange struct{ from, before []byte }

// check is the item that holds while the range begins with these rows, of which there are at most limit.
func (r keyRange) check(rows []message.Row, limit int) []byte {
	sum := sha256.New()
	for _, row := range rows {
		sum.Write(message.AppendRow(nil, row.Key, row.Version))
	}
	return message.AppendItem(nil, &message.Item{Kind: message.CheckKeys, Key: r.from, Last: r.before, Size: uint64(limit), Data: sum.Sum(nil)})
}

// ListPage returns up to pageSize keys of a table as of one instant, starting at the stored key from. next is the key that
// follows them, or nil at the end.
func (st *Store) ListPage(ctx context.Context, s *Schema, from []byte, pageSize int) (rows []message.Row, next []byte, err error) {
	r := keyRange{from, append([]byte(s.Prefix), from[len(s.Prefix)]+1)} // to the end of the key space of from
	if scope.Active(ctx) {                                               // a snapshot does not change, and a transaction validates what it has read when it commits
		rows, err = st.scanMerged(ctx, s, r.from, r.before, pageSize+1)
	} else {
		rows, pageSize, err = st.scanAtomic(ctx, s, r, pageSize)
	}
	if err != nil || len(rows) <= pageSize {
		return rows, nil, err
	}
	return rows[:pageSize], rows[pageSize].Key, nil
}

// scanAtomic returns the first pageSize+1 rows of a range as of one instant. size is how many of them make up the page. It is
// less than pageSize only for a busy page that exceeds one message, in a cluster with a single company.
func (st *Store) scanAtomic(ctx context.Context, s *Schema, r keyRange, pageSize int) (rows []message.Row, size int, err error) {
	companies := s.CompanyIDs()
	if len(companies) == 1 { // one reply is atomic
		var more bool
		if rows, more, err = st.scanKeys(ctx, companies[0], r.from, r.before, uint64(pageSize+1)); err != nil || !more || len(rows) > pageSize {
			return rows, pageSize, err
		}
	}
	page, ok, err := st.scanOptimistic(ctx, s, r, pageSize+1)
	if !ok && err == nil && len(companies) == 1 { // a lock needs a second company as its home
		return rows, len(rows) - 1, nil
	}
	for !ok && err == nil {
		page, ok, err = st.scanLocked(ctx, s, r, pageSize+1)
	}
	return page, pageSize, err
}

// scanOptimistic scans without locks. ok is false if the rows may never have existed together.
func (st *Store) scanOptimistic(ctx context.Context, s *Schema, r keyRange, limit int) (rows []message.Row, ok bool, err error) {
	parts := make([][]message.Row, len(s.CompanyIDs()))
	err = wait.Each(s.CompanyIDs(), func(c message.CompanyID) (err error) {
		parts[c-1], err = st.ScanCompany(ctx, s, c, r.from, r.before, limit)
		return err
	})
	if err != nil {
		return nil, false, err
	}
	checks := map[message.CompanyID][]byte{}
	rows = mergeRows(parts, limit)
	for i, part := range parts {
		covered := r
		if len(rows) == limit && len(rows[limit-1].Key) < message.MaxKey { // changes after the page do not matter
			covered.before = append(slices.Clone(rows[limit-1].Key), 0)
			part = slices.DeleteFunc(part, func(x message.Row) bool { return bytes.Compare(x.Key, covered.before) >= 0 })
		}
		checks[message.CompanyID(i+1)] = covered.check(part, limit)
	}
	ok, err = st.ValidateReads(ctx, s.CompanyIDs(), checks)
	if message.CodeOf(err) == message.Conflict {
		err = nil
	}
	return rows, ok, err
}

// scanLocked locks the range in every company, scans it, and releases the locks. ok is false if a lock was lost meanwhile:
// it expires like any prepared transaction, and a snapshot or a restore ends it.
func (st *Store) scanLocked(ctx context.Context, s *Schema, r keyRange, limit int) (rows []message.Row, ok bool, err error) {
	st = idempotency.Unkeyed(st)
	ctx = proofs.WithoutReceipts(ctx) // the caller did not ask for receipts of locks
	companies := s.CompanyIDs()
	parts, locks := make([][]message.Row, len(companies)), make([]message.Txn, len(companies))
	for i := range locks {
		locks[i] = st.NewTxn()
	}
	err = wait.Each(companies, func(c message.CompanyID) (err error) {
		// Each lock is a transaction of its own, because a company cannot be the home of a transaction that it has prepared.
		lock := message.New(message.PLEDGE)
		lock.Txn, lock.Value, lock.Data = locks[c-1], uint64(companies[int(c)%len(companies)]), r.check(nil, 0)
		if err := st.awaitPrepared(ctx, c, func() (*message.Message, error) { again := *lock; return &again, nil }); err != nil {
			return err
		}
		// Transactions that were prepared before the lock can still commit. The check passes once none is left.
		return st.awaitPrepared(ctx, c, func() (*message.Message, error) {
			look := message.New(message.LOOK)
			parts[c-1], err = st.ScanCompany(ctx, s, c, r.from, r.before, limit)
			look.Data = r.check(parts[c-1], limit)
			return look, err
		})
	})
	if err == nil {
		err = wait.Each(companies, func(c message.CompanyID) error { return st.releaseLock(ctx, c, locks[c-1]) })
	}
	if err == nil {
		return mergeRows(parts, limit), true, nil
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
	defer cancel()
	_ = wait.Each(companies, func(c message.CompanyID) error { return st.AbortTx(cleanup, c, locks[c-1]) }) // the rest expires
	if code := message.CodeOf(err); code == message.Aborted || code == message.NotAllocated {
		err = nil
	}
	return nil, false, err
}

// awaitPrepared sends the messages that next makes until one does not conflict with a prepared transaction.
func (st *Store) awaitPrepared(ctx context.Context, c message.CompanyID, next func() (*message.Message, error)) error {
	for {
		m, err := next()
		if err == nil {
			_, err = st.SendTxPart(ctx, c, m)
		}
		if message.CodeOf(err) != message.Conflict {
			return err
		}
		if !wait.Sleep(ctx, rand.N(lockBackoff)) {
			return rpc.Expired(ctx, "waiting for transactions in company "+c.String()+" to finish", "nothing was changed")
		}
	}
}

// releaseLock commits the transaction that holds a lock. Aborted and NotAllocated mean that the lock was already gone.
func (st *Store) releaseLock(ctx context.Context, c message.CompanyID, lock message.Txn) error {
	m := message.New(message.FULFIL)
	m.Txn = lock
	a, err := st.Do(ctx, c, m)
	switch {
	case err != nil:
		return err
	case a.Status == message.Done && a.Value == 0:
		return message.Errorf(message.Aborted, "the lock in company %s has expired", c)
	}
	return a.Err()
}

// mergeRows merges the rows of several companies and returns the first limit of them.
func mergeRows(parts [][]message.Row, limit int) []message.Row {
	all := slices.Concat(parts...)
	slices.SortFunc(all, func(a, b message.Row) int { return bytes.Compare(a.Key, b.Key) })
	return all[:min(len(all), limit)]
}
