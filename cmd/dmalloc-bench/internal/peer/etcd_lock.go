package peer

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/message"
)

// Requests are protobuf messages that are encoded by hand. appendBytes and appendVarint add a field, and find and fields read
// one. Constants such as rangeKey are field numbers (etcd_proto.go).

// etcdLocker follows the recipe of etcd's concurrency.Mutex: each contender creates a key under the lock's prefix, and the oldest
// key holds the lock. All locks of a connection share one lease, as they do in a concurrency.Session.
//
// It differs from the official client in two ways, both in etcd's favor. A waiter does not read its own key again after it has
// waited. It also starts its watch at the next revision instead of the current one, because etcd serves a watch that starts in
// the past from a loop that runs only every 100 ms.
type etcdLocker struct {
	conn  *etcdConn
	lease uint64
}

func newEtcdLocker(ctx context.Context, c *etcdConn) (*etcdLocker, error) {
	answer, err := c.call(ctx, etcdGrant, appendVarint(nil, grantTTL, uint64(lockTTL.Seconds())))
	id, _ := find(answer, grantedID)
	return &etcdLocker{conn: c, lease: id.number}, err
}

func (l *etcdLocker) close(ctx context.Context) {
	_, _ = l.conn.call(ctx, etcdRevoke, appendVarint(nil, revokeID, l.lease)) // if this fails, the lease expires
}

// contenderRequest builds a RangeRequest for the oldest key of a lock if order is etcdAscending, and otherwise for the newest.
func contenderRequest(name string, order uint64) []byte {
	request := appendBytes(nil, rangeKey, []byte(name+"/"))
	request = appendBytes(request, rangeEnd, []byte(name+"0")) // '0' follows '/'
	request = appendVarint(request, rangeLimit, 1)
	request = appendVarint(request, rangeSortOrder, order)
	return appendVarint(request, rangeSortTarget, etcdSortByCreation)
}

// lockRequest builds a Txn that creates the key own and then reads the oldest key of the lock. It does neither if own exists.
func (l *etcdLocker) lockRequest(name string, own []byte) []byte {
	// The key is absent if its creation revision is 0.
	absent := appendVarint(nil, compareTarget, etcdCompareCreation)
	absent = appendBytes(absent, compareKey, own)
	absent = appendVarint(absent, compareCreateRevision, 0)

	put := appendBytes(nil, putKey, own)
	put = appendVarint(put, putLease, l.lease)
	create := appendBytes(nil, opPut, put)
	getOldest := appendBytes(nil, opRange, contenderRequest(name, etcdAscending))

	txn := appendBytes(nil, txnCompare, absent)
	txn = appendBytes(txn, txnSuccess, create)
	return appendBytes(txn, txnSuccess, getOldest)
}

// lock creates this connection's key under the lock's prefix, and waits until that key is the oldest.
func (l *etcdLocker) lock(ctx context.Context, name string) (unlock func(context.Context) error, err error) {
	own := fmt.Appendf(nil, "%s/%x", name, l.lease)
	answer, err := l.conn.call(ctx, etcdTxn, l.lockRequest(name, own))
	if err != nil {
		return nil, err
	}
	responses := slices.Collect(fields(answer, txnResponses))
	if len(responses) != 2 { // the Txn ran neither of its two operations, so the key exists
		return nil, message.Errorf(message.Conflict, "this connection already holds or waits for the etcd lock %s", name)
	}

	// The lock was free if this Txn created the oldest key.
	holder, _ := find(responses[1].bytes, opRange, rangeKVs)
	created, _ := find(holder.bytes, kvCreateRevision)
	if created.number != revisionOf(answer) {
		err = l.awaitOlder(ctx, name, revisionOf(answer))
	}

	unlock = func(ctx context.Context) error {
		_, err := l.conn.call(ctx, etcdDelete, appendBytes(nil, rangeKey, own))
		return err
	}
	return unlock, err
}

// awaitOlder waits until the lock has no key that is older than this contender's, which was created at the revision created.
func (l *etcdLocker) awaitOlder(ctx context.Context, name string, created uint64) error {
	for {
		// Wait for the contender just ahead of this one.
		request := contenderRequest(name, etcdDescending)
		request = appendVarint(request, rangeMaxCreateRevision, created-1)
		answer, err := l.conn.call(ctx, etcdRange, request)
		older, found := find(answer, rangeKVs, kvKey)
		if err != nil || !found {
			return err
		}
		if err := l.awaitDelete(ctx, older.bytes, revisionOf(answer)+1); err != nil {
			return err
		}
	}
}

// awaitDelete waits until a key is deleted, at revision from or later.
func (l *etcdLocker) awaitDelete(ctx context.Context, key []byte, from uint64) error {
	create := appendBytes(nil, watchKey, key)
	create = appendVarint(create, watchStartRevision, from)
	return l.conn.watch(ctx, create, func(answer []byte) bool {
		for e := range fields(answer, watchEvents) {
			if kind, _ := find(e.bytes, eventType); kind.number == etcdDeleteEvent {
				return false // ends the watch
			}
		}
		return true
	})
}
