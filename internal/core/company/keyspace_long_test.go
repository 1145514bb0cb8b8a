//go:build long

package company

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/block"
	"dmalloc/message"
)

// KEYS2 and KEYS3, in a full company and in one that an upgrade has left far over its capacity.
func TestFullCompanyAcceptsWhatDoesNotGrow(t *testing.T) {
	for _, oldKeys := range []int{0, 6000} {
		start := &driver{Company: newTest(1)}
		allocation := start.do(malloc(9000)).Address
		start.do(changeOf(setValue("large", 200_000), setValue("a", 3000), setValue("b", 3000), setValue("empty", 0)))
		start.fillUp()
		if accepted := start.addLongKeys(0, oldKeys); accepted != oldKeys {
			t.Fatalf("the old format accepted %d of %d keys", accepted, oldKeys)
		}
		full := saved(t, start.Snapshot())
		for name, c := range map[string]struct {
			items []message.Item
			want  message.Code
		}{
			"shrink":             {items: []message.Item{setValue("large", 5000)}},
			"shrink to a byte":   {items: []message.Item{setValue("large", 1)}},
			"shrink to nothing":  {items: []message.Item{setValue("a", 0)}},
			"same sizes":         {items: []message.Item{setValue("large", 199_999), setValue("a", 2999), setValue("empty", 0)}},
			"delete":             {items: []message.Item{dropValue("a"), dropValue("absent")}},
			"rename":             {items: []message.Item{setValue("moved", 200_000), dropValue("large")}},
			"join two values":    {items: []message.Item{setValue("a", 4096), setValue("b", 1000)}},
			"set a key twice":    {items: []message.Item{setValue("a", 100), dropValue("a"), setValue("a", 2000)}},
			"free an allocation": {items: []message.Item{{Kind: message.FreeBlock, Address: allocation, Size: 9000}, setValue("a", 8000)}},
			"mark a table":       {items: []message.Item{setValue("table-id\x00", 0)}},
			"add a key":          {[]message.Item{setValue("new", 0)}, message.OutOfMemory},
			"grow":               {[]message.Item{setValue("a", 9000)}, message.OutOfMemory},
			"grow on balance":    {[]message.Item{setValue("a", 9000), dropValue("b")}, message.OutOfMemory},
		} {
			for _, prepared := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, prepared %v, %d old keys", name, prepared, oldKeys), func(t *testing.T) {
					loaded, err := Load(bytes.NewReader(full), Config{ID: 1})
					if err != nil {
						t.Fatal(err)
					}
					d, m := &driver{Company: loaded, next: start.next}, changeOf(c.items...)
					want := map[string][]byte{"large": d.value("large"), "a": d.value("a"), "b": d.value("b")}
					if prepared {
						m = prepareOf(1, c.items...)
					}
					m.Client[0], m.Seq = 7, 1
					for range 2 { // the first reply is lost
						if r := d.doIn(6, m); r.Code != c.want {
							t.Fatalf("%s: %s", r.Code, r.Text)
						}
						d.reload(t)
					}
					if prepared {
						d.doIn(0, txnOp(message.COMMITPREPARED, m.Txn)) // from a leader that has not heard of the upgrade
					}
					for _, x := range c.items {
						if c.want == message.Done && x.Key != nil {
							want[string(x.Key)] = x.Data
						}
					}
					for key, value := range want {
						if got := d.value(key); !bytes.Equal(got, value) {
							t.Errorf("%s has %d bytes, want %d", key, len(got), len(value))
						}
					}
					if err := d.Verify(); err != nil {
						t.Error(err)
					}
				})
			}
		}
	}
}

// Random changes of a small company: only growth is refused, LargestFree is exact, and a replica that keeps loading snapshots agrees with
// one that never does.
func TestNearlyFullCompanyAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config{ID: 1, Capacity: 2*arenaSize + uint64(rapid.IntRange(0, 6000).Draw(t, "spare"))}
		d, replica := &driver{Company: New(cfg)}, &driver{Company: New(cfg)}
		do := func(format int, m *message.Message) Result {
			r, other := d.doIn(format, m), replica.doIn(format, m)
			if r.Code != other.Code || r.Text != other.Text || !bytes.Equal(saved(t, d.Snapshot()), saved(t, replica.Snapshot())) {
				t.Fatalf("the replicas differ: %+v, %+v", r, other)
			}
			replica.reload(t)
			return r
		}
		cost := func(values map[string][]byte) (sum uint64) {
			for key, value := range values {
				sum += keyCost(key) + block.Footprint(uint64(len(value)))
			}
			return sum
		}
		values, keys := map[string][]byte{}, []string{"a", "b", "c", strings.Repeat("d", 1000), strings.Repeat("e", 1000)}
		for step := range uint64(20) {
			format, next := rapid.SampledFrom([]int{6, 6, 6, 0}).Draw(t, "format"), maps.Clone(values)
			var list []message.Item
			for range rapid.IntRange(1, 3).Draw(t, "items") {
				key := rapid.SampledFrom(keys).Draw(t, "key")
				x := dropValue(key)
				delete(next, key)
				if size := rapid.SampledFrom([]int{-1, 0, 20, 3000, 5000, 30_000, 61_000, 70_000}).Draw(t, "size"); size >= 0 {
					x = setValue(key, size)
					next[key] = x.Data
				}
				list = append(list, x)
			}
			m := changeOf(list...)
			end := rapid.SampledFrom([]message.Op{message.CHANGE, message.COMMITPREPARED, message.ABORT}).Draw(t, "end")
			if end != message.CHANGE {
				m = prepareOf(step+1, list...)
			}
			r, grows := do(format, m), cost(next) > cost(values)
			if r.Code != message.Done && (r.Code != message.OutOfMemory || format == 6 && !grows) {
				t.Fatalf("%s: %s", r.Code, r.Text)
			}
			if r.Code == message.Done && end != message.CHANGE {
				do(format, txnOp(end, m.Txn))
			}
			if r.Code == message.Done && end != message.ABORT {
				if values = next; format == 6 && grows && cost(values) > d.pageBudget() {
					t.Fatalf("the data grew to %d bytes", cost(values))
				}
			}
			if slices.ContainsFunc(keys, func(key string) bool { return !bytes.Equal(d.value(key), values[key]) }) {
				t.Fatal("a value is wrong")
			}
			if spare := d.Status().LargestFree; d.fits(&entry{rules: rulesOf(6)}, spare+1) || spare > 0 && !d.fits(&entry{rules: rulesOf(6)}, spare) {
				t.Fatalf("Room is not exact: %+v", d.Status())
			}
		}
	})
}
