package peer

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/message"
)

const (
	etcdGrant  = "/etcdserverpb.Lease/LeaseGrant"
	etcdRevoke = "/etcdserverpb.Lease/LeaseRevoke"
)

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
	answer, err := c.call(ctx, etcdGrant, number(nil, 1, uint64(lockTTL.Seconds())))
	id, _ := find(answer, 2)
	return &etcdLocker{c, id.number}, err
}

func (l *etcdLocker) close(ctx context.Context) {
	_, _ = l.conn.call(ctx, etcdRevoke, number(nil, 1, l.lease)) // otherwise it expires
}

// Values of the enumerations in etcd's rpc.proto.
const (
	etcdAscending, etcdDescending = 1, 2
	etcdSortByCreation            = 2
	etcdCompareCreation           = 1
	etcdDeleteEvent               = 1
)

// contender builds a request for the oldest or the newest key of a lock.
func contender(name string, order uint64) []byte {
	prefix := field(field(nil, 1, []byte(name+"/")), 2, []byte(name+"0")) // '0' follows '/'
	return number(number(number(prefix, 3, 1), 5, order), 6, etcdSortByCreation)
}

func (l *etcdLocker) lock(ctx context.Context, name string) (unlock func(context.Context) error, err error) {
	own := fmt.Appendf(nil, "%s/%x", name, l.lease)
	absent := number(field(number(nil, 2, etcdCompareCreation), 3, own), 5, 0)
	put := field(nil, 2, number(field(nil, 1, own), 3, l.lease))
	oldest := field(nil, 1, contender(name, etcdAscending))
	answer, err := l.conn.call(ctx, etcdTxnCall, field(field(field(nil, 1, absent), 2, put), 2, oldest))
	if err != nil {
		return nil, err
	}
	responses := slices.Collect(fields(answer, 3))
	if len(responses) != 2 {
		return nil, message.Errorf(message.Conflict, "this connection already holds or waits for the etcd lock %s", name)
	}
	holder, _ := find(responses[1].bytes, 1, 2)
	if created, _ := find(holder.bytes, 2); created.number != revisionOf(answer) {
		err = l.awaitOlder(ctx, name, revisionOf(answer))
	}
	return func(ctx context.Context) error {
		_, err := l.conn.call(ctx, etcdDelete, field(nil, 1, own))
		return err
	}, err
}

// awaitOlder returns when the lock has no key that was created before a revision.
func (l *etcdLocker) awaitOlder(ctx context.Context, name string, created uint64) error {
	for {
		answer, err := l.conn.call(ctx, etcdRange, number(contender(name, etcdDescending), 13, created-1))
		older, found := find(answer, 2, 1)
		if err != nil || !found {
			return err
		}
		if err := l.awaitDelete(ctx, older.bytes, revisionOf(answer)+1); err != nil {
			return err
		}
	}
}

func (l *etcdLocker) awaitDelete(ctx context.Context, key []byte, from uint64) error {
	return l.conn.watch(ctx, number(field(nil, 1, key), 3, from), func(answer []byte) bool {
		for e := range fields(answer, 11) {
			if kind, _ := find(e.bytes, 1); kind.number == etcdDeleteEvent {
				return false
			}
		}
		return true
	})
}
