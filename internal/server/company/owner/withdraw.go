package owner

import (
	"errors"
	"fmt"
	"math"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/sys/wait"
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
	// InDoubt says that the replica differs from another, but that no majority shows which is right. It must not be replaced.
	InDoubt bool
	// Stored is not nil if the damage is in the replica's files, so that reloading them is useless. It describes that damage.
	Stored error
}

// Withdraw takes the replica out of service, because its state is damaged. damage should be an *integrity.Damage, which names
// the damaged part. Only the first call has an effect. Withdraw does not block, and may be called with any lock held.
func (r *Replica) Withdraw(by message.Finder, damage error) { r.machine.withdraw(by, damage) }

// WithdrawInDoubt is Withdraw for a comparison without a majority: see Withdrawal.InDoubt.
func (r *Replica) WithdrawInDoubt(damage error) {
	r.machine.setWithdrawal(&Withdrawal{What: damagedPart(damage), By: message.FoundByComparison, InDoubt: true})
}

// Withdrawal returns why the replica was withdrawn, or nil if it is in service.
func (r *Replica) Withdrawal() *Withdrawal { return r.machine.withdrawal.Load() }

// Replaying reports whether the replica has taken the place of a withdrawn one, and has not yet applied as much as that had.
func (r *Replica) Replaying() bool { return r.machine.replaying() }

// View calls f with the state locked for reading. f must not modify the state or block. An error means that the replica is
// withdrawn or replaying, and that f has not run to its end. The caller must then discard whatever f has produced. The error is
// a *message.Error that makes a client try again.
func (r *Replica) View(f func(Machine)) error { return r.machine.view(message.FoundByRead, f) }

// Alter is like View, but locks the state for writing. It is for injected faults: any change makes the replica differ from the
// other owners.
func (r *Replica) Alter(f func(Machine)) error { return r.machine.alter(message.FoundByRead, f) }

// Guard calls f, which reads a snapshot or another view of the state without the lock. Its error is like that of View.
func (r *Replica) Guard(by message.Finder, f func()) error { return r.machine.guard(by, f) }

// onWithdrawal runs once, in the goroutine that has found the damage. That goroutine may hold any lock.
func (r *Replica) onWithdrawal() {
	r.revokeLease(math.MaxUint64)
	wait.Signal(r.unfit) // resignLoop does the rest
	r.host.cfg.OnWithdrawal()
}

// withdraw implements Replica.Withdraw.
func (c *machine) withdraw(by message.Finder, damage error) {
	c.setWithdrawal(&Withdrawal{What: damagedPart(damage), By: by})
}

// damagedPart returns Withdrawal.What.
func damagedPart(damage error) string {
	if d, ok := errors.AsType[*integrity.Damage](damage); ok {
		return d.What
	}
	return damage.Error()
}

// setWithdrawal withdraws the replica, unless it is withdrawn already.
func (c *machine) setWithdrawal(w *Withdrawal) {
	if c.withdrawal.CompareAndSwap(nil, w) && c.onWithdrawal != nil {
		c.onWithdrawal()
	}
}

// withdrawn reports whether the state must not be used any more.
func (c *machine) withdrawn() bool { return c.withdrawal.Load() != nil }

// replaying reports whether the machine is still behind a withdrawn predecessor.
func (c *machine) replaying() bool { return c.applied.Load() < c.replayTo }

// errWithdrawn returns the error for a request that a withdrawn replica cannot serve.
func (c *machine) errWithdrawn() error { return message.Errorf(message.Retry, "%s", c.withdrawnText()) }

func (c *machine) withdrawnText() string {
	return fmt.Sprintf("this node is repairing its damaged replica of company %s; try again", c.id)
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

// enter calls f with the state, unless that is withdrawn or hidden. The caller holds c.mu. If f meets damage, it may leave the
// state half changed, so the replica must be withdrawn before that lock is released.
func (c *machine) enter(by message.Finder, f func(Machine)) error {
	if c.withdrawn() || c.replaying() {
		return c.errWithdrawn()
	}
	return c.guard(by, func() {
		if heap, ok := c.state.(*Heap); ok {
			heap.CheckFields() // f may call methods that leave this to their caller
		}
		f(c.state)
	})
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
