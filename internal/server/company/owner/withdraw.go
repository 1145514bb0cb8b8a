package owner

import (
	"errors"
	"math"
	"time"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// A replica whose state is damaged is withdrawn: it answers nothing from that state, applies nothing to it, and saves no snapshot
// of it (OWNER23). A withdrawal is final. Package repair stops the replica, and starts another in its place.
//
// All code that enters the state does so through view or alter, and code that reads a snapshot of it through guard.

// Withdrawal says why a replica was withdrawn.
type Withdrawal struct {
	What string // the damaged part, as in "the index of keys"
	By   message.Finder
	At   time.Time
}

// Withdraw takes the replica out of service, because its state is damaged. damage should be an *integrity.Damage, which names
// the damaged part. Only the first call has an effect. Withdraw does not block, and may be called with any lock held.
func (r *Replica) Withdraw(by message.Finder, damage error) { r.machine.withdraw(by, damage) }

// Withdrawal returns why the replica was withdrawn, or nil if it is in service.
func (r *Replica) Withdrawal() *Withdrawal { return r.machine.withdrawal.Load() }

// View calls f with the state locked for reading. f must not modify the state or block. An error means that the replica is
// withdrawn, and that f has not run to its end. The caller must then discard whatever f has produced. The error is a
// *message.Error that makes a client try again.
func (r *Replica) View(f func(Machine)) error { return r.machine.view(message.FoundByRead, f) }

// Alter is like View, but locks the state for writing. It is for injected faults: any change makes the replica differ from the
// other owners.
func (r *Replica) Alter(f func(Machine)) error { return r.machine.alter(message.FoundByRead, f) }

// onWithdrawal runs once, in the goroutine that has found the damage. That goroutine may hold any lock.
func (r *Replica) onWithdrawal() {
	r.revokeLease(math.MaxUint64)
}

// withdraw implements Replica.Withdraw.
func (c *machine) withdraw(by message.Finder, damage error) {
	w := &Withdrawal{What: damage.Error(), By: by, At: time.Now()}
	if d, ok := errors.AsType[*integrity.Damage](damage); ok {
		w.What = d.What
	}
	if c.withdrawal.CompareAndSwap(nil, w) && c.onWithdrawal != nil {
		c.onWithdrawal()
	}
}

// withdrawn reports whether the state must not be used any more.
func (c *machine) withdrawn() bool { return c.withdrawal.Load() != nil }

// errWithdrawn returns the error for a request that a withdrawn replica cannot serve.
func (c *machine) errWithdrawn() error {
	return message.Errorf(message.Retry, "this node is repairing its damaged replica of company %s; try again", c.id)
}

// view calls f with the state locked for reading, as Replica.View does. by is the activity that calls it.
func (c *machine) view(by message.Finder, f func(Machine)) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.enter(by, f)
}

// alter is like view, but locks the state for writing.
func (c *machine) alter(by message.Finder, f func(Machine)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.enter(by, f)
}

// enter calls f with the state, unless the replica is withdrawn. The caller holds c.mu. If f meets damage, it may leave the state
// half changed, so the replica must be withdrawn before that lock is released.
func (c *machine) enter(by message.Finder, f func(Machine)) error {
	if c.withdrawn() {
		return c.errWithdrawn()
	}
	return c.guard(by, func() { f(c.state) })
}

// guard calls f, which reads the state or a snapshot of it. If f meets damage, guard withdraws the replica and returns an error.
func (c *machine) guard(by message.Finder, f func()) error {
	if damage := catchDamage(f); damage != nil {
		c.withdraw(by, damage)
		return c.errWithdrawn()
	}
	return nil
}

// catchDamage calls f, and returns the damage that it has met, or nil.
func catchDamage(f func()) (damage error) {
	defer integrity.Catch(&damage)
	f()
	return nil
}
