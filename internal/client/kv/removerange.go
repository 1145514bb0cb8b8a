package kv

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file removes a range of a table's keys outside a transaction.
//
// It works in parts, so the removal is not atomic, but it removes every key that existed when it began. For each part, the
// companies return a digest of their keys and versions, and then delete the part by themselves if that digest still holds. If it
// does not, the client lists the part and sends each company its keys in batches.
//
// Under an idempotency key the directory stores the result, and an attempt that finds one stops. Once one attempt has answered,
// the caller may write new keys into the range, and another attempt that is still running must not remove those. Each attempt
// therefore reads a part, then looks for a stored result, and then removes only the versions that it has read.
//
// The functions go from the cheapest method to the most persistent, and each falls back on the next:
//
//	removeTallied   each company deletes its keys of a part, if their digest holds
//	removeListed    lists a page, and names its keys in batches (removePage, removeBatch)
//	removeBusy      removes one key whose change made a batch fail: under a lock (removeLocked), or by compare-and-swap if the
//	                table has only one company (removeVersion)

// RemovalHook is called with each page before its keys are removed. It returns a function that is called afterwards, also after
// a failure. Its Store has no idempotency key. A removal with a hook has to list all keys.
type RemovalHook func(st *Store, rows []message.Row) (after func() error, err error)

// errAnswered stops an attempt of a keyed removal, because another attempt has stored its result.
var errAnswered = errors.New("another attempt has finished the removal")

// removal is one attempt to remove a range.
type removal struct {
	st      *Store // has no idempotency key; it sends the requests that read and remove keys
	keyed   *Store // nil unless the request has an idempotency key; it only looks for the stored result
	schema  *Schema
	hook    RemovalHook   // may be nil
	removed atomic.Uint64 // the keys that this attempt has removed
	recall  sync.Mutex    // serializes checkAnswered, whose messages all have the same request number
}

// RemoveRange removes the keys of a range, and returns their number. After a failure, some may have been removed. ctx must not
// carry a transaction or a snapshot.
func RemoveRange(ctx context.Context, st *Store, s *Schema, r Range, hook RemovalHook) (uint64, error) {
	x := &removal{st: st.Unkeyed(), schema: s, hook: hook}
	if st.Key() != nil {
		x.keyed = st
	}
	return idempotency.StoreResult(ctx, st.Client, func() (uint64, error) {
		err := x.checkAnswered(ctx) // before listing, so that a retry gets the stored result even if a company is down
		if err == nil {
			err = multistep.Interrupted(x.run(ctx, r), "some of the keys may have been removed")
		}
		if errors.Is(err, errAnswered) { // StoreResult returns the stored result instead of this attempt's count
			err = nil
		}
		return x.removed.Load(), err
	})
}

// run removes the range part by part.
func (x *removal) run(ctx context.Context, r Range) error {
	// A hook needs the keys, and a receipt proves the removal of a key only if the request names the key.
	if x.hook != nil || rpc.WantsReceipts(ctx) {
		return x.removeListed(ctx, r)
	}

	for r.From != nil {
		// The next part is a tally: the count and the digests of the first keys of r. It ends at t.Next.
		t, err := x.st.TallyFirst(ctx, x.schema, r, x.st.PageKeys(message.MaxItems))
		if err != nil {
			return err
		}
		if t.Count == 0 { // the range is empty, unless that is because the table has been dropped
			return x.st.CheckExists(ctx, x.schema)
		}
		if err := x.checkAnswered(ctx); err != nil {
			return err
		}

		changed, left, err := x.removeTallied(ctx, t)
		if err == nil && changed { // a digest no longer holds, so remove this part key by key
			part := r
			if t.Next != nil {
				part.Before = t.Next
			}
			err = x.removeListed(ctx, part)
		}
		if err != nil {
			return err
		}
		// The part is finished if removeListed has handled it, or if no keys are left. Otherwise the next round removes its rest.
		if changed || !left {
			r.From = t.Next
		}
	}
	return nil
}

// removeTallied has each company delete its keys of a tally. changed reports that some company has refused, because its keys have
// changed, moved or been locked since. left reports that some company's keys were too large for one step.
func (x *removal) removeTallied(ctx context.Context, t Tally) (changed, left bool, err error) {
	var anyChanged, anyLeft atomic.Bool
	err = wait.Each(slices.Collect(maps.Keys(t.Checks)), func(c message.CompanyID) error {
		check := t.Checks[c]
		drop := message.Item{Kind: message.DropKeys, Route: check.Route, Key: check.Key, Last: check.Last}
		a, err := x.st.ChangeKeys(ctx, c, x.schema.MarkerCheck(), check, drop)
		switch code := message.CodeOf(err); {
		case code == message.Conflict || code == message.Elsewhere:
			anyChanged.Store(true)
		case err != nil:
			return err
		default:
			x.count(ctx, a.DropKeysReply().Deleted)
			if a.DropKeysReply().Left > 0 {
				anyLeft.Store(true)
			}
		}
		return nil
	})
	return anyChanged.Load(), anyLeft.Load(), err
}

// count records that n more keys have been removed.
func (x *removal) count(ctx context.Context, n uint64) {
	wait.Report(ctx, "%d keys removed", x.removed.Add(n))
}

// removeListed removes a range page by page, with one item for each key.
func (x *removal) removeListed(ctx context.Context, r Range) error {
	for limit := x.st.PageKeys(MaxPage); r.From != nil; {
		page, err := x.st.ListRange(ctx, x.schema, r, ListOptions{Limit: limit})
		if err != nil {
			return err
		}
		if len(page.Rows) == 0 { // the range is empty, unless that is because the table has been dropped
			return x.st.CheckExists(ctx, x.schema)
		}
		if err := x.checkAnswered(ctx); err != nil {
			return err
		}

		after := func() error { return nil }
		if x.hook != nil {
			after, err = x.hook(x.st, page.Rows)
			if err != nil {
				return err
			}
		}
		complete, err := x.removePage(ctx, page.Rows)
		if err = cmp.Or(err, after()); err != nil {
			return err
		}

		if complete {
			r.From = page.Next
			limit = min(2*limit, x.st.PageKeys(MaxPage))
		} else { // list the remaining keys of this page again; a smaller page is less likely to change before it is removed
			r.From = page.Rows[0].Key
			limit = max(limit/2, 1)
		}
	}
	return nil
}

// checkAnswered fails with errAnswered if the request has a stored result. It returns a stored refusal unchanged.
func (x *removal) checkAnswered(ctx context.Context) error {
	if x.keyed == nil {
		return nil
	}
	x.recall.Lock()
	defer x.recall.Unlock()
	_, found, err := idempotency.EarlierResult[uint64](ctx, x.keyed.Client)
	if found {
		return errAnswered
	}
	return err
}

// removePage removes listed keys. complete is false if some are left, because others have changed them meanwhile.
func (x *removal) removePage(ctx context.Context, rows []message.Row) (complete bool, err error) {
	parts := map[message.CompanyID][]message.Row{}
	for _, r := range rows {
		c := x.schema.CompanyOf(r.Key)
		parts[c] = append(parts[c], r)
	}

	var left atomic.Bool
	err = wait.Each(slices.Collect(maps.Keys(parts)), func(c message.CompanyID) error {
		for batch := range slices.Chunk(parts[c], cmp.Or(x.st.Thresholds().BatchKeys, keysPerRemoval)) {
			complete, err := x.removeBatch(ctx, c, x.dropItems(batch...))
			if err != nil || !complete {
				left.Store(true)
				return err
			}
		}
		return nil
	})
	return !left.Load(), err
}

// keysPerRemoval is the number of keys in one batch of removePage. With their checks, the longest keys still fit into a message.
const keysPerRemoval = 500

// dropItems returns the items that remove keys: a check of the table's marker, and then a check and a removal for each key. Under
// an idempotency key, the check requires the version that was read (see the top of the file).
func (x *removal) dropItems(rows ...message.Row) []message.Item {
	// Without an idempotency key any version may be removed. The check of existence then only keeps the count exact.
	anyVersion := x.keyed == nil
	items := []message.Item{{Kind: message.CheckKey, Key: x.schema.MarkerKey()}}
	for _, r := range rows {
		if anyVersion {
			r.Version = ExistingVersion
		}
		check := message.Item{Kind: message.CheckKey, Key: r.Key, Value: r.Version}
		drop := message.Item{Kind: message.DropKey, Key: r.Key}
		items = append(items, check, drop)
	}
	return items
}

// removeBatch sends the result of dropItems to a company, or to several if keys have moved. If the company refuses because a key
// has changed, removeBatch removes only that key, so that each call makes progress. complete is false then.
func (x *removal) removeBatch(ctx context.Context, c message.CompanyID, items []message.Item) (complete bool, err error) {
	a, failed, err := x.st.ChangeChecked(ctx, c, x.schema, items)
	switch {
	case err == nil:
		x.count(ctx, uint64(len(items)/2)) // two items for each key; the division drops the check of the marker
		return true, nil
	case failed > 0 && failed <= uint64(len(items)): // the check of one key has failed
		return false, x.removeBusy(ctx, a.Company, items[failed-1].Key) // failed counts from 1
	case a == nil || !slots.IsRedirect(a):
		return false, err
	}

	// The keys are in several companies now. Send each one its part.
	for _, part := range Regroup(a, items) {
		complete, err = x.removeBatch(ctx, part.Company, part.Items)
		if err != nil || !complete {
			break
		}
	}
	return complete, err
}

// removeBusy removes a key that others keep changing, unless it is gone.
func (x *removal) removeBusy(ctx context.Context, c message.CompanyID, key []byte) error {
	ctx, cancel := wait.Step(ctx)
	defer cancel()
	for {
		k, owner, err := x.st.LocateKey(ctx, c, key)
		if err != nil || k.Version == 0 {
			return err
		}

		c = owner
		var removed bool
		others := slices.DeleteFunc(x.schema.CompanyIDs(), func(d message.CompanyID) bool { return d == c })
		if len(others) > 0 { // a lock is a prepared transaction, which needs a second company as its home
			removed, err = x.removeLocked(ctx, c, others[0], key)
		} else {
			removed, err = x.removeVersion(ctx, c, key, k.Version)
		}

		if removed {
			x.count(ctx, 1)
		}
		if removed || err != nil {
			return err
		}
		if !wait.Sleep(ctx, rand.N(LockBackoff)) {
			return rpc.Expired(ctx, "waiting for transactions on the keys to finish", "some keys were not removed")
		}
	}
}

// removeVersion removes a key by compare-and-swap.
func (x *removal) removeVersion(
	ctx context.Context,
	c message.CompanyID,
	key []byte,
	version uint64,
) (removed bool, err error) {
	if err := x.checkAnswered(ctx); err != nil {
		return false, err
	}
	_, failed, err := x.st.ChangeChecked(ctx, c, x.schema, x.dropItems(message.Row{Key: key, Version: version}))
	if failed > 0 {
		return false, nil
	}
	return err == nil, err
}

// removeLocked prepares the removal of a key, looks for a stored result, and then commits. The prepared transaction blocks the
// key's writers, against which a compare-and-swap could lose forever. PREPARE has to name another company as the home, but only
// c changes anything, so the client commits there directly, and the home records no decision.
func (x *removal) removeLocked(ctx context.Context, c, home message.CompanyID, key []byte) (removed bool, err error) {
	ctx = rpc.WithoutReceipts(ctx)
	m := message.New(message.PREPARE)
	txn := x.st.Unkeyed().NewTxn()
	m.Txn = txn
	m.Value = uint64(home)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: x.schema.MarkerKey()})
	m.Data = x.st.AppendRouted(m.Data, c, &message.Item{Kind: message.DropKey, Key: key})

	a, err := commit.SendPart(ctx, x.st.Client.Unkeyed(), c, m)
	switch code := message.CodeOf(err); {
	case code == message.Conflict && a != nil && a.Txn.IsZero(): // no transaction is in the way, so the marker check has failed
		return false, x.schema.DroppedError()
	case code == message.Conflict || code == message.Elsewhere: // a transaction is in the way, or the key has moved; the caller retries
		return false, nil
	case err == nil:
		err = x.checkAnswered(ctx)
		if err == nil {
			err = x.st.ReleaseLock(ctx, c, txn) // commits the transaction, which removes the key
		}
	}
	if err == nil {
		return true, nil
	}

	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
	defer cancel()
	_ = x.st.SendTxnOp(cleanup, c, message.ABORT, txn) // otherwise it expires
	if isLockLost(err) {                               // nothing was removed, and the caller retries
		err = nil
	}
	return false, err
}
