package company

import (
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

var jobMember = message.MapStep{Member: borrower.Member, Scratch: true}

// newScratchTest is a company with the heap of a job, of 3 MiB, whose only member is node 1. A unit has two pages.
func newScratchTest(t *testing.T, format int) *fileTest {
	f := &fileTest{mappingTest: mappingTest{driver: &driver{Company: New(Config{ID: 1, Capacity: 16 << 20})}, t: t}}
	create := createFile(f.Company)
	create.Data = message.JSON(message.MapStep{File: &message.FileChange{Reserve: 8 << 20}})
	f.at = f.doIn(format, create).Address
	f.want(f.step(message.MapJoin, jobMember), message.Done)
	f.check(f.resizing(3<<20), message.Done, 3<<20)
	f.want(f.step(message.MapUnlink, message.MapStep{By: "a job"}), message.Done)
	return f
}

func (f *fileTest) savingAt(offset message.Addr, text string) *message.Message {
	m := f.saving(text)
	m.Size = uint64(offset)
	return m
}

func TestScratchNeedsItsFormatAndNewMembers(t *testing.T) {
	if old := newScratchTest(t, 7); old.Mapping(old.at).Scratch() {
		t.Error("an entry of an older format has created a scratch mapping")
	}
	f := newScratchTest(t, 8)
	f.want(f.step(message.MapJoin, message.MapStep{Member: message.Mapper{Node: 2}}), message.Unsupported)
}

func TestScratchGrowsWithoutRecalls(t *testing.T) {
	f := newScratchTest(t, 8)
	f.want(read(f.at+8192, 1), message.Leased)
	f.want(f.savingAt(8192, "saved"), message.Done)
	f.check(f.resizing(8<<20), message.Done, 8<<20)
	f.check(f.resizing(8<<20+1), message.OutOfMemory, 8<<20)
	for i, u := range f.Mapping(f.at).Units[1:] {
		if u.Loan != message.LentToWrite || u.Blank != (i > 0) {
			t.Fatalf("unit %d is %+v", i+1, u)
		}
	}
	f.want(f.loan(message.MapReturn, 1, message.LentToRead), message.Done)
	if got := f.Read(read(f.at+8192, 5)).Data; string(got) != "saved" {
		t.Errorf("read %q", got)
	}
}

// HOLD1: a job continues during a heap snapshot, which has neither its heap nor the pages that somebody has asked for.
func TestHeapSnapshotOmitsScratch(t *testing.T) {
	f, store := newScratchTest(t, 8), image.NewMemStore()
	kept := f.do(malloc(100)).Address
	f.want(write(kept, []byte("kept")), message.Done)
	f.want(snap(message.SnapHold, 7, 1000), message.Done)
	f.want(f.savingAt(8192, "saved"), message.Done)
	f.want(f.loan(message.MapLend, 0, message.LentToWrite), message.Done)
	f.check(f.resizing(4<<20), message.Done, 4<<20)
	cuts := f.apply(1, snap(message.SnapCapture, 7, 0)).Cuts
	if len(cuts) != 1 {
		t.Fatalf("%d cuts", len(cuts))
	}
	name, root, err := cuts[0].WriteChunks(store, new(ChunkCache))
	if err != nil || root.Allocations != 1 || root.Pages != 1 || root.Size > message.PageSize {
		t.Fatalf("the snapshot has %+v: %v", root, err)
	}
	if c := restoreCompany(t, store, name, true); c.Verify() != nil || string(c.Read(read(kept, 4)).Data) != "kept" || c.Read(read(f.at, 1)).Status != message.NotAllocated {
		t.Errorf("the restored company is\n%s", c)
	}
	f.want(f.loan(message.MapReturn, 1, message.LentToRead), message.Done)
	if got := f.Read(read(f.at+8192, 5)).Data; string(got) != "saved" {
		t.Errorf("after the snapshot, the company has %q", got)
	}
}

// The leader decides to discard a heap in one epoch. A program that has opened it since has started another.
func TestScratchIsDiscardedOnlyInItsEpoch(t *testing.T) {
	f := newScratchTest(t, 8)
	late := f.step(message.MapClose, jobMember)
	f.want(f.step(message.MapJoin, message.MapStep{Member: message.Mapper{Node: 2}, Scratch: true}), message.Done)
	f.want(late, message.Fenced)
	f.want(f.step(message.MapClose, borrower), message.Leased)
	if f.want(f.step(message.MapClose, jobMember), message.Done); f.Status().Used != 0 {
		t.Errorf("%d bytes are still in use", f.Status().Used)
	}

	named := newFileTest(t)
	named.want(named.step(message.MapUnlink, message.MapStep{By: "a program"}), message.Done)
	named.want(named.step(message.MapClose, jobMember), message.Leased)
}
