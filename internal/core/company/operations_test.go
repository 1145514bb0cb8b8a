package company

import (
	"slices"
	"testing"

	"dmalloc/message"
)

// appliedByCompany reports whether message.Spec sends an operation through a company's log.
func appliedByCompany(op message.Op) bool {
	s := op.Spec()
	return s.Logged && s.Target != message.ToDirectory
}

// A node routes by message.Spec, so a company's table must have exactly the operations that Spec sends here.
func TestEveryOperationHasARow(t *testing.T) {
	for op := message.NONE; op.Valid(); op++ {
		row := operations[op]
		applies, reads := appliedByCompany(op), op.Spec().Target == message.ToCompany && !op.Logged()
		if has := row.apply != nil; has != applies {
			t.Errorf("%s: logged by a company: %v, but has an apply function in operations: %v", op, applies, has)
		}
		if has := row.read != nil; has != reads {
			t.Errorf("%s: read from a company: %v, but has a read function in operations: %v", op, reads, has)
		}
		if has := row.check != nil; has != (applies || reads) {
			t.Errorf("%s: handled by a company: %v, but has a check in operations: %v; use Config.unchecked if it needs none", op, !has, has)
		}
	}
}

// A frequency says for which messages of an operation a rule holds.
type frequency string

const (
	never     frequency = "never"
	always    frequency = "always"
	sometimes frequency = "sometimes"
)

// decisions records, for each logged operation, the outcome of the rules that are code and not columns of a table.
var decisions = map[message.Op]struct {
	whileFrozen frequency // Company.checkFreeze lets it through while the company is frozen for a snapshot (HOLD1)
	takesSpace  frequency // SpaceFor expects it to lower the company's free space
}{
	message.MALLOC:         {never, always},
	message.FREE:           {never, never},
	message.WRITE:          {never, never},
	message.CAS:            {never, never},
	message.ADD:            {never, never},
	message.RESERVE:        {never, always},
	message.COMMIT:         {never, never},
	message.CONFIRM:        {never, never},
	message.ABORT:          {sometimes, never}, // unless the transaction allocates
	message.OUTCOME:        {sometimes, never},
	message.DROP:           {never, never},
	message.FINISH:         {sometimes, never},
	message.TERM:           {always, never},
	message.COMPARE:        {always, never},
	message.LEASE:          {sometimes, never}, // to read
	message.RELEASE:        {always, never},
	message.EXPIRE:         {always, never},
	message.RUN:            {never, always},
	message.CLAIM:          {never, never},
	message.SETTLE:         {never, never},
	message.CAPACITY:       {never, always},
	message.SNAP:           {always, never},
	message.CHANGE:         {never, sometimes}, // if it sets keys
	message.PREPARE:        {never, sometimes},
	message.COMMITPREPARED: {sometimes, never},
	message.PAGEOUT:        {never, never},
	message.MAP:            {sometimes, sometimes}, // to join, expire or return; to create or change a File
	message.TAG:            {never, never},
	message.COMPACT:        {never, never},
	message.REAP:           {never, never},
	message.BATCH:          {never, sometimes}, // if it allocates or sets keys
}

func TestEveryLoggedOperationIsDecided(t *testing.T) {
	d := &driver{Company: newTest(1)}
	allocating := message.Txn{Client: message.ClientID{1}, Seq: 1}
	reserve := txnOp(message.RESERVE, allocating)
	reserve.Size, reserve.Value = message.PageSize, 2
	for _, m := range []*message.Message{reserve, snap(message.SnapHold, 7, 0)} {
		if r := d.do(m); r.Code != message.Done {
			t.Fatalf("%s: %+v", m.Op, r)
		}
	}
	setKey := items(message.Item{Kind: message.SetKey, Key: []byte("a key of a table"), Data: []byte("1")})
	// probe tries a rule with messages that differ in the fields on which the rules depend.
	probe := func(op message.Op, rule func(*message.Message) bool) frequency {
		var got []bool
		for step := range uint64(16) {
			got = append(got,
				rule(&message.Message{Op: op, Size: 1, Length: 1, Value: step}),
				rule(&message.Message{Op: op, Size: 1, Length: 1, Value: step, Flags: message.Exclusive, Txn: allocating, Data: setKey}))
		}
		switch {
		case !slices.Contains(got, true):
			return never
		case !slices.Contains(got, false):
			return always
		}
		return sometimes
	}
	for op := message.NONE; op.Valid(); op++ {
		want, listed := decisions[op]
		if listed != appliedByCompany(op) {
			t.Errorf("%s: logged by a company: %v, but listed in decisions: %v; decide what Company.still and SpaceFor do with it", op, !listed, listed)
		}
		if !listed {
			continue
		}
		if got := probe(op, func(m *message.Message) bool { return d.checkFreeze(m) == nil }); got != want.whileFrozen {
			t.Errorf("a held company accepts %s %s, want %s; see Company.still", op, got, want.whileFrozen)
		}
		if got := probe(op, func(m *message.Message) bool { return SpaceFor(m) > 0 }); got != want.takesSpace {
			t.Errorf("%s takes space %s, want %s; see SpaceFor", op, got, want.takesSpace)
		}
	}
}
