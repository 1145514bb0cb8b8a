package company

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/company/keyupdate"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// The largest transaction passes through a log entry, and through a snapshot while it is prepared.
func TestLargestTransaction(t *testing.T) {
	slow.Thorough(t)
	testLargestTransaction(t, 8, 1)
	testLargestTransaction(t, 9, message.MaxWeight)
}

func testLargestTransaction(t *testing.T, format, weight int) {
	d := &driver{Company: New(Config{ID: 1, Capacity: uint64(weight) * 16 << 20})}
	all := []message.Item{keyupdate.Increment([]byte("n"), 1, message.CounterBytes, 7)}
	for len(all) < weight*message.MaxTxItems {
		all = append(all, setValue(fmt.Sprintf("%05x", len(all)), message.MaxTxBytes/message.MaxTxItems-10))
	}
	m := prepareOf(1, all...)
	entry, err := (&message.Batch{Messages: []*message.Message{m}}).Append(nil)
	if err == nil {
		_, err = message.DecodeBatch(entry)
	}
	if r := d.doIn(format, m); err != nil || r.Code != message.Done {
		t.Fatal(err, r.Text)
	}
	d.reload(t)
	if r := d.doIn(format, txnOp(message.COMMITPREPARED, m.Txn)); r.Code != message.Done || d.tables.keys.Len() != len(all) {
		t.Fatalf("%d keys: %s", d.tables.keys.Len(), r.Text)
	}
	if r := d.doIn(format, changeOf(setValue("k", message.MaxData+1))); r.Code != message.InvalidArgument {
		t.Errorf("a value that no snapshot could load: %s", r.Code)
	}
}

// KEYS3: values of just over a page take twice their size, which is more than the reserve.
func TestLargeRenameInAFullCompany(t *testing.T) {
	slow.Skip(t)
	d := &driver{Company: New(Config{ID: 1, Capacity: 8 << 20})}
	var rename []message.Item
	for i := range 750 {
		d.do(changeOf(setValue(fmt.Sprint("old", i), message.PageSize+1)))
		rename = append(rename, dropValue(fmt.Sprint("old", i)), setValue(fmt.Sprint("new", i), message.PageSize+1))
	}
	d.fillUp()
	if r := d.doIn(8, changeOf(rename...)); r.Code != message.Done {
		t.Fatal(r.Text)
	}
	d.reload(t)
}

func TestWorkOfThreeCompaniesFitsInOne(t *testing.T) {
	d := &driver{Company: New(Config{ID: 1, Capacity: 8 << 20})}
	check := message.Item{Kind: message.CheckBytes, Address: d.do(malloc(1 << 20)).Address, Size: 1 << 20, Data: make([]byte, sha256.Size)}
	m := changeOf(slices.Repeat([]message.Item{check}, 192)...) // once it is admitted, its first check fails
	for format, want := range map[int]message.Code{6: message.InvalidArgument, 8: message.Conflict} {
		if r := d.doIn(format, m); r.Code != want {
			t.Errorf("format %d: %s", format, r.Text)
		}
	}
}

// The refusal is replicated state, so it must name the block that was freed first, as released programs do.
func TestWriteToFreedBlocksNamesTheEarliest(t *testing.T) {
	d := &driver{Company: newTest(1)}
	var frees []message.Item
	for range 4 {
		frees = append(frees, message.Item{Kind: message.FreeBlock, Address: d.do(malloc(16)).Address, Size: 16})
	}
	write := message.Item{Kind: message.SetBytes, Address: frees[1].Address, Data: make([]byte, 32)}
	r := d.do(changeOf(frees[3], frees[0], frees[2], frees[1], write))
	if want := frees[2].Address.String() + ", and item 5"; !strings.Contains(r.Text, want) {
		t.Errorf("%q lacks %q", r.Text, want)
	}
}

func TestLargeBlockHasOneLock(t *testing.T) {
	const size = 8 << 30
	d := &driver{Company: New(Config{ID: 1, Capacity: 2 * size})}
	large, other := d.do(malloc(size)).Address, d.do(malloc(8)).Address
	m := prepareOf(1, message.Item{Kind: message.FreeBlock, Address: large, Size: size})
	if r := d.doIn(8, m); r.Code != message.Done || d.pageLocks.Len() != 1 {
		t.Fatalf("%d locks: %s", d.pageLocks.Len(), r.Text)
	}
	d.reload(t)
	for at, want := range map[message.Addr]message.Code{large: message.Retry, large + size - 1: message.Retry, other: message.Done} {
		if w, r := d.do(write(at, []byte{1})), d.Read(read(at, 1)); w.Code != want || r.Status != want {
			t.Errorf("at %s, a write gets %s and a read %s, want %s", at, w.Code, r.Status, want)
		}
	}
	if r := d.doIn(8, txnOp(message.COMMITPREPARED, m.Txn)); r.Code != message.Done || d.pageLocks.Len() != 0 {
		t.Fatalf("%d locks after the commit: %s", d.pageLocks.Len(), r.Text)
	}
}
