package client

import (
	"testing"

	"dmalloc/message"
)

// A client's cached block list for an allocation that another client has freed must not hide any part of the next allocation at
// those addresses, wherever that begins and ends.
func TestStaleBlockListAfterFreeByAnotherClient(t *testing.T) {
	ctx := t.Context()
	c := newCompanies(0, false)
	reader, other := c.heap(t), c.heap(t)
	malloc := func(size uint64) message.Allocation {
		t.Helper()
		a, err := other.Malloc(ctx, size)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	free := func(all ...message.Allocation) {
		t.Helper()
		for _, a := range all {
			if err := other.Free(ctx, a.Address); err != nil {
				t.Fatal(err)
			}
		}
	}
	use := func(a message.Allocation) {
		t.Helper()
		last := (a.Address + message.Addr(a.Size) - 8) &^ 7 // access it first, while the cache is stalest
		if _, err := reader.FetchAdd(ctx, last, 1); err != nil {
			t.Errorf("add to the last word of %d bytes: %v", a.Size, err)
		}
		for at := a.Address; at < last; at += message.PageSize {
			if _, err := reader.WriteAt(ctx, []byte("x"), at); err != nil {
				t.Errorf("write at page %d of %d bytes: %v", (at-a.Address)/message.PageSize, a.Size, err)
			}
		}
		if err := reader.ReadAt(ctx, make([]byte, a.Size), a.Address); err != nil {
			t.Errorf("read all of %d bytes: %v", a.Size, err)
		}
	}
	var before []message.Allocation
	for range 3 {
		before = append(before, malloc(message.PageSize)) // one in each company
	}
	old := malloc(10*message.PageSize + 20)
	use(old)
	free(append(before, old)...)
	for _, size := range []uint64{14 * message.PageSize, 12 * message.PageSize, 10*message.PageSize + 20, 10*message.PageSize + 28, 10*message.PageSize + 60, 9 * message.PageSize, 8 * message.PageSize, 20*message.PageSize + 64} {
		a := malloc(size)
		if a.Address > old.Address {
			t.Fatalf("%d bytes are at %s, after %s; the test needs them to overlap it", size, a.Address, old.Address)
		}
		use(a)
		free(a)
	}
}
