package company

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"dmalloc/internal/core/company/keyupdate"
	"dmalloc/message"
)

func increment(key string, delta int64, ttl uint64) message.Item {
	x := keyupdate.Increment([]byte(key), 1, message.CounterBytes, delta)
	x.TTL = ttl
	return x
}

func keeping(key, value string) message.Item {
	return message.Item{Kind: message.SetKey, Key: []byte(key), Data: []byte(value), KeepDeadline: true}
}

func TestIncrement(t *testing.T) {
	d := &driver{Company: newTest(1)}
	for _, step := range []struct {
		at         uint64
		delta, sum int64
		ttl, left  uint64
	}{
		{0, 5, 5, 100, 100},
		{40, -7, -2, 100, 60}, // the TTL is only for a new key
		{100, 1, 1, 0, 0},     // the overdue key counts as 0, and its deadline is gone with it
		{500, math.MaxInt64 - 1, math.MaxInt64, 100, 0},
	} {
		a := d.applyAt(noon+step.at, changeOf(increment("n", step.delta, step.ttl)))
		got, change := a.Results[0].View().IncrementReply(), a.Keys[len(a.Keys)-1]
		if want := (message.IncrementReply{Version: change.Version, Sum: step.sum, LeftMS: step.left}); got != want || !bytes.Equal(change.Value, d.Read(getOf("n")).Data) {
			t.Errorf("at %d: got %+v and the change %+v, want %+v", step.at, got, change, want)
		}
	}
	d.mustAt(t, noon+500, changeOf(setItem("other"), increment("n", 1, 0)), message.OutOfBounds)
	d.mustAt(t, noon+500, changeOf(keeping("n", "x"), increment("n", 1, 0)), message.InvalidArgument)
	d.mustAt(t, noon+500, changeOf(versionCheck("n", 0), increment("n", 1, 0)), message.Conflict)
	d.mustAt(t, noon+500, changeOf(expiring("session", 10)), message.Done)
	d.mustAt(t, noon+510, changeOf(keeping("session", "x")), message.Missing) // KEYUPDATE3
	if got := d.deadlines(); !slices.Equal(got, []string{"n 0"}) {
		t.Errorf("after refusals, the keys are %q", got)
	}
}

// KEYUPDATE1, in one entry and in a prepared transaction that passes through a snapshot.
func TestUpdatesSeeEarlierItems(t *testing.T) {
	updates := []message.Item{
		keeping("kept", "7"), increment("kept", 1, 900),
		extension("persisted", 0), keeping("persisted", "1"),
		extension("renewed", 500), increment("renewed", 2, 0),
		dropItem("recreated"), increment("recreated", 3, 0), increment("recreated", 1, 900),
		increment("new", 9, 300), increment("new", 1, 900),
		increment("overdue", 2, 0),
	}
	for _, prepared := range []bool{false, true} {
		d := &driver{Company: newTest(1)}
		d.mustAt(t, noon, changeOf(increment("kept", 1, 100), increment("persisted", 1, 100), increment("renewed", 1, 100),
			increment("recreated", 1, 100), increment("overdue", 1, 10)), message.Done)
		if prepared {
			d.mustAt(t, noon+10, prepare(1, updates...), message.Done)
			d.mustAt(t, noon+10, changeOf(increment("new", 1, 0)), message.Conflict)
			d.reload(t)
			d.mustAt(t, 0, txnOp(message.COMMITPREPARED, txnNumber(1)), message.Done)
		} else {
			d.mustAt(t, noon+10, changeOf(updates...), message.Done)
		}
		got := d.deadlines()
		for i, r := range d.Keys("", "\xff", 10) {
			got[i] += " = " + string(d.Read(getOf(string(r.Key))).Data)
		}
		if want := []string{"kept 100 = 8", "new 310 = 10", "overdue 0 = 2", "persisted 0 = 1", "recreated 0 = 4", "renewed 510 = 3"}; !slices.Equal(got, want) {
			t.Errorf("prepared %v: the keys are %q, want %q", prepared, got, want)
		}
		if err := d.Verify(); err != nil {
			t.Error(err)
		}
	}
}

// A snapshot cannot hold a prepared transaction that is larger than a message.
func TestResolvedTransactionMustFitIntoAMessage(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.mustAt(t, noon, changeOf(expiring("k", 100)), message.Done)
	x := keeping("k", string(make([]byte, message.MaxData-10)))
	if m := prepare(1, x); len(m.Data) > message.MaxData {
		t.Fatalf("the request has %d bytes", len(m.Data))
	}
	d.mustAt(t, noon, prepare(1, x), message.InvalidArgument)
}
