package locks

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/keywatch"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// LockClient has the lock methods of a Heap.
type LockClient struct {
	store  *kv.Store
	shared *shared
}

// Config is what package client provides to New.
type Config struct {
	Store   *kv.Store
	Watches *keywatch.Hub
	Uptime  func() time.Duration // nil means the machine's
}

// Derive returns a LockClient that works through store, and shares the queues of waiters with lc.
func Derive(lc LockClient, store *kv.Store) LockClient { return LockClient{store, lc.shared} }

// New returns the LockClient of a long-lived Heap.
func New(c Config) LockClient {
	s := &shared{
		store:   c.Store,
		watches: c.Watches,
		uptime:  c.Uptime,
		queues:  map[string]*queue{},
		handles: map[*Handle]struct{}{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.open, s.interrupt = context.WithCancel(s.ctx)
	return LockClient{c.Store, s}
}

// shared is the state that a client shares with the clients derived from it.
type shared struct {
	store   *kv.Store // without an idempotency key
	watches *keywatch.Hub
	uptime  boottime.Source // a clock that keeps running while the machine is suspended

	// Close works in two stages. It first calls interrupt, with mu held. That ends the context open, and with it the calls in
	// progress. Cleanups then go on under ctx, until Close calls cancel.
	open      context.Context //nolint:containedctx // it ends when Close begins
	interrupt context.CancelFunc
	ctx       context.Context //nolint:containedctx // it ends with the client
	cancel    context.CancelFunc
	workers   sync.WaitGroup // the calls, renewals and cleanups that Close waits for

	mu       sync.Mutex           // guards what follows
	queues   map[string]*queue    // by the lock's name
	waiters  int                  // in all queues
	handles  map[*Handle]struct{} // the locks that are being renewed
	suspend  suspendDetector      // corrects the handles' timers after the machine was suspended
	cleanups int                  // abandoned acquisitions that are being undone
}

var errClosed = message.Errorf(message.Canceled, "the connection was closed")

// enter starts a call that Close interrupts and waits for. The caller must call leave.
func (s *shared) enter(ctx context.Context) (_ context.Context, leave func(), _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		return nil, nil, errClosed
	}

	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.open, func() { cancel(errClosed) })
	s.workers.Add(1)
	return ctx, func() {
		stop()
		cancel(nil)
		s.workers.Done()
	}, nil
}

// within returns the context for a cleanup, with a time limit that is extended by the latency to the cluster.
func (s *shared) within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return s.store.WithTimeout(ctx, limit)
}

// limitClose runs during Close, and limits how long that takes. It ends the cleanups after cleanupTimeout (10 s), or earlier if
// the cluster stops answering. To tell an outage from slow disks, it keeps probing the cluster with reads.
func (s *shared) limitClose() {
	defer s.cancel()
	ctx, cancel := s.within(s.ctx, cleanupTimeout)
	defer cancel()

	for wait.Sleep(ctx, maxRetryDelay) {
		probe, stop := s.within(ctx, 2*rpc.CleanupTimeout) // 4 s, because a read may wait for several syncs
		_, err := read(probe, s.store, "")                 // any name will do, because only the reply matters
		stop()
		if err != nil {
			return
		}
	}
}

// Close releases the locks that the client renews, and undoes the acquisitions in progress. It gives up if the cluster is silent
// for 4 seconds, or for longer if the cluster is far away.
func Close(lc LockClient) {
	s := lc.shared
	s.mu.Lock()
	s.interrupt()
	held := slices.Collect(maps.Keys(s.handles))
	s.mu.Unlock()

	// limitClose cancels s.ctx if the work below takes too long. If the work ends first, the deferred cancel stops limitClose.
	var limiter sync.WaitGroup
	limiter.Go(s.limitClose)
	defer limiter.Wait()
	defer s.cancel()

	_ = wait.Each(held, func(h *Handle) error { // a lock that cannot be released expires
		if !h.unlocking.TryLock() { // an Unlock is under way, perhaps without a deadline
			return nil
		}
		defer h.unlocking.Unlock()
		return h.release(s.ctx)
	})
	s.workers.Wait()
}

// change sends a CHANGE that applies the items in do if the lock's key has the expected version. kv.NoVersion expects a free lock.
// The results are:
//
//	ok                          the items were applied
//	!ok, err == nil             a check failed; reply says which one
//	err != nil, reply != nil    the company refused the request for another reason
//	err != nil, reply == nil    the outcome is unknown
func change(
	ctx context.Context, st *kv.Store, key []byte, expected uint64, do ...message.Item,
) (reply *message.Message, ok bool, err error) {
	return changeWithin(ctx, st, 0, key, expected, do...)
}

// changeWithin is change for a request that the leader may delay while the lock is held.
func changeWithin(
	ctx context.Context, st *kv.Store, delay time.Duration, key []byte, expected uint64, do ...message.Item,
) (reply *message.Message, ok bool, err error) {
	for {
		m := message.New(message.CHANGE)
		message.Set(m, message.LockRequest{DelayMS: uint64(delay.Milliseconds())})
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: key, Value: expected})
		for i := range do {
			m.Data = message.AppendItem(m.Data, &do[i])
		}
		reply, err = st.Do(ctx, message.LockCompany, m)
		if err != nil {
			return nil, false, err
		}

		err = reply.Err()
		if message.CodeOf(err) != message.Conflict {
			return reply, err == nil, err
		}
		if reply.Txn.IsZero() { // the version is not the expected one
			return reply, false, nil
		}

		// A prepared transaction blocks the key. This package prepares none in that company, but the protocol allows it.
		if !commit.Await(ctx, st.Client, message.LockCompany, reply.Txn) {
			return reply, false, commit.StillBlocked(err)
		}
	}
}

// read returns the state of a lock. Its token is 0 if it is free.
func read(ctx context.Context, st *kv.Store, name string) (record, error) {
	v, err := st.ReadKey(ctx, message.LockCompany, keyOf(name))
	r := decode(name, v.Data, v.Version, v.TTL)
	r.index = v.Index
	return r, err
}

// RenewLock makes a lock expire ttl from now; 0 means DefaultTTL. The token stays the same. It fails with [ErrLost] if the token
// no longer holds the lock.
func (lc LockClient) RenewLock(ctx context.Context, name string, token uint64, ttl time.Duration) error {
	ttl, err := checkTTL(ttl)
	if err != nil {
		return err
	}
	return lc.changeHeld(rpc.Urgently(ctx), name, token, message.Item{Kind: message.ExtendKey, TTL: millis(ttl)})
}

// ReleaseLock frees a lock. It fails with [ErrLost] if the token no longer holds the lock.
func (lc LockClient) ReleaseLock(ctx context.Context, name string, token uint64) error {
	return lc.changeHeld(ctx, name, token, message.Item{Kind: message.DropKey})
}

// changeHeld applies x to a lock if the token holds it.
func (lc LockClient) changeHeld(ctx context.Context, name string, token uint64, x message.Item) error {
	if err := checkToken(name, token); err != nil {
		return err
	}
	x.Key = keyOf(name)
	_, ok, err := change(ctx, lc.store, x.Key, token, x)
	if err == nil && !ok {
		return Lost(name, token)
	}
	return err
}

// GetLock returns who holds a lock. It fails with Missing if the lock is free.
func (lc LockClient) GetLock(ctx context.Context, name string) (Info, error) {
	if err := checkName(name); err != nil {
		return Info{}, err
	}
	r, err := read(ctx, lc.store, name)
	if err == nil && r.Token == 0 {
		return Info{}, message.Errorf(message.Missing, "lock %s is not held", message.Quote(name))
	}
	return r.Info, err
}

// Locks lists up to limit held locks in the order of their names, starting at the name from. The limit is at most MaxList, which
// 0 also selects. next is the name at which the following page starts, or "" at the end.
func (lc LockClient) Locks(ctx context.Context, from string, limit int) (all []Info, next string, err error) {
	if err := scope.Refuse(ctx); err != nil { // ListRange would otherwise read in the transaction or the snapshot of ctx
		return nil, "", err
	}
	if limit < 0 || limit > MaxList || len(from) > MaxName {
		return nil, "", message.Errorf(message.InvalidArgument,
			"cannot list locks: a page has at most %d of them, and starts at a name of at most %d bytes", MaxList, MaxName)
	}

	r := schema.SpaceRange(kv.SpaceKeys) // all keys of the lock table
	r.From = keyOf(from)
	page, err := lc.store.ListRange(ctx, schema, r, kv.ListOptions{Limit: cmp.Or(limit, MaxList), Values: true})
	if err != nil {
		return nil, "", err
	}

	for _, e := range page.Rows {
		all = append(all, decode(nameOf(e.Key), e.Value, e.Version, e.TTL).Info)
	}
	if page.Next != nil {
		next = nameOf(page.Next)
	}
	return all, next, nil
}
