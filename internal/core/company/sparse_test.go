package company

import (
	"testing"

	"dmalloc/message"
)

var sparseMember = message.MapStep{Member: borrower.Member, Scratch: true, Sparse: true}

// newSparseTest is a company with the sparse heap of a job, whose only member is node 1.
func newSparseTest(t *testing.T, format int) *fileTest {
	f := &fileTest{mappingTest: mappingTest{driver: &driver{Company: New(Config{ID: 1, Capacity: 16 << 20})}, t: t}}
	create := createFile(f.Company)
	create.Data = message.JSON(message.MapStep{File: &message.FileChange{Reserve: 8 << 20, Span: message.SparseSize, Job: 7}})
	f.at = f.doIn(format, create).Address
	f.want(f.step(message.MapJoin, sparseMember), message.Done)
	return f
}

func TestSparseNeedsItsFormatAndNewMembers(t *testing.T) {
	old := newSparseTest(t, 8)
	if x := old.Mapping(old.at); x.Sparse() || x.Job != 0 || x.Reserve != 8<<20 {
		t.Errorf("an entry of an older format has created %+v, want a plain scratch mapping", x)
	}

	f := newSparseTest(t, 9)
	f.want(f.step(message.MapJoin, message.MapStep{Member: message.Mapper{Node: 2}, Scratch: true}), message.Unsupported)
}

func TestCompanyStoresNothingOfSparseMapping(t *testing.T) {
	f := newSparseTest(t, 9)
	f.want(f.saving("a page"), message.InvalidArgument)
	f.want(f.loan(message.MapReturn, 0, message.NotLent), message.InvalidArgument)
	f.check(f.resizing(message.PageSize+1), message.OutOfMemory, 0)
	f.want(read(f.at, 1), message.Done) // without a recall, which the home could never satisfy

	if f.charged != message.PageSize {
		t.Errorf("the company is charged %d bytes, want one page", f.charged)
	}
}
