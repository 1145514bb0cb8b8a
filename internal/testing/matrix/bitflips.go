package matrix

import (
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// flipBits flips a bit of each kind of stored data, and one in the directory, each in the memory of one owner. The workloads must
// notice no more than a change of leader.
func flipBits(r *run) {
	targets := []company.FlipTarget{company.FlipBytes, company.FlipValue, company.FlipKey, company.FlipRecord, company.FlipName}
	heap := r.directory().Companies[1:]
	for _, target := range shuffled(r.dice, targets) {
		flip := func(m owner.Machine) bool {
			_, flipped := m.(*owner.Heap).FlipIn(target, r.dice.Uint64())
			return flipped
		}
		for _, c := range shuffled(r.dice, heap) { // not every company has every kind of data
			if r.flipIn(&c, string(target), flip) {
				break
			}
		}
	}

	r.flipIn(r.directory().Company(0), "the directory", func(m owner.Machine) bool {
		_, _, flipped := m.(*owner.Directory).Flip(r.dice.Uint64())
		return flipped
	})
}

// flipIn damages an owner of c with flip, and waits until it is intact again. It reports whether flip has found anything to damage.
func (r *run) flipIn(c *message.Company, what string, flip func(owner.Machine) bool) bool {
	id := r.owners(c)[0]
	if leader := r.truth.sample().last().leader(c.ID).Leader; leader != nil && r.dice.IntN(2) == 0 {
		id = *leader
	}
	replica := r.Replica(id, c.ID)
	if replica == nil { // it has moved
		return false
	}

	r.ExpectDamage(id)
	flipped := false
	if err := replica.Alter(func(m owner.Machine) { flipped = flip(m) }); err != nil || !flipped {
		return false
	}
	r.fault("flip a bit in %s, in company %s on node %s", what, c.ID, id)
	r.pass(r.between(200*time.Millisecond, time.Second))

	// The workloads may have met the damage, or overwritten it. Otherwise a scrub must find it, and waiting for one would be slow.
	const scrubStep = 1 << 20
	for at := new(company.ScrubPosition); !replica.Scrub(at, scrubStep); {
	}
	r.await("wait for the repair", func(context.Context) error {
		underRepair := func(x message.Repair) bool { return !x.Stage.Complete() }
		now := r.Replica(id, c.ID)
		withdrawn := now != nil && now.Withdrawal() != nil
		if withdrawn || slices.ContainsFunc(r.Repairs(id), underRepair) {
			return errors.New("the replica is still damaged")
		}
		return nil
	})
	r.awaitHealth()
	return true
}
