package company

import (
	"bytes"
	"reflect"
	"testing"

	"dmalloc/message"
)

// twoPhaseStep is one message of a two-phase commit, for the home (company 1) or the participant (company 2).
type twoPhaseStep struct {
	to      message.CompanyID
	message *message.Message
	want    message.Code
}

// twoPhaseStories returns the ways in which a transaction can end, for companies that each have a block at their base.
func twoPhaseStories(atHome, atParticipant message.Addr) map[string][]twoPhaseStep {
	txn := message.Txn{Client: message.ClientID{5}, Seq: 2}
	key := []byte("key")
	change := func(op message.Op, at message.Addr) *message.Message {
		m := txnOp(op, txn)
		m.Data = items(
			message.Item{Kind: message.CheckBytes, Address: at, Size: 1, Data: []byte{0}},
			message.Item{Kind: message.SetBytes, Address: at, Data: []byte("changed")},
			message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: []byte("value")},
		)
		return m
	}
	prepare := change(message.PREPARE, atParticipant)
	prepare.Value = 1
	decide := change(message.CHANGE, atHome)
	decide.Blocks = []message.Block{{Company: 2}}

	// Other clients, whom the prepared transaction must hold up.
	rivalWrite := write(atParticipant, []byte{0})
	rivalPut := changeOf(message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: []byte("rival")})

	return map[string][]twoPhaseStep{
		"commit": {
			{2, prepare, message.Done},
			{2, prepare, message.Done},
			{2, rivalWrite, message.Retry},
			{2, rivalPut, message.Conflict},
			{1, decide, message.Done},
			{1, txnOp(message.OUTCOME, txn), message.Done},
			{2, txnOp(message.COMMITPREPARED, txn), message.Done},
			{2, txnOp(message.COMMITPREPARED, txn), message.Done},
			{1, txnOp(message.FINISH, txn), message.Done},
			{2, prepare, message.Aborted},
			{2, rivalWrite, message.Done},
			{2, rivalPut, message.Done},
		},
		"abort by a recovery": {
			{2, prepare, message.Done},
			{1, txnOp(message.OUTCOME, txn), message.Done},
			{1, decide, message.Aborted},
			{2, rivalWrite, message.Retry},
			{2, txnOp(message.ABORT, txn), message.Done},
			{2, prepare, message.Aborted},
			{2, rivalWrite, message.Done},
			{2, rivalPut, message.Done},
		},
	}
}

// A replica that loads a snapshot at any step of a two-phase commit gives the same results from then on, and reaches the same state,
// as one that applies the whole log.
func TestReloadAtEachStepOfATwoPhaseCommit(t *testing.T) {
	start := func() (map[message.CompanyID]*driver, map[string][]twoPhaseStep) {
		all := map[message.CompanyID]*driver{1: {Company: newTest(1)}, 2: {Company: newTest(2)}}
		return all, twoPhaseStories(all[1].do(malloc(64)).Address, all[2].do(malloc(64)).Address)
	}
	reload := func(d *driver) {
		var err error
		if d.Company, err = Load(bytes.NewReader(save(t, d.Company)), d.cfg); err != nil {
			t.Fatal(err)
		}
	}

	_, stories := start()
	for name, steps := range stories {
		for reloadAt := range steps {
			steady, _ := start()
			reloaded, _ := start()
			for i, s := range steps {
				if i == reloadAt {
					reload(reloaded[1])
					reload(reloaded[2])
				}
				want, got := steady[s.to].do(s.message), reloaded[s.to].do(s.message)
				if want.Code != s.want {
					t.Fatalf("%s: step %d, %s, gives %+v, want %s", name, i, s.message.Op, want, s.want)
				}
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("%s, reloaded before step %d: step %d gives %+v, want %+v", name, reloadAt, i, got, want)
				}
				if err := reloaded[s.to].Verify(); err != nil || !bytes.Equal(save(t, reloaded[s.to].Company), save(t, steady[s.to].Company)) {
					t.Fatalf("%s, reloaded before step %d: the state differs after step %d: %v", name, reloadAt, i, err)
				}
			}
		}
	}
}
