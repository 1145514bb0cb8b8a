package company

import (
	"testing"

	"dmalloc/message"
)

const (
	jobOwner  = 1000 // a uid
	otherUser = 1001
)

// newProtectedTest is a company with protected memory of 16 pages, all but the first of which are lent to node 1.
func newProtectedTest(t *testing.T) *fileTest {
	f := &fileTest{mappingTest: mappingTest{driver: &driver{Company: New(Config{ID: 1, Capacity: 16 << 20})}, t: t}}
	create := createFile(f.Company)
	create.Data = message.JSON(message.MapStep{File: &message.FileChange{Reserve: 1 << 20, UID: new(uint32(jobOwner))}})
	f.at = f.doIn(9, create).Address
	f.wantFor(message.AdminCaller, f.step(message.MapJoin, jobMember), message.Done)
	f.wantFor(message.AdminCaller, f.resizing(16*message.PageSize), message.Done)
	return f
}

// codeFor applies or reads a request on behalf of a caller.
func (f *fileTest) codeFor(caller message.Caller, m *message.Message) message.Code {
	m.Caller = caller
	if m.Op.Logged() {
		return f.doIn(9, m).Code
	}
	return f.Read(m).Status
}

func (f *fileTest) wantFor(caller message.Caller, m *message.Message, want message.Code) {
	f.t.Helper()
	if got := f.codeFor(caller, m); got != want {
		f.t.Errorf("%s for caller %d = %s, want %s", m, caller, got, want)
	}
}

// accesses returns a request of each kind that touches the word at a.
func (f *fileTest) accesses(a message.Addr) []*message.Message {
	at := func(op message.Op, value uint64) *message.Message {
		return msg(op, func(m *message.Message) { m.Address, m.Value = a, value })
	}
	as := func(op message.Op, m *message.Message) *message.Message {
		m.Op = op
		return m
	}
	check := message.Item{Kind: message.CheckBytes, Address: a, Size: 1, Data: []byte{0}}

	return []*message.Message{
		read(a, 8),
		write(a, []byte("x")),
		at(message.CAS, 1),
		at(message.ADD, 1),
		free(f.at),
		changeOf(check),
		changeOf(message.Item{Kind: message.SetBytes, Address: a, Data: []byte("x")}),
		changeOf(message.Item{Kind: message.AddWord, Address: a, Value: 1}),
		changeOf(message.Item{Kind: message.FreeBlock, Address: f.at, Size: 16 * message.PageSize}),
		as(message.LOOK, changeOf(check)),
		prepare(1, check),
		batchOf(message.WRITE, []message.Element{{Address: a, Data: []byte("x")}}),
		batchOf(message.FREE, []message.Element{{Address: f.at}}),
		as(message.GATHER, batchOf(message.READ, []message.Element{{Address: a, Size: 8}})),
		at(message.MAPS, message.MapsLoad),
		f.step(message.MapOpen, jobMember),
		f.step(message.MapAccept, jobMember),
		f.step(message.MapClose, borrower),
		f.step(message.MapUnlink, message.MapStep{By: "somebody"}),
		f.step(message.MapJoin, message.MapStep{Member: message.Mapper{Node: 2}, Scratch: true}),
		f.resizing(32 * message.PageSize),
	}
}

// ACCESS1. A refusal with Leased would make the leader recall the page into the log.
func TestProtectedMemoryAdmitsAdminsAndItsOwner(t *testing.T) {
	for _, page := range []message.Addr{0, 15} {
		for caller, admitted := range map[message.Caller]bool{
			message.AnyCaller:             false,
			message.UnixCaller(otherUser): false,
			message.UnixCaller(jobOwner):  true,
			message.AdminCaller:           true,
		} {
			f := newProtectedTest(t)
			for _, m := range f.accesses(f.at + page*message.PageSize) {
				if got := f.codeFor(caller, m); (got != message.Forbidden) != admitted || got == message.InvalidArgument {
					t.Errorf("%s in page %d for caller %d = %s, want admitted = %t", m, page, caller, got, admitted)
				}
			}
		}
	}
}

// ACCESS2
func TestProtectedMemoryIsNeitherLeasedNorPreviewed(t *testing.T) {
	f := newProtectedTest(t)
	f.wantFor(message.AdminCaller, leaseOf(2, f.at, 0), message.Forbidden)

	f.wantFor(message.AdminCaller, write(f.at, []byte("secret")), message.Done)
	if head, shown := f.heads()[f.at]; shown {
		t.Errorf("the heap map previews %q, want no preview", head)
	}
}

func TestOtherMemoryAdmitsEveryCaller(t *testing.T) {
	f := newProtectedTest(t)
	beside := f.do(malloc(100)).Address
	f.wantFor(message.AnyCaller, write(beside, []byte("x")), message.Done)
	f.wantFor(message.AnyCaller, read(beside, 1), message.Done)
	f.wantFor(message.AnyCaller, createFile(f.Company), message.Done)

	job := newScratchTest(t, 9)
	job.wantFor(message.AnyCaller, read(job.at, 1), message.Done)

	shm := newFileTest(t)
	shm.wantFor(message.AnyCaller, shm.step(message.MapChange, message.MapStep{File: &message.FileChange{UID: new(uint32(jobOwner))}}), message.Done)
	shm.wantFor(message.AnyCaller, read(shm.at, 1), message.Done)
}

// Such an entry has no caller, and owners that run an older program apply it.
func TestEntriesOfOlderFormatsIgnoreProtection(t *testing.T) {
	f := newProtectedTest(t)
	if r := f.doIn(8, write(f.at, []byte("x"))); r.Code != message.Done {
		t.Errorf("WRITE in format 8 = %s, want Done", r.Code)
	}
}
