package owner

import (
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// With `--acks all`, an operation that Replica.needsAllAcks does not list is acknowledged after only a majority has it, and no other test
// would notice. This test therefore lists every logged operation, with the cases in which it waits for all owners.
func TestEveryLoggedOperationDecidesItsAcks(t *testing.T) {
	type rule func(m *message.Message, x *company.Result) bool
	always := func(*message.Message, *company.Result) bool { return true }
	never := func(*message.Message, *company.Result) bool { return false }
	const majority = uint64(message.AcksMajority)
	waitsForAll := map[message.Op]rule{
		message.MALLOC:         always,
		message.FREE:           always,
		message.ADD:            always,
		message.RESERVE:        always,
		message.COMMIT:         always,
		message.CHANGE:         always,
		message.COMMITPREPARED: always,
		message.WRITE:          func(m *message.Message, _ *company.Result) bool { return m.Length != majority },
		message.BATCH:          func(_ *message.Message, x *company.Result) bool { return len(x.Blocks) > 0 },
		message.CAS:            func(_ *message.Message, x *company.Result) bool { return x.Size == 1 },
		message.OUTCOME:        func(m *message.Message, x *company.Result) bool { return x.Value == 1 && m.Length != majority },

		// Steps of transactions other than the decision.
		message.PREPARE: never,
		message.CONFIRM: never,
		message.ABORT:   never,
		message.DROP:    never,
		message.FINISH:  never,

		// Bookkeeping of leaders, leases, runs, mappings, names and snapshots.
		message.TERM:     never,
		message.CAPACITY: never,
		message.PAGEOUT:  never,
		message.LEASE:    never,
		message.RELEASE:  never,
		message.EXPIRE:   never,
		message.RUN:      never,
		message.CLAIM:    never,
		message.SETTLE:   never,
		message.MAP:      never,
		message.TAG:      never,
		message.SNAP:     never,
		message.COMPACT:  never,
		message.COMPARE:  never,
		message.REAP:     never,
	}
	r, directory := &Replica{ID: 1, host: &Host{}}, &Replica{host: &Host{}}
	for op := message.NONE; op.Valid(); op++ {
		want, listed := waitsForAll[op]
		if logged := op.Logged() && op.Spec().Target != message.ToDirectory; listed != logged {
			t.Errorf("%s: logged by a company: %v, but listed here: %v; decide in Replica.owes whether it waits for all owners", op, logged, listed)
		}
		if !listed {
			continue
		}
		for _, length := range []uint64{0, majority, uint64(message.AcksAll)} {
			m := &message.Message{Op: op, Length: length}
			for bits := range uint64(4) {
				done := company.Result{Acks: message.AcksAll, Size: bits & 1, Value: bits >> 1, Blocks: make([]message.Block, bits&1)}
				if got := r.needsAllAcks(m, &done); got != want(m, &done) {
					t.Errorf("%s with Length %d and the result Size %d, Value %d: Replica.owes is %v", op, length, done.Size, done.Value, got)
				}
				refused, byMajority := done, done
				refused.Code, byMajority.Acks = message.Busy, message.AcksMajority
				if r.needsAllAcks(m, &refused) || r.needsAllAcks(m, &byMajority) || directory.needsAllAcks(m, &done) {
					t.Errorf("%s waits for all owners when it is refused, with `--acks majority`, or in the directory", op)
				}
			}
		}
	}
}
