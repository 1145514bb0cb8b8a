package company

import (
	"bytes"
	"iter"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// This file is about the locks that users acquire, which are keys of message.LockTable. A lock that ends early has two holders, so no
// wall clock decides when it ends. The company stores only its TTL. Each owner runs a timer for it, outside the replicated state,
// and the leader logs a REAP when its own timer has run out. docs/design/expiry.md has the design.
//
//	EXPIRY5  A lock is never overdue for a read, nor for an entry with the rule leaderTimesLocks. Only a REAP expires it.
//	EXPIRY6  Under that rule, every renewal changes a lock's stored deadline, so a REAP from before the renewal has no effect.

// The keys of all locks are in the range [firstLock, afterLocks).
var (
	firstLock  = append([]byte(message.LockTable), message.TableKeys)
	afterLocks = append([]byte(message.LockTable), message.TableKeys+1)
)

func isLock(key []byte) bool { return bytes.HasPrefix(key, firstLock) }

// A lock's stored deadline is not a time. Its 43 bits have these fields:
//
//	timedMark (1 bit) | the number of renewals, which wraps around (15 bits) | the TTL in milliseconds (27 bits)
//
// As a time, that would be after the year 2108. So the lock is not overdue either for an entry of an older format, which a leader
// logs if it has not yet learned of an upgrade. A lock that such an entry has set or renewed has a wall-clock deadline instead.
const (
	timedMark   = 1 << 42
	ttlBits     = 27
	maxLockTTL  = 1<<ttlBits - 1 // 37 hours; clients ask for at most 24
	oneRenewal  = 1 << ttlBits
	renewalMask = timedMark - oneRenewal
)

// deadlineToStore returns the stored deadline of the key that x sets or extends. before is the deadline that x replaces, or 0 for a
// put, which a REAP recognizes by the new version.
func deadlineToStore(rules *rules, x *message.Item, before uint64) uint64 {
	if x.TTL == 0 || x.TTL > maxLockTTL || !rules.leaderTimesLocks || !isLock(x.Key) {
		return x.Deadline
	}
	renewals := (before + oneRenewal) & renewalMask
	return timedMark | renewals | x.TTL
}

// KeepLocks adds the locks that were held before a restore to the restored state, each with the time that it had left as its TTL.
// Call it before Renew, which gives them their tokens. It ignores the capacity: a lock that is left out could get two holders.
//
// The result is the initial state of a log, so it must be the same in every release.
func (c *Company) KeepLocks(held []message.HeldLock) error {
	c.CheckFields()
	defer c.sealFields()

	const requestBytes = 8 // a lock's value begins with the ID of its acquisition; zeros match none
	e := &entry{rules: &rules{leaderTimesLocks: true}, Applied: new(Applied)}
	for _, l := range held {
		x := message.Item{
			Kind:  message.SetKey,
			Key:   slices.Concat(firstLock, []byte(l.Name)),
			Value: 1, // the number of the value's type
			Data:  append(make([]byte, requestBytes), l.Holder...),
			TTL:   min(max(l.LeftMS, 1), maxLockTTL),
		}
		restored, found := c.tables.keys.Find(x.Key)
		if found && restored.Deadline()&timedMark != 0 && restored.Deadline()&maxLockTTL >= x.TTL { // it lasts long enough
			continue
		}

		at, ok := c.allocValue(uint64(len(x.Data)), func(uint64) bool { return true })
		if !ok {
			return message.Errorf(message.OutOfMemory, "company %s has no addresses left for lock %s", c.cfg.ID, message.Quote(l.Name))
		}
		c.setKey(e, &x, at)
	}
	return nil
}

// LockTimers measures the TTLs of a company's locks. Its methods must not retain a key. They have no effect on the replicated state.
type LockTimers interface {
	// Start starts or restarts the timer of a lock.
	Start(key []byte, ttlMS uint64)
	// StartUntil is Start for a lock whose TTL is unknown. An older data format has stored only this deadline, in Unix milliseconds.
	StartUntil(key []byte, deadline uint64)
	// Stop removes a lock's timer, if it has one.
	Stop(key []byte)
	// LeftMS returns the time that a lock has left. It is at least 1, because the lock is held until its removal is logged.
	LeftMS(key []byte) uint64
	// Expired yields the locks whose time is up.
	Expired() iter.Seq[[]byte]
}

// TimeLocks starts a timer for each lock, and keeps the timers up to date from now on. Without timers, locks do not expire.
func (c *Company) TimeLocks(timers LockTimers) {
	c.CheckFields()
	c.tables.lockTimers = timers
	c.sealFields()

	c.tables.keys.Range(firstLock, afterLocks, func(key []byte, k keytree.Entry) bool {
		c.updateLockTimer(key, 0, k.Deadline())
		return true
	})
}

// updateLockTimer is called for every key that is set, extended or removed. ttlMS is 0 unless a request has stated it. deadline is
// the stored one, which is 0 if the key is gone or does not expire.
func (c *Company) updateLockTimer(key []byte, ttlMS, deadline uint64) {
	timers := c.tables.lockTimers
	switch {
	case timers == nil || !isLock(key):
	case deadline == 0:
		timers.Stop(key)
	case ttlMS != 0:
		timers.Start(key, ttlMS)
	case deadline&timedMark != 0:
		timers.Start(key, deadline&maxLockTTL)
	default:
		timers.StartUntil(key, deadline)
	}
}

// expiredLocks calls f for the locks whose time is up, until f returns false.
func (c *Company) expiredLocks(f func(key []byte, k keytree.Entry) bool) {
	if c.tables.lockTimers == nil {
		return
	}
	for key := range c.tables.lockTimers.Expired() {
		if k, found := c.tables.keys.Find(key); found && !f(key, k) {
			return
		}
	}
}

// lockLeftMS returns the time that a lock with a deadline has left.
func (c *Company) lockLeftMS(key []byte) uint64 {
	if c.tables.lockTimers == nil {
		return maxLockTTL
	}
	return c.tables.lockTimers.LeftMS(key)
}

// lockScanTime is the present time in the reply to a SCAN of locks. A client subtracts it from each row's deadline to get the time
// that is left, so any time will do but 0, which means none.
const lockScanTime = 1

// rangeOfLocks is keytree.Tree.Range for a SCAN of locks. The deadlines count from lockScanTime.
func (c *Company) rangeOfLocks(from, before []byte, f func(key []byte, k keytree.Entry) bool) {
	c.tables.keys.Range(from, before, func(key []byte, k keytree.Entry) bool {
		if k.Deadline() != 0 {
			k.Packed = keytree.Pack(k.Size(), lockScanTime+c.lockLeftMS(key))
		}
		return f(key, k)
	})
}
