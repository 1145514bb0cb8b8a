package stats

import (
	"slices"
	"testing"

	"dmalloc/message"
)

// An operation that is in no kind is missing from the rates of live views. For those that a client can send to a company,
// that must be a decision.
func TestEveryClientOperationDecidesItsKind(t *testing.T) {
	uncounted := []message.Op{
		message.COMMIT, message.CONFIRM, message.ABORT, message.OUTCOME, message.DROP, message.FINISH, // later steps of a malloc or free
		message.CHANGE, message.PREPARE, message.COMMITPREPARED, message.LOOK, message.GET, message.SCAN, message.REFRESH, // transactions and keys
		message.OUTBOUND, // a step of moving keys
		message.LEASE, message.RELEASE, message.MAP, message.SNAP,
		message.DUMP, message.TABLE, message.LEASES, message.MAPS, message.TAGS, message.NAMES,
	}
	listed := map[message.Op]int{}
	for _, k := range kinds {
		for _, op := range k.ops {
			listed[op]++
		}
	}
	for op := message.NONE; op.Valid(); op++ {
		n := listed[op]
		if slices.Contains(uncounted, op) {
			n++
		}
		if s := op.Spec(); n > 1 || n == 0 && s.Target == message.ToCompany && s.From == message.FromAnyone {
			t.Errorf("%s is listed %d times; put it in one of kinds, or in uncounted", op, n)
		}
	}
}
