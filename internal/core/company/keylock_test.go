package company

import (
	"bytes"
	"crypto/sha256"
	"testing"

	"dmalloc/message"
)

func setItem(key string) message.Item {
	return message.Item{Kind: message.SetKey, Key: []byte(key), Value: 1, Data: []byte("value")}
}

func dropItem(key string) message.Item { return message.Item{Kind: message.DropKey, Key: []byte(key)} }

// rangeItem checks that the first limit keys from one key up to another are these rows.
func rangeItem(from, before string, limit uint64, rows ...message.Row) message.Item {
	sum := sha256.New()
	for _, r := range rows {
		sum.Write(message.AppendRow(nil, r.Key, r.Version))
	}
	return message.Item{Kind: message.CheckKeys, Key: []byte(from), Last: []byte(before), Size: limit, Data: sum.Sum(nil)}
}

func txnNumber(n uint64) message.Txn { return message.Txn{Client: message.ClientID{7}, Seq: n} }

func prepare(n uint64, all ...message.Item) *message.Message {
	m := txnOp(message.PREPARE, txnNumber(n))
	m.Value, m.Data = 2, items(all...)
	return m
}

// CHANGE2: a key that a prepared transaction has only checked cannot change. Otherwise two transactions could each check the key
// that the other changes, and both commit (write skew).
func TestCheckedKeyCannotChange(t *testing.T) {
	checks := map[string]func(version uint64) (check message.Item, key string){
		"present key": func(v uint64) (message.Item, string) {
			return message.Item{Kind: message.CheckKey, Key: []byte("b"), Value: v}, "b"
		},
		"absent key": func(uint64) (message.Item, string) {
			return message.Item{Kind: message.CheckKey, Key: []byte("c")}, "c"
		},
		"key in a range": func(v uint64) (message.Item, string) {
			return rangeItem("a", "d", 9, message.Row{Key: []byte("b"), Version: v}), "b"
		},
		"gap in a range": func(v uint64) (message.Item, string) {
			return rangeItem("a", "d", 9, message.Row{Key: []byte("b"), Version: v}), "c"
		},
	}
	for name, build := range checks {
		t.Run(name, func(t *testing.T) {
			for _, format := range []int{0, 6} {
				d := &driver{Company: newTest(1)}
				do := func(m *message.Message) Result { return d.applyFormat(format, m)[0] }
				check, key := build(do(changeOf(setItem("b"))).Length)
				for n := range uint64(2) { // checks do not exclude each other
					if r := do(prepare(1+n, check)); r.Code != message.Done {
						t.Fatalf("format %d, check %d: %+v", format, n, r)
					}
				}
				do(txnOp(message.ABORT, txnNumber(2)))
				for what, m := range map[string]*message.Message{
					"set": changeOf(setItem(key)), "drop": changeOf(dropItem(key)),
					"prepared set": prepare(3, setItem(key)), "prepared drop": prepare(4, dropItem(key)),
				} {
					if r := do(m); r.Code != message.Conflict || r.Txn != txnNumber(1) {
						t.Errorf("format %d, %s: got %+v, want a conflict with the checking transaction", format, what, r)
					}
				}
				if r := do(changeOf(setItem("d"))); r.Code != message.Done {
					t.Errorf("format %d, another key: %+v", format, r)
				}
				do(txnOp(message.COMMITPREPARED, txnNumber(1)))
				if r := do(changeOf(setItem(key))); r.Code != message.Done {
					t.Errorf("format %d, after the commit: %+v", format, r)
				}
			}
		})
	}
}

// A range lock does not wait for prepared changes from format 6 on. They can still commit, and new ones are refused.
func TestRangeLock(t *testing.T) {
	for format, want := range map[int]message.Code{0: message.Conflict, 6: message.Done} {
		d := &driver{Company: newTest(1)}
		do := func(m *message.Message) Result { return d.applyFormat(format, m)[0] }
		do(prepare(1, setItem("b")))
		if r := do(prepare(2, rangeItem("a", "d", 9))); r.Code != message.Conflict {
			t.Errorf("format %d: a check of the range got %+v", format, r)
		}
		if r := do(prepare(3, rangeItem("a", "d", 0))); r.Code != want {
			t.Fatalf("format %d: the lock got %+v, want %s", format, r, want)
		}
		if want != message.Done {
			continue
		}
		if r := do(prepare(4, setItem("c"))); r.Code != message.Conflict || r.Txn != txnNumber(3) {
			t.Errorf("a new change under the lock got %+v", r)
		}
		if r := do(txnOp(message.COMMITPREPARED, txnNumber(1))); r.Code != message.Done || len(d.Keys("a", "d", 9)) != 1 {
			t.Errorf("the earlier change got %+v", r)
		}
		if err := d.Verify(); err != nil {
			t.Error(err)
		}
	}
}

// LOOK reports a key that came and went, also on a replica that has loaded a snapshot since. Writes elsewhere do not count, so
// they do not force a listing to take locks.
func TestLookReportsRemovedKeys(t *testing.T) {
	d := &driver{Company: newTest(1)}
	look := func() uint64 {
		t.Helper()
		a := d.Read(msg(message.LOOK, func(m *message.Message) { m.Data = items(rangeItem("a0", "a9", 9)) }))
		if a.Status != message.Done {
			t.Fatal(a.Text)
		}
		return a.Index
	}
	comeAndGo := func(key string) {
		d.do(changeOf(setItem(key)))
		d.do(changeOf(dropItem(key)))
	}
	first := look()
	if comeAndGo("b1"); look() != first {
		t.Error("a key of another table counts as a change")
	}
	if comeAndGo("a1"); look() == first {
		t.Error("a key came and went unnoticed")
	}
	var err error
	if d.Company, err = Load(bytes.NewReader(saved(t, d.Snapshot())), Config{ID: 1, Capacity: testCapacity}); err != nil {
		t.Fatal(err)
	}
	if look() == first {
		t.Error("loading a snapshot hides the removed key")
	}
}
