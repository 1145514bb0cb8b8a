package company

import (
	"bytes"
	"testing"

	"dmalloc/message"
)

// fileTest is a company with an empty File, whose only member is node 1.
type fileTest struct {
	mappingTest
	requests uint64
}

func createFile(c *Company) *message.Message {
	return msg(message.MAP, func(m *message.Message) {
		m.Address, m.Value, m.Data = c.cfg.firstAddr(), message.MapCreate, message.JSON(message.MapStep{File: &message.FileChange{}})
	})
}

func newFileTest(t *testing.T) *fileTest {
	f := &fileTest{mappingTest: mappingTest{driver: &driver{Company: New(Config{ID: 1, Capacity: 16 << 20})}, t: t}}
	f.at = f.doIn(6, createFile(f.Company)).Address
	f.want(f.step(message.MapJoin, borrower), message.Done)
	return f
}

func (f *fileTest) resizing(size uint64) *message.Message {
	f.requests++
	return f.step(message.MapChange, message.MapStep{File: &message.FileChange{Request: f.requests, Size: &size}})
}

// check applies a request in the format of Files, and compares the result and the size of the File.
func (f *fileTest) check(m *message.Message, code message.Code, size uint64) {
	f.t.Helper()
	if r := f.doIn(6, m); r.Code != code || f.Mapping(f.at).Attributes().Size != size {
		f.t.Fatalf("got %s %q and size %d, want %s and size %d", r.Code, r.Text, f.Mapping(f.at).Attributes().Size, code, size)
	}
	f.want(msg(message.TABLE, nil), message.Done) // verifies the state and its snapshot
}

func TestFilesNeedFormat6(t *testing.T) {
	f := newFileTest(t)
	f.want(createFile(f.Company), message.InvalidArgument)
	f.want(f.resizing(1), message.InvalidArgument)
}

func TestFileResizes(t *testing.T) {
	f := newFileTest(t)
	f.check(f.resizing(9000), message.Done, 9000)
	f.want(write(f.at+98, []byte("abc")), message.Done)
	f.want(write(f.at+8999, []byte("d")), message.Done)
	shrink := f.resizing(100)
	f.check(shrink, message.Done, 100)
	f.check(f.resizing(9001), message.Done, 9001)
	f.check(shrink, message.Done, 9001) // resent
	if got := f.Read(read(f.at+98, 9001-98)).Data; string(bytes.TrimRight(got, "\x00")) != "ab" {
		t.Errorf("read %q", bytes.TrimRight(got, "\x00"))
	}
	f.check(f.resizing(17<<20), message.OutOfMemory, 9001)
	f.check(f.resizing(1<<63), message.OutOfMemory, 9001)
	f.check(f.resizing(16<<20), message.Done, 16<<20)
	f.check(createFile(f.Company), message.OutOfMemory, 16<<20)
	f.check(f.resizing(0), message.Done, 0)
	f.check(f.step(message.MapLeave, borrower), message.Done, 0) // the mapping stays
	if f.want(f.step(message.MapUnlink, message.MapStep{By: "a program"}), message.Done); f.Status().Used != 0 {
		t.Errorf("%d bytes are still in use", f.Status().Used)
	}
}

// COHERENCE8.
func TestResizeWaitsForLentUnits(t *testing.T) {
	f := newFileTest(t)
	f.check(f.resizing(5000), message.Done, 5000)
	f.want(f.loan(message.MapLend, 1, message.LentToRead), message.Done)
	late := f.loan(message.MapLend, 0, message.LentToWrite)
	f.check(f.resizing(4<<20), message.Done, 4<<20)
	f.want(late, message.Fenced)
	f.check(f.resizing(4<<20+1), message.Leased, 4<<20) // would change the size of the units
	f.check(f.resizing(8191), message.Leased, 4<<20)
	f.check(f.resizing(8192), message.Done, 8192)
	f.want(f.loan(message.MapReturn, 1, message.NotLent), message.Done)
	f.want(leaseOf(2, f.at, 0), message.Done)
	f.check(f.resizing(1), message.Leased, 8192)
}

// Other allocations and Files leave a File the addresses to grow into, until there are no others.
func TestFilesKeepTheirHeadroom(t *testing.T) {
	f := newFileTest(t)
	for range 3 {
		f.check(createFile(f.Company), message.Done, 0)
	}
	f.want(malloc(15<<20), message.Done)
	for _, size := range []uint64{16, 5000, 100, 4096} {
		f.want(malloc(size), message.Done)
	}
	for _, x := range f.Mappings() {
		if e, _ := f.space.Contains(x.Address + message.PageSize); e.Size < 512<<10 {
			t.Errorf("the File at %s can grow by only %d bytes", x.Address, e.Size)
		}
	}

	f = &fileTest{mappingTest: mappingTest{driver: &driver{Company: New(Config{ID: 1, Base: f.cfg.Base, Limit: f.cfg.Base + 1<<20, Capacity: 1 << 20})}, t: t}}
	f.at = f.doIn(6, createFile(f.Company)).Address
	f.want(malloc(200<<10), message.Done)
	f.check(f.resizing(600<<10), message.Done, 600<<10)
	f.check(f.resizing(750<<10), message.OutOfMemory, 600<<10)
}
