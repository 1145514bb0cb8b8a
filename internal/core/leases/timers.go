package leases

import (
	"math"
	"slices"
	"time"
)

// The leader ends a lease by proposing an EXPIRE entry. It may do so once the lease's time has run out, or once the holder has
// confirmed that it no longer uses the lease. To get that confirmation early, it sends REVOKE to the holder.

// RetryInterval is the retry interval for REVOKE and EXPIRE.
const RetryInterval = 200 * time.Millisecond

// expiryDelay returns how long the leader waits before it expires a lease of length milliseconds. The extra 1% allows for the
// drift between the clocks of the leader and the holder (LEASE13).
func expiryDelay(length uint64) time.Duration {
	return time.Duration(length) * time.Millisecond * 101 / 100
}

// never is a time far in the past, for events that have not happened. It is not the minimum, so that now-never cannot overflow.
const never = time.Duration(math.MinInt64 / 4)

// Timers holds an owner's timers for leases, and decides when to send REVOKE and when to propose EXPIRE. The caller passes all
// times, from the owner's monotonic clock. A follower also keeps its Timers up to date, but revokes and expires nothing.
type Timers struct {
	leads  bool
	leases map[uint64]*timedLease // by token
}

// timedLease is a lease with its timers.
type timedLease struct {
	Lease
	since      time.Duration // when the timer started
	applied    bool          // this owner applied the grant, rather than finding it in a snapshot
	revokedAt  time.Duration // when REVOKE was last sent
	released   bool          // the holder has confirmed that it stopped using the lease
	proposedAt time.Duration // when EXPIRE was last proposed
}

// NewTimers returns an empty Timers for a follower.
func NewTimers() *Timers { return &Timers{leases: map[uint64]*timedLease{}} }

// Granted starts the timer of a lease whose grant this owner has just applied.
func (t *Timers) Granted(l Lease, now time.Duration) {
	t.leases[l.Token] = &timedLease{Lease: l, since: now, applied: true, revokedAt: never, proposedAt: never}
}

// Restored records that a snapshot with these leases has replaced the state. Known leases keep their timers, and the timers of
// the others start now.
func (t *Timers) Restored(leases []Lease, now time.Duration) {
	next := make(map[uint64]*timedLease, len(leases))
	for _, l := range leases {
		next[l.Token] = t.leases[l.Token]
		if next[l.Token] == nil {
			next[l.Token] = &timedLease{Lease: l, since: now, revokedAt: never, proposedAt: never}
		}
	}
	t.leases = next
}

// BecameLeader records that this owner has applied its own TERM entry, at which point the state had these leases. The timers of leases
// whose grants it did not apply restart now (LEASE13).
func (t *Timers) BecameLeader(leases []Lease, now time.Duration) {
	t.Restored(leases, now)
	t.leads = true
	for _, x := range t.leases {
		if !x.applied {
			x.since = now
		}
	}
}

// SteppedDown records that this owner is no longer the leader. It forgets what it sent and heard as the leader, but the timers
// keep running.
func (t *Timers) SteppedDown() {
	t.leads = false
	for _, x := range t.leases {
		x.revokedAt = never
		x.released = false
		x.proposedAt = never
	}
}

// Leads reports whether this owner is the leader, and so may revoke and expire leases.
func (t *Timers) Leads() bool { return t.leads }

// Ended records that the entry that ends a lease has been applied.
func (t *Timers) Ended(token uint64) { delete(t.leases, token) }

// Knows reports whether a lease exists, according to the entries that this owner has applied.
func (t *Timers) Knows(token uint64) bool { return t.leases[token] != nil }

// ToRevoke returns the leases among tokens for which the caller must send REVOKE now. It omits those for which one was sent within
// RetryInterval, and those that can already be expired.
func (t *Timers) ToRevoke(tokens []uint64, now time.Duration) (send []Lease) {
	if !t.leads {
		return nil
	}
	for _, token := range tokens {
		if x := t.leases[token]; x != nil && !x.expirable(now) && now-x.revokedAt >= RetryInterval {
			x.revokedAt = now
			send = append(send, x.Lease)
		}
	}
	return send
}

// Released records that the holder of a lease has permanently stopped using it (LEASE15).
func (t *Timers) Released(token uint64) {
	if x := t.leases[token]; x != nil && t.leads {
		x.released = true
	}
}

// expirable reports whether the leader may expire the lease (LEASE13, LEASE14).
func (x *timedLease) expirable(now time.Duration) bool {
	return x.released || now-x.since >= expiryDelay(x.Length)
}

// ToExpire returns the sorted tokens for which the caller must propose EXPIRE now.
func (t *Timers) ToExpire(now time.Duration) (tokens []uint64) {
	if !t.leads {
		return nil
	}
	for token, x := range t.leases {
		if x.expirable(now) && now-x.proposedAt >= RetryInterval {
			x.proposedAt = now
			tokens = append(tokens, token)
		}
	}
	slices.Sort(tokens)
	return tokens
}

// Next returns how long it will be until ToExpire has a token to return, unless Released is called first. It returns false if there
// are no leases or this owner is not the leader.
func (t *Timers) Next(now time.Duration) (time.Duration, bool) {
	if !t.leads || len(t.leases) == 0 {
		return 0, false
	}
	next := time.Duration(math.MaxInt64)
	for _, x := range t.leases {
		at := x.since + expiryDelay(x.Length)
		if x.released {
			at = now
		}
		next = min(next, max(at, x.proposedAt+RetryInterval)) // an EXPIRE that was just proposed is not repeated at once
	}
	return max(0, next-now), true
}

// Left returns the most milliseconds that remain until this owner would expire a lease, or 0 if the lease is unknown.
func (t *Timers) Left(token uint64, now time.Duration) uint64 {
	x := t.leases[token]
	if x == nil || x.expirable(now) {
		return 0
	}
	return uint64((x.since + expiryDelay(x.Length) - now).Milliseconds())
}
