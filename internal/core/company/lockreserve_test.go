package company

import (
	"fmt"
	"testing"

	"dmalloc/message"
)

// longLock returns the key of a lock with the longest name.
func longLock(n int) string { return fmt.Sprintf("%s\x01%0255d", message.LockTable, n) }

// KEYS5
func TestLocksHaveTheirOwnReserve(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.fillUp()
	expect := func(what string, format int, want message.Code, all ...message.Item) {
		t.Helper()
		if r := d.doIn(format, changeOf(all...)); r.Code != want {
			t.Fatalf("%s: %+v", what, r)
		}
	}
	lock := func(n int) message.Item { return setValue(longLock(n), 8+255) }
	expect("a lock under the released rules", 7, message.OutOfMemory, lock(0))
	expect("data beside a lock", 8, message.OutOfMemory, setValue("data", 16), lock(0))
	expect("data in a lock", 8, message.OutOfMemory, setValue(longLock(0), 1000))
	before := d.Status()
	for n := range message.ReservedLocks {
		expect("a lock", 8, message.Done, lock(n))
	}
	if d.reload(t); d.fitsReserve(0) || d.Status().Used > before.Used+10<<20 {
		t.Fatalf("the locks should take more than the reserve of KEYS3, and at most 10 MiB: %+v", d.Status())
	}
	expect("one lock too many", 8, message.OutOfMemory, lock(-1))
	expect("a release", 8, message.Done, dropValue(longLock(0)))
	expect("data in its place", 8, message.OutOfMemory, setValue("data", 16))
	expect("a lock in its place", 8, message.Done, lock(0))
	for n := range message.ReservedLocks {
		expect("a release", 8, message.Done, dropValue(longLock(n)))
	}
	if d.Status().Used != before.Used {
		t.Errorf("released locks still take space: %+v, before: %+v", d.Status(), before)
	}
	expect("a document's note", 8, message.OutOfMemory, setValue("tableid.\x03doc", 16))
	expect("a pager's note", 8, message.Done, setValue("tableid.\x03", 16))
}

func TestFirstAttemptDecidesAReferral(t *testing.T) {
	d, elsewhere := &driver{Company: newTest(1)}, message.CompanyID(2).Base()
	for i, step := range []struct {
		client byte
		format int
		name   string
		refer  bool
		want   message.Code
	}{
		{1, 8, "", true, message.Elsewhere}, {1, 8, "", false, message.Elsewhere},
		{2, 7, "", false, message.Done}, {2, 8, "", true, message.Done},
		{3, 7, "", true, message.Done},
		{4, 8, "pending", false, message.Retry}, {4, 8, "pending", true, message.Retry},
	} {
		m := malloc(16)
		m.Client, m.Seq, m.Low, m.Data = message.ClientID{step.client}, 1, 1, []byte(step.name)
		if step.refer {
			m.Blocks = []message.Block{{Address: elsewhere}}
		}
		if r := d.doIn(step.format, m); r.Code != step.want || (r.Address == elsewhere) != (r.Code == message.Elsewhere) {
			t.Fatalf("step %d: %+v", i, r)
		}
		d.reload(t)
	}
}
