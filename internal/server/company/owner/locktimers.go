package owner

import (
	"cmp"
	"iter"
	"time"

	"dmalloc/internal/core/company/ordered"
)

const (
	// longestLock is the longest TTL that a client may give a lock.
	longestLock = 24 * time.Hour
	// unknownTTLMargin is added to the time that a lock has left if only its wall-clock deadline is known. It allows for that much
	// difference between this node's clock and the one that has set the deadline.
	unknownTTLMargin = time.Minute
)

// lockTimers measures the TTLs of a company's locks on this node's monotonic clock. It implements company.LockTimers.
//
// A timer starts when this owner applies the acquisition or renewal. The holder counts from when it sent that request, which is
// earlier, so it stops trusting the lock first. Only the leader acts on its timers. Followers keep theirs too, because the log
// states the TTLs of locks whose stored state, in an older data format, does not.
//
// machine.mu guards it, like the state that it follows. A state that is not a heap has nil timers, and no locks.
type lockTimers struct {
	byKey map[string]lockTimer
	byEnd ordered.Tree[lockTimer]
	wake  func() // called when the earliest end has become earlier

	fenced bool // the locks that are being started have no holders, and so get no unknownTTLMargin
}

type lockTimer struct {
	key string
	ttl time.Duration
	end time.Time // has a monotonic reading
}

func lockTimerLess(a, b lockTimer) bool {
	return cmp.Or(a.end.Compare(b.end), cmp.Compare(a.key, b.key)) < 0
}

func newLockTimers(wake func()) *lockTimers {
	return &lockTimers{byKey: map[string]lockTimer{}, byEnd: ordered.New(lockTimerLess), wake: wake}
}

func (t *lockTimers) Start(key []byte, ttlMS uint64) {
	t.start(string(key), time.Duration(ttlMS)*time.Millisecond)
}

func (t *lockTimers) StartUntil(key []byte, deadline uint64) {
	left := min(max(time.Until(time.UnixMilli(int64(deadline))), 0), longestLock)
	if !t.fenced {
		left += unknownTTLMargin
	}
	t.start(string(key), left)
}

func (t *lockTimers) start(key string, ttl time.Duration) {
	timer := lockTimer{key: key, ttl: ttl, end: time.Now().Add(ttl)}
	if first, ok := t.byEnd.Min(); !ok || timer.end.Before(first.end) {
		t.wake()
	}

	if old, ok := t.byKey[key]; ok {
		t.byEnd.Delete(old)
	}
	t.byKey[key] = timer
	t.byEnd.ReplaceOrInsert(timer)
}

// restart gives every lock its whole TTL again.
func (t *lockTimers) restart() {
	if t.none() {
		return
	}
	for key, timer := range t.byKey {
		t.start(key, timer.ttl)
	}
}

func (t *lockTimers) Stop(key []byte) {
	if timer, ok := t.byKey[string(key)]; ok {
		t.byEnd.Delete(timer)
		delete(t.byKey, timer.key)
	}
}

func (t *lockTimers) LeftMS(key []byte) uint64 {
	left := time.Until(t.byKey[string(key)].end)
	return uint64(max(left.Milliseconds(), 1))
}

func (t *lockTimers) Expired() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		now := time.Now()
		ordered.Ascend(t.byEnd, func(timer lockTimer) bool {
			return !timer.end.After(now) && yield([]byte(timer.key))
		})
	}
}

// none reports whether there is no lock.
func (t *lockTimers) none() bool { return t == nil || len(t.byKey) == 0 }

// untilNext returns the time until the first lock expires. It reports false if there is no lock.
func (t *lockTimers) untilNext() (time.Duration, bool) {
	if t.none() {
		return 0, false
	}
	first, _ := t.byEnd.Min()
	return time.Until(first.end), true
}
