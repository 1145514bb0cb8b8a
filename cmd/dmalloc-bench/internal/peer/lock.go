package peer

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Lock workloads.
const (
	LockPair    = "lock and unlock" // without contention
	LockHandoff = "lock handoff"    // from the start of an unlock until a waiter on another connection has the lock
)

const (
	// lockTTL is longer than a measurement, so that neither system has to renew anything.
	lockTTL = 10 * time.Minute
	// handoffPause lets a waiter find the lock taken and start to watch it, before the holder unlocks.
	handoffPause = 10 * time.Millisecond
)

// locker takes a lock through one connection. It waits until it has the lock.
type locker func(ctx context.Context, name string) (unlock func(context.Context) error, err error)

// locks runs one of the lock workloads.
func locks(ctx context.Context, o *Order, conns []Conn) (Result, error) {
	var lockers []locker
	for _, c := range conns {
		switch c := c.(type) {
		case *client.Conn:
			lockers = append(lockers, heapLocker{c}.lock)
		case *etcdConn:
			l, err := newEtcdLocker(ctx, c)
			if err != nil {
				return Result{}, err
			}
			defer l.close(context.WithoutCancel(ctx))
			lockers = append(lockers, l.lock)
		default:
			return Result{}, message.Errorf(message.Unsupported, "this peer does not support locks")
		}
	}

	names := newKeys() // each take returns a new address, from which hexName makes a lock's name
	if o.Work == LockHandoff {
		return handoffs(ctx, o, lockers, hexName(names.take(0).Address))
	}

	// Each operation in flight has a lock of its own. free holds the unused locks, as made-up addresses that hexName
	// turns into names.
	free := make(chan message.Addr, o.InFlight)
	for range o.InFlight {
		free <- names.take(0).Address
	}
	var unlocks sync.Map // message.Addr to the function that unlocks it

	// A lock and its unlock are measured as a malloc and its free.
	return measure(ctx, o, "pair", conns, func(c *adapter) {
		lock := lockers[slices.Index(conns, c.Conn)]
		c.malloc = func(ctx context.Context, size uint64) (message.Allocation, error) {
			a := <-free
			unlock, err := lock(ctx, hexName(a))
			if err != nil {
				free <- names.take(0).Address // replace the lock with a new one, because the old one may be held
			}
			unlocks.Store(a, unlock)
			return message.Allocation{Address: a, Size: size}, err
		}
		c.free = func(ctx context.Context, a message.Addr) error {
			stored, _ := unlocks.Load(a)
			unlock := stored.(func(context.Context) error)
			err := unlock(ctx)
			if err != nil {
				a = names.take(0).Address // the old lock may still be held
			}
			free <- a
			return err
		}
	})
}

// heapLocker takes the locks that Go programs use, which renew themselves.
type heapLocker struct{ conn *client.Conn }

func (l heapLocker) lock(ctx context.Context, name string) (func(context.Context) error, error) {
	held, err := l.conn.Lock(ctx, name, client.LockOptions{TTL: lockTTL})
	if err != nil {
		return nil, err
	}
	return held.Unlock, nil
}

// handoffs passes one lock back and forth between the first two lockers.
func handoffs(ctx context.Context, o *Order, lockers []locker, name string) (Result, error) {
	if len(lockers) < 2 {
		return Result{}, message.Errorf(message.InvalidArgument, "measuring lock handoffs requires two connections")
	}
	ctx, cancel := context.WithTimeout(ctx, o.Warmup+o.Length+eventTimeout)
	defer cancel()
	unlock, err := lockers[0](ctx, name)
	if err != nil {
		return Result{}, err
	}

	var took []time.Duration
	warmupEnd := time.Now().Add(o.Warmup)
	for turn := 1; len(took) == 0 || time.Since(warmupEnd) < o.Length; turn++ { // measure at least one handoff
		var d time.Duration
		unlock, d, err = handoff(ctx, unlock, lockers[turn%2], name)
		if err != nil {
			return Result{}, err
		}
		if time.Now().After(warmupEnd) {
			took = append(took, d)
		}
	}
	result := ResultOf(bench.Sum(o.Work, took, 0, 0, o.Length), "")
	return result, unlock(ctx)
}

// handoff makes a locker wait for a lock, unlocks it, and times how long the waiter takes to get it. next is the waiter's unlock.
func handoff(
	ctx context.Context, unlock func(context.Context) error, waiter locker, name string,
) (next func(context.Context) error, took time.Duration, err error) {
	var (
		got     time.Time
		waitErr error
		wg      sync.WaitGroup
	)
	wg.Go(func() {
		next, waitErr = waiter(ctx, name)
		got = time.Now()
	})

	wait.Sleep(ctx, handoffPause)
	begin := time.Now()
	err = unlock(ctx)
	wg.Wait() // if the unlock failed, ctx ends the wait

	switch {
	case err != nil || waitErr != nil:
		return nil, 0, cmp.Or(err, waitErr)
	case got.Before(begin):
		return nil, 0, message.Errorf(message.Broken, "the waiter got lock %s before its holder unlocked it", name)
	}
	return next, got.Sub(begin), nil
}
