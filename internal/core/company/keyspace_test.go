package company

import (
	"bytes"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func setValue(key string, size int) message.Item {
	return message.Item{Kind: message.SetKey, Key: []byte(key), Value: 1, Data: bytes.Repeat([]byte{byte(size%255 + 1)}, size)}
}

func dropValue(key string) message.Item { return message.Item{Kind: message.DropKey, Key: []byte(key)} }

func prepareOf(seq uint64, all ...message.Item) *message.Message {
	m := txnOp(message.PREPARE, message.Txn{Client: message.ClientID{1}, Seq: seq})
	m.Value, m.Data = 2, items(all...)
	return m
}

// doIn applies one message under the rules of a format.
func (d *driver) doIn(format int, m *message.Message) Result { return d.applyFormat(format, m)[0] }

// fillUp stores values, and then allocates, until nothing fits.
func (d *driver) fillUp() {
	n := 0
	for _, size := range []int{60_000, 4096, 1000, 16, 0} {
		for n++; n < 50_000 && d.doIn(6, changeOf(setValue(fmt.Sprint("filler", n), size))).Code == message.Done; {
			n++
		}
	}
	for spare := d.Status().LargestFree; spare > 0; spare = d.Status().LargestFree {
		d.doIn(6, malloc(spare))
	}
}

// addLongKeys sets n keys of 1000 bytes without values, and returns how many were accepted.
func (d *driver) addLongKeys(format, n int) (accepted int) {
	for i := range n {
		if d.doIn(format, changeOf(setValue(fmt.Sprintf("%01000d", i), 0))).Code == message.Done {
			accepted++
		}
	}
	return accepted
}

// reload replaces the company with one loaded from its snapshot, which must have the same status. Load verifies the state.
func (d *driver) reload(t fataler) {
	t.Helper()
	loaded, err := Load(bytes.NewReader(saved(t, d.Snapshot())), Config{ID: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Verify(); err != nil || loaded.Status() != d.Status() {
		t.Fatal("after loading:", loaded.Status(), "before:", d.Status(), err)
	}
	checkMap(t, loaded)
	d.Company = loaded
}

func (d *driver) value(key string) []byte {
	r := d.Read(msg(message.GET, func(m *message.Message) { m.Data = []byte(key) }))
	return r.Data[:r.Size]
}

// KEYS1
func TestKeysCountAgainstTheCapacity(t *testing.T) {
	d := &driver{Company: newTest(1)}
	accepted := d.addLongKeys(6, 2000)
	if s := d.Status(); accepted < 900 || accepted*1000 > testCapacity || s.Used < testCapacity*99/100 || s.Used > testCapacity || s.LargestFree != 0 {
		t.Fatalf("%d keys of 1000 bytes were accepted: %+v", accepted, s)
	}
	for name, m := range map[string]*message.Message{"an allocation": malloc(1), "a prepared key": prepareOf(1, setValue(strings.Repeat("k", 1000), 0))} {
		if r := d.doIn(6, m); r.Code != message.OutOfMemory {
			t.Errorf("%s: %+v", name, r)
		}
	}
	for i := range accepted {
		d.doIn(6, changeOf(dropValue(fmt.Sprintf("%01000d", i))))
	}
	if s := d.Status(); s.Used != 0 || s.LargestFree != testCapacity {
		t.Errorf("after deleting all keys: %+v", s)
	}
}

// Used counts whole arenas, so it stays the same while values and keys grow within one. The drill's leak check relies on that.
func TestUsedCountsWholeArenas(t *testing.T) {
	d := &driver{Company: newTest(1)}
	for _, size := range []int{10, 5000, 20_000} {
		if d.doIn(6, changeOf(setValue(fmt.Sprint(size), size))); d.Status().Used != arenaSize {
			t.Errorf("after a value of %d bytes: %+v", size, d.Status())
		}
	}
	if d.addLongKeys(6, 100); d.Status().Used < 125_000 {
		t.Errorf("keys beyond the free pages do not show: %+v", d.Status())
	}
}

func TestKeyCostIsCloseToRealMemory(t *testing.T) {
	slow.Skip(t)
	heapInUse := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for _, length := range []int{12, 45, 200, 1000} {
		d, before := &driver{Company: New(Config{ID: 1, Capacity: 1 << 30})}, heapInUse()
		for i := range 20_000 {
			d.doIn(6, changeOf(setValue(fmt.Sprintf("%-*x", length, uint32(i)*2654435761), 0))) // scattered, with no common prefix
		}
		ratio := float64(d.Status().Used) / (heapInUse() - before)
		t.Logf("keys of %d bytes are charged %.2f times their memory", length, ratio)
		if ratio < 0.8 || ratio > 1.3 || float64(d.Memory().Tables)*ratio < 0.9*float64(d.Status().Used) {
			t.Errorf("keys of %d bytes are charged %.2f times their memory; Memory reports %+v", length, ratio, d.Memory())
		}
	}
}

func TestOldFormatRefusesAsBefore(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.do(changeOf(setValue("large", 196_608)))
	d.addLongKeys(0, 2000)
	if r := d.do(malloc(d.largestAllocation(rulesOf(5)))); r.Size != testCapacity-196_608 {
		t.Fatalf("keys took space from an allocation: %+v", r)
	}
	r := d.do(changeOf(setValue("large", 5000)))
	if want := "an allocation of " + message.SizeText(5000) + " was asked for, company 1 has room for " + message.SizeText(0) + "; free something, or ask a company with more room"; r.Text != want {
		t.Errorf("%s: %s", r.Code, r.Text)
	}
}

// What a smaller value frees is available to values, to keys and to allocations.
func TestShrinkingFreesSpace(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.do(changeOf(setValue("large", 4*arenaSize)))
	d.fillUp()
	before := d.Status().Used
	d.doIn(6, changeOf(setValue("large", message.PageSize)))
	if freed := before - d.Status().Used; freed < 3*arenaSize || freed > 4*arenaSize {
		t.Errorf("%d bytes were freed", freed)
	}
	if r := d.doIn(6, malloc(3*arenaSize)); r.Code != message.Done {
		t.Errorf("an allocation: %s", r.Text)
	}
	if accepted := d.addLongKeys(6, 100); accepted < 50 || accepted > 62 {
		t.Errorf("15 free pages took %d keys of 1000 bytes", accepted)
	}
	d.reload(t)
}

// A removal is accepted although the edit's ID takes more space in the history than the entry did.
func TestFullCompanyAcceptsRemovalsFromDocuments(t *testing.T) {
	d, doc := &driver{Company: newTest(1)}, &document.Document{ID: "d"}
	for i := range 60 {
		doc.Entries = append(doc.Entries, document.Entry{ID: fmt.Sprint(i), Sig: "s", Body: json.RawMessage(`{}`)})
	}
	stored, err := document.Put(nil, doc)
	if err != nil {
		t.Fatal(err)
	}
	d.do(changeOf(message.Item{Kind: message.SetKey, Key: []byte("d"), Value: 1, Data: stored}))
	d.fillUp()
	edit := func(n int, kind document.Kind, entry document.Entry) Result {
		return d.doIn(6, editing("d", &document.Edit{ID: fmt.Sprintf("%064d", n), Changes: []document.Change{{Kind: kind, Entry: entry}}}))
	}
	for i, x := range doc.Entries {
		if r := edit(i, document.Remove, document.Entry{ID: x.ID}); r.Code != message.Done {
			t.Fatalf("removal %d: %s", i, r.Text)
		}
	}
	if s, _ := documentOf(t, d.Company, "d"); len(s.Entries) != 0 {
		t.Errorf("%d entries are left", len(s.Entries))
	}
	large := document.Entry{ID: "new", Sig: "s", Body: json.RawMessage(`{"t":"` + strings.Repeat("x", 9000) + `"}`)}
	if r := edit(100, document.Insert, large); r.Code != message.OutOfMemory {
		t.Errorf("an insertion: %s", r.Code)
	}
	d.reload(t)
}

// KEYS3: the reserve is bounded and does not raise the capacity. KEYS2 holds when it is used up.
func TestReserveIsBounded(t *testing.T) {
	slow.Skip(t)
	const size, capacity = 8 * arenaSize, 8 << 20
	d := &driver{Company: New(Config{ID: 1, Capacity: capacity})}
	for i := range 12 {
		d.do(changeOf(setValue(fmt.Sprint("old", i), size)))
	}
	d.fillUp()
	rename := func(i int) *message.Message {
		return prepareOf(uint64(i+1), dropValue(fmt.Sprint("old", i)), setValue(fmt.Sprint("new", i), size))
	}
	prepared := 0
	for prepared < 11 && d.doIn(6, rename(prepared)).Code == message.Done {
		prepared++
	}
	if prepared != minReserve/size {
		t.Fatalf("the reserve took %d values of %d bytes", prepared, size)
	}
	d.reload(t)
	if r := d.doIn(6, msg(message.CAPACITY, func(m *message.Message) { m.Value = capacity })); r.Value != capacity || d.Status().PageBytes > capacity {
		t.Errorf("the capacity is now %d: %+v", r.Value, d.Status())
	}
	if r := d.doIn(6, prepareOf(100, setValue("old11", size-9000))); r.Code != message.Done {
		t.Errorf("a smaller value: %s", r.Text)
	}
	own := changeOf(dropValue("old11"))
	own.Txn, own.Blocks = prepareOf(100).Txn, []message.Block{{Company: 2}}
	if r := d.doIn(6, own); r.Code != message.InvalidArgument || !strings.Contains(r.Text, "is prepared") {
		t.Errorf("a transaction that is decided where it is prepared: %+v", r)
	}
	d.doIn(6, txnOp(message.COMMITPREPARED, rename(0).Txn))
	if r := d.doIn(6, rename(prepared)); r.Code != message.Done {
		t.Errorf("after a commit: %s", r.Text)
	}
	d.reload(t)
}

// A live document that was acknowledged before an upgrade is written back after it, even if the keys now exceed the capacity.
func TestWriteBackAfterUpgrade(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.addLongKeys(0, 2000)
	version := d.do(msg(message.PAGEOUT, func(m *message.Message) { m.Size = 10 })).Length
	r := d.doIn(6, msg(message.PAGEOUT, func(m *message.Message) {
		m.Data = AppendWriteBack(nil, message.FeedRow{Key: []byte("table-id\x01doc"), Version: version, Edit: []byte("content")}, nil)
	}))
	if !bytes.Equal(r.Data, []byte{PagedOut}) || string(d.value("table-id\x01doc")) != "content" {
		t.Errorf("%+v", r)
	}
}
