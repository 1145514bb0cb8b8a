package matrix

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/message"
)

// clockSteps sets the clocks of two nodes wrong by up to most, in opposite directions, and then right again. The first node leads
// the company of the locks while its clock steps, and then hands over to the second. So the locks meet both a clock that jumps
// ahead and one that jumps back.
func clockSteps(most time.Duration) func(*run) {
	return func(r *run) {
		endSkew := r.load.MaySkew(2 * most)
		defer endSkew()
		r.truth.record(func(m *moment) { m.skew = max(m.skew, most) })
		owners := r.owners(r.directory().Company(workload.LockCompany))
		others := slices.DeleteFunc(r.victims(), func(id message.NodeID) bool { return slices.Contains(owners, id) })
		ids := append(owners, others...)[:min(2, len(r.Nodes))]

		r.transfer(workload.LockCompany, ids[0])
		direction := oneOf[time.Duration](r.dice, 1, -1)
		for _, id := range ids {
			offset := direction * r.between(most/10, most)
			direction = -direction
			r.whileHoldingLock(func() {
				r.fault("the clock of node %s is off by %v", id, offset)
				r.view(id).Clock = offset
				r.inject()
				r.transfer(workload.LockCompany, id)
			})
			r.pass(r.lasts())
		}
		r.whileHoldingLock(func() {
			for _, id := range ids {
				r.view(id).Clock = 0
			}
			r.inject()
		})
	}
}

// whileHoldingLock takes a lock, calls step, and checks that no rival gets the lock within its TTL. The locks of the workloads are
// checked too, but they are held so briefly that a step often misses them.
func (r *run) whileHoldingLock(step func()) {
	if r.directory().Format() < workload.LeaderTimedFormat {
		step()
		return
	}
	options := client.LockOptions{TTL: 20 * time.Second, Wait: client.NoWait}
	var name string
	var began time.Time
	r.await("take a lock", func(ctx context.Context) error {
		began = time.Now()
		// A failed attempt may have taken the lock, so each has a new name. With this prefix, the workloads' cleanup releases it.
		name = workloadPrefix + "clock-" + r.load.Now().String()
		_, err := r.admin.AcquireLock(ctx, name, options)
		return err
	})

	step()

	rival := r.Dial(r.running()[0])
	r.await("try to take the lock again", func(ctx context.Context) error {
		_, err := rival.AcquireLock(ctx, name, options)
		if held := time.Since(began); err == nil && held < options.TTL {
			r.fail(history.Locks, "lock %s has a second holder after %v, although its TTL is %v", name, held, options.TTL)
		}
		if message.CodeOf(err) == message.Taken {
			return nil
		}
		return err
	})
}
