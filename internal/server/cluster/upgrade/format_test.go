package upgrade

import (
	"testing"

	"dmalloc/message"
)

// An older program cannot apply a newer operation, so the format of a released operation must never change. Package message
// checks that every later operation declares one.
func TestEveryLoggedOperationHasAFormat(t *testing.T) {
	const byDirectory = -1 // the directory checks the format when it applies the operation
	decided := map[message.Op]int{}
	for format, ops := range map[int][]message.Op{
		0: {message.MALLOC, message.FREE, message.WRITE, message.RESERVE, message.COMMIT, message.CONFIRM, message.ABORT, message.OUTCOME,
			message.DROP, message.FINISH, message.TERM, message.CAS, message.ADD, message.LEASE, message.RELEASE, message.EXPIRE, message.CAPACITY,
			message.RUN, message.CLAIM, message.SETTLE}, // runs are a setting, which format 3 refuses
		5: {message.SNAP, message.CHANGE, message.PREPARE, message.COMMITPREPARED, message.PAGEOUT, message.MAP},
		6: {message.TAG, message.RECORD},
		byDirectory: {message.BOOT, message.REPLACE, message.RETIRE, message.REGCHANGE, message.REGDONE, message.JOBADD, message.JOBDROP,
			message.ADMIT, message.DISMISS, message.GONE, message.MOVE, message.FOUND, message.RECOVER, message.NAME, message.UPGRADE,
			message.KEEP, message.FORGET, message.RESTORE, message.SCHEDULE, message.MASTER, message.TABLEADD, message.TABLEDROP,
			message.REGKEY},
	} {
		for _, op := range ops {
			decided[op] = format
		}
	}
	for op := message.Op(0); op.Valid(); op++ {
		want, listed := decided[op]
		got, _ := formatFor(message.New(op))
		if format := op.Spec().Format; op > message.FORMAT && format > message.OldestFormat {
			want = format
		}
		switch {
		case op <= message.FORMAT && op.Logged() != listed:
			t.Errorf("%s: logged %v, listed %v", op, op.Logged(), listed)
		case got != max(want, 0):
			t.Errorf("%s needs format %d, and formatFor says %d", op, want, got)
		}
	}
}

// Acks of an allocation and receipts came with format 5, also in operations that are older. A newer operation cannot be
// logged before format 5 anyway, so only the older ones need a decision.
func TestFieldsThatNeedFormat5(t *testing.T) {
	lengthIsAcks := map[message.Op]bool{message.MALLOC: true, message.RESERVE: true, message.COMMIT: true}
	for op := message.NONE; op.Valid(); op++ {
		if !op.Logged() {
			continue
		}
		plain, _ := formatFor(message.New(op))
		if op > message.FORMAT && plain < 5 {
			t.Errorf("%s is new but needs only format %d; decide what its fields need, in formatFor and here", op, plain)
		}
		want := plain
		if lengthIsAcks[op] {
			want = 5
		}
		if got, _ := formatFor(&message.Message{Op: op, Length: 1}); got != want {
			t.Errorf("%s with a length needs format %d, want %d", op, got, want)
		}
		if got, _ := formatFor(&message.Message{Op: op, Flags: message.Receipt}); got != max(plain, 5) {
			t.Errorf("%s with a receipt needs format %d, want %d", op, got, max(plain, 5))
		}
	}
}

// An owner of format 6 would refuse these items, while the others apply them.
func TestItemsThatNeedFormat7(t *testing.T) {
	expiring := message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte("a"), TTL: 1})
	for _, x := range []message.Item{{Kind: message.ExtendKey}, {Kind: message.SetKey, KeepDeadline: true}, {Kind: message.SetKey, Counter: message.CounterInt}} {
		for _, op := range []message.Op{message.CHANGE, message.PREPARE} {
			if got, _ := formatFor(&message.Message{Op: op, Data: message.AppendItem(expiring, &x)}); got != 7 {
				t.Errorf("%s of %+v needs format %d, want 7", op, x, got)
			}
		}
	}
}
