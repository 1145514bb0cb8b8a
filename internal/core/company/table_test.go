package company

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// values is the expected value and version of each key.
type values map[string]struct {
	value   string
	version uint64
}

// Tables match a model, across snapshots and with prepared transactions. Verify checks TABLE1 to TABLE3.
func TestTables(t *testing.T) {
	slow.Thorough(t)
	rapid.Check(t, func(t *rapid.T) {
		d, all := &driver{Company: newTest(1)}, values{}
		seq, prepared, newest := uint64(0), map[uint64][]message.Item{}, uint64(0)
		keys := rapid.Custom(func(t *rapid.T) []byte { return []byte(fmt.Sprintf("k%d", rapid.IntRange(0, 12).Draw(t, "key"))) })
		notified := map[string]uint64{} // the versions that a watcher has seen
		do := func(m *message.Message) Result {
			a := d.apply(1, m)
			r := a.Results[0]
			for _, x := range a.Keys {
				if notified[x.Key] != x.Before || x.Version == x.Before || a.Index != d.next {
					t.Fatalf("%s: the key change is %+v, but the previous version was %d", m, x, notified[x.Key])
				}
				if notified[x.Key] = x.Version; x.Version == 0 {
					delete(notified, x.Key)
				}
			}
			if err := d.Verify(); err != nil {
				t.Fatalf("%s: %v", m, err)
			}
			return r
		}
		change := func(t *rapid.T) (list []message.Item) {
			for range rapid.IntRange(1, 4).Draw(t, "items") {
				x := message.Item{Kind: message.SetKey, Key: keys.Draw(t, "key"), Value: 1}
				if rapid.IntRange(0, 3).Draw(t, "drop") == 0 {
					x.Kind, x.Value = message.DropKey, 0
				} else {
					x.Data = bytes.Repeat([]byte{byte(rapid.IntRange(1, 255).Draw(t, "byte"))}, rapid.SampledFrom([]int{0, 1, 100, 5000, 70000}).Draw(t, "size"))
				}
				list = append(list, x)
			}
			return list
		}
		apply := func(list []message.Item) {
			for _, x := range list {
				if delete(all, string(x.Key)); x.Kind == message.SetKey {
					newest = max(newest+1, d.next)
					all[string(x.Key)] = struct {
						value   string
						version uint64
					}{string(x.Data), newest}
				}
			}
		}
		busy := func(list []message.Item) bool {
			for _, other := range prepared {
				for _, x := range other {
					if slices.ContainsFunc(list, func(y message.Item) bool { return bytes.Equal(x.Key, y.Key) }) {
						return true
					}
				}
			}
			return false
		}
		t.Repeat(map[string]func(*rapid.T){
			"change": func(t *rapid.T) {
				list := change(t)
				switch r := do(changeOf(list...)); {
				case r.Code == message.Done && !busy(list):
					before := newest
					if apply(list); newest != before && r.Length != newest {
						t.Fatalf("the answer has version %d, and the newest key %d", r.Length, newest)
					}
				case r.Code == message.Conflict && busy(list), r.Code == message.OutOfMemory:
				default:
					t.Fatalf("%+v, locked: %v", r, busy(list))
				}
			},
			"check": func(t *rapid.T) {
				key := string(keys.Draw(t, "key"))
				list := []message.Item{{Kind: message.CheckKey, Key: []byte(key), Value: all[key].version}}
				if r := do(changeOf(list...)); r.Code != message.Done && !busy(list) {
					t.Fatalf("%s is not at %d: %+v", key, all[key].version, r)
				}
				list[0].Value++
				if r := do(changeOf(list...)); r.Code != message.Conflict {
					t.Fatalf("%s is at another version: %+v", key, r)
				}
			},
			"prepare": func(t *rapid.T) {
				list := change(t)
				seq++
				m := txnOp(message.PREPARE, message.Txn{Client: message.ClientID{1}, Seq: seq})
				m.Value, m.Data = 2, items(list...)
				if do(m).Code == message.Done {
					prepared[seq] = list
				}
			},
			"end": func(t *rapid.T) {
				if len(prepared) == 0 {
					t.Skip("nothing is prepared")
				}
				n := rapid.SampledFrom(slices.Sorted(maps.Keys(prepared))).Draw(t, "transaction")
				txn, list := message.Txn{Client: message.ClientID{1}, Seq: n}, prepared[n]
				delete(prepared, n)
				if rapid.Bool().Draw(t, "committed") {
					do(txnOp(message.COMMITPREPARED, txn))
					apply(list)
				} else {
					do(txnOp(message.ABORT, txn))
				}
			},
			"load": func(t *rapid.T) {
				again, err := Load(bytes.NewReader(saved(t, d.Snapshot())), Config{ID: 1, Capacity: testCapacity})
				if err != nil {
					t.Fatal(err)
				}
				if !bytes.Equal(saved(t, again.Snapshot()), saved(t, d.Snapshot())) {
					t.Fatal("the loaded company writes a different snapshot")
				}
				d.Company = again
			},
			"": func(t *rapid.T) {
				sum := sha256.New()
				if len(notified) != len(all) {
					t.Fatalf("%d keys exist, and %d were reported", len(all), len(notified))
				}
				for _, key := range slices.Sorted(maps.Keys(all)) {
					sum.Write(message.AppendRow(nil, []byte(key), all[key].version))
					r := d.Read(msg(message.GET, func(m *message.Message) { m.Data = []byte(key) }))
					if want := all[key]; string(r.Data[:r.Size]) != want.value || r.Length != want.version || notified[key] != want.version {
						t.Fatalf("%s has %d bytes at version %d, wanted %d at %d", key, r.Size, r.Length, len(want.value), want.version)
					}
				}
				checkRefresh(t, d, slices.Sorted(maps.Keys(all)), func(key string) (string, uint64) { return all[key].value, all[key].version }, len(prepared) > 0)
				look := message.Item{Kind: message.CheckKeys, Key: []byte("k"), Last: []byte("l"), Size: 100, Data: sum.Sum(nil)}
				r := d.Read(msg(message.SCAN, func(m *message.Message) { m.Data = items(look) }))
				rows, err := message.ParseRows(r.Data[:r.Size])
				if err != nil || len(rows) != len(all) {
					t.Fatalf("%d keys are listed, there are %d: %v", len(rows), len(all), err)
				}
				if r := do(changeOf(look)); r.Code != message.Done && len(prepared) == 0 {
					t.Fatalf("the digest of all keys: %+v", r)
				}
			},
		})
	})
}

// TABLE3: a survivor's versions can be from the generation that its recovery starts, and the lost entries used the ones that follow.
func TestRecoverSkipsTheLostVersions(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.do(changeOf(message.Item{Kind: message.SetKey, Key: []byte("a"), Value: 1}))
	d.Renew(2 << message.IndexBits)
	var err error
	if d.Company, err = Load(bytes.NewReader(saved(t, d.Snapshot().ForNewLog())), d.cfg); err != nil {
		t.Fatal(err)
	}
	d.Renew(2 << message.IndexBits)
	if r := d.Read(msg(message.GET, func(m *message.Message) { m.Data = []byte("a") })); message.IndexText(r.Length) != "3:1" {
		t.Errorf("the key has version %s, want 3:1", message.IndexText(r.Length))
	}
}

// TABLE3: a company restored from a heap snapshot gives its keys new versions. Without keys, its snapshot does not change.
func TestRenewGivesKeysNewVersions(t *testing.T) {
	d := &driver{Company: newTest(1)}
	before := saved(t, d.Snapshot())
	d.Renew(1 << message.IndexBits)
	if !bytes.Equal(before, saved(t, d.Snapshot())) {
		t.Error("Renew changed the snapshot of a company without keys")
	}
	for _, k := range []string{"b", "a"} {
		d.do(changeOf(message.Item{Kind: message.SetKey, Key: []byte(k), Value: 1, Data: []byte(k)}))
	}
	old := d.Snapshot()
	was := saved(t, old)
	d.Renew(1 << message.IndexBits)
	if err := d.Verify(); err != nil {
		t.Error(err)
	}
	for i, k := range []string{"a", "b"} {
		r := d.Read(msg(message.GET, func(m *message.Message) { m.Data = []byte(k) }))
		if want := uint64(1)<<message.IndexBits + uint64(i) + 1; r.Length != want || string(r.Data) != k {
			t.Errorf("%s has %q at version %d, wanted %d", k, r.Data, r.Length, want)
		}
	}
	if !bytes.Equal(was, saved(t, old)) {
		t.Error("a snapshot that was taken before has changed")
	}
}
