package company

import (
	"bytes"
	"testing"

	"dmalloc/message"
)

// tagged drives a company in format 6. After each entry it continues with a copy that went through a snapshot.
type tagged struct {
	driver
	t *testing.T
}

func newTagged(t *testing.T) *tagged { return &tagged{driver{Company: newTest(1)}, t} }

func (d *tagged) must(want message.Code, m *message.Message) Result {
	d.t.Helper()
	d.next++
	r := d.Apply(d.next, &message.Batch{Node: 1, Elapsed: 1, Format: 6, Messages: []*message.Message{m}}).Results[0]
	if r.Code != want {
		d.t.Fatalf("%v: got %s (%s), want %s", m, r.Code, r.Text, want)
	}
	loaded, err := Load(bytes.NewReader(save(d.t, d.Company)), d.cfg)
	if err != nil || d.Verify() != nil || loaded.String() != d.String() {
		d.t.Fatalf("after %v: %v, %v\n%s", m, err, d.Verify(), d.Company)
	}
	d.Company = loaded
	return r
}

func (d *tagged) state(r Result, want message.TagState) {
	d.t.Helper()
	a := d.Read(msg(message.TAGS, func(m *message.Message) {
		m.Data = message.AppendName(nil, message.Name{Address: r.Address, Tag: r.Token})
	}))
	if !bytes.Equal(a.Data, []byte{byte(want)}) {
		d.t.Fatalf("tag %d at %s has state %v (%s), want %d", r.Token, r.Address, a.Data, a.Text, want)
	}
}

func withName(m *message.Message, client byte) *message.Message {
	m.Client, m.Seq, m.Low, m.Data = message.ClientID{client}, 1, 1, []byte("lock")
	return m
}

func tagStep(step uint64, a message.Addr, tag uint64) *message.Message {
	return msg(message.TAG, func(m *message.Message) { m.Value, m.Address, m.Token = step, a, tag })
}

// tagOf asks for the name "lock" for an existing allocation.
func tagOf(a message.Addr, client byte) *message.Message {
	return withName(tagStep(message.TagIssue, a, 0), client)
}

func decideName(pending Result, code message.Code) *message.Message {
	m := tagStep(message.TagDecide, pending.Address, pending.Token)
	m.Status = code
	return m
}

// name names an existing allocation, and returns its address and tag.
func (d *tagged) name(a message.Addr, client byte) Result {
	d.t.Helper()
	p := d.must(message.Retry, tagOf(a, client))
	d.must(message.Done, decideName(p, message.Done))
	return p
}

func TestNamingAnExistingAllocation(t *testing.T) {
	d := newTagged(t)
	a := d.must(message.Done, malloc(64)).Address
	d.must(message.InvalidArgument, tagOf(a+16, 1))
	rejected := d.must(message.Retry, tagOf(a, 2))
	d.must(message.Busy, tagOf(a, 3))
	d.must(message.Busy, tagStep(message.TagEnd, a, rejected.Token))
	d.must(message.Done, write(a, []byte("x"))) // the allocation stays visible
	d.must(message.Done, decideName(rejected, message.Taken))
	d.must(message.Taken, tagOf(a, 2))

	x := d.name(a, 3)
	other := tagOf(a, 4)
	other.Data = []byte("other")
	d.must(message.Taken, other)
	if got := d.Names(d.cfg.Base, 10); len(got) != 1 || got[0] != (message.Name{Name: "lock", Address: a, Tag: x.Token}) || len(d.Names(a+1, 10)) != 0 {
		t.Errorf("the names are %v", got)
	}
	restored := tagStep(message.TagEnd, a, x.Token)
	restored.Length = 1
	d.must(message.Stale, restored)
	d.must(message.Done, tagStep(message.TagEnd, a, x.Token))
	d.must(message.NotAllocated, tagStep(message.TagEnd, a, x.Token))
	d.must(message.Done, tagOf(a, 3)) // a retry does not bring the name back
	d.state(x, message.TagEnded)

	freed := d.must(message.Retry, tagOf(a, 5))
	d.must(message.Done, free(a))
	d.must(message.Done, decideName(freed, message.Done)) // too late
	d.must(message.NotAllocated, tagOf(a, 5))

	report := d.EndedNames()
	if len(report.Names) != 3 || len(report.Fence.Pending) != 0 || report.Fence.Last != freed.Token {
		t.Fatalf("the report is %+v, want three ended tags", report)
	}
	if plain := d.Snapshot().forHeapSnapshot(); len(plain.tags.Ended(10)) != 0 {
		t.Error("a snapshot of the heap has ended tags")
	}
	forget := tagStep(message.TagForget, a, 0)
	forget.Data = message.EncodeNames(report.Names)
	if d.must(message.Done, forget); len(d.EndedNames().Names) != 0 {
		t.Error("the ended tags were not forgotten")
	}
}

func TestNamedAllocationIsInvisibleUntilConfirmed(t *testing.T) {
	d := newTagged(t)
	request := withName(malloc(64), 1)
	request.Flags = message.Receipt
	p := d.must(message.Retry, request)
	if again := d.must(message.Retry, request); again.Token != p.Token || len(d.PendingNames()) != 1 {
		t.Fatalf("the retry allocated again: %v", d.PendingNames())
	}
	d.state(p, message.TagUndecided)
	d.must(message.NotAllocated, write(p.Address, []byte("x")))
	d.must(message.NotAllocated, tagOf(p.Address, 2))
	d.must(message.AlreadyFree, free(p.Address))
	if plain := d.Snapshot().forHeapSnapshot(); plain.records.Len()+plain.tags.Len()+len(plain.tags.Pending()) != 0 || d.Status().Count != 0 {
		t.Error("the pending allocation is counted, or is part of a snapshot of the heap")
	}

	d.must(message.Done, decideName(p, message.Done))
	d.must(message.Done, decideName(p, message.Taken)) // too late
	d.state(p, message.TagLive)
	d.must(message.Done, free(p.Address))
	if later := d.must(message.Done, malloc(64)); later.Address != p.Address || d.name(later.Address, 3).Token == p.Token {
		t.Error("the address was not reused, or the tag was")
	}
	d.state(p, message.TagEnded)
	if r := d.must(message.Done, request); r.Address != p.Address || r.Token != p.Token || r.Leaf != 1 || d.Status().Count != 1 {
		t.Errorf("the retry got %+v", r)
	}
}

// Just after an upgrade, a new leader that has not learned of it logs the retry without a format.
func TestPendingNameIsFoundInEveryFormat(t *testing.T) {
	d := newTagged(t)
	request := withName(malloc(64), 1)
	p := d.must(message.Retry, request)
	d.next++
	if r := d.Apply(d.next, &message.Batch{Node: 2, Messages: []*message.Message{request}}).Results[0]; r.Code != message.Retry || r.Token != p.Token {
		t.Fatalf("the retry got %+v, want the pending allocation at %s", r, p.Address)
	}
	d.must(message.Done, decideName(p, message.Done))
	if r := d.must(message.Done, request); r.Address != p.Address || d.Status().Count != 1 {
		t.Errorf("the retry got %+v, and there are %d allocations", r, d.Status().Count)
	}
}

func TestRejectedNameAllocatesNothing(t *testing.T) {
	txn := message.Txn{Client: message.ClientID{9}, Seq: 1}
	outcome := msg(message.OUTCOME, func(m *message.Message) { m.Txn = txn })
	spanning := msg(message.COMMIT, func(m *message.Message) {
		m.Txn, m.Size, m.Value = txn, 2*message.PageSize, message.PageSize
		m.Blocks = []message.Block{{Company: 2, Size: message.PageSize, Behind: message.CompanyID(2).Base() + message.PageSize}}
	})
	for _, request := range []*message.Message{withName(malloc(64), 1), withName(spanning, 1)} {
		d := newTagged(t)
		p := d.must(message.Retry, request)
		if request.Op == message.COMMIT {
			d.must(message.Retry, outcome)
		}
		d.must(message.InvalidArgument, decideName(p, message.Busy))
		d.must(message.Done, decideName(p, message.Taken))
		d.must(message.Done, decideName(p, message.Done)) // too late
		d.must(message.Taken, request)
		d.state(p, message.TagEnded)
		if d.must(message.Done, outcome).Value != 0 || d.Status().Used != 0 {
			t.Errorf("%s: something is left:\n%s", request.Op, d.Company)
		}
	}
}

func TestTagEndsOnlyWhenATransactionCommits(t *testing.T) {
	d := newTagged(t)
	x := d.name(d.must(message.Done, malloc(64)).Address, 1)
	for i, row := range []struct {
		end  message.Op
		want message.TagState
	}{{message.ABORT, message.TagLive}, {message.COMMITPREPARED, message.TagEnded}} {
		txn := message.Txn{Client: message.ClientID{9}, Seq: uint64(i + 1)}
		d.must(message.Done, msg(message.PREPARE, func(m *message.Message) {
			m.Txn, m.Value, m.Data = txn, 2, message.AppendItem(nil, &message.Item{Kind: message.FreeBlock, Address: x.Address, Size: 64})
		}))
		d.state(x, message.TagUndecided)
		d.must(message.Done, msg(row.end, func(m *message.Message) { m.Txn = txn }))
		d.state(x, row.want)
	}
}

// A node may never hand out an open block of its run. The block then returns to the company without a FREE.
func TestTagEndsWhenARunReturnsItsBlock(t *testing.T) {
	d := newTagged(t)
	run := d.must(message.Done, msg(message.RUN, func(m *message.Message) { m.Final, m.Value, m.Size, m.Length = 1, 1, 64, 4 }))
	x := d.name(run.Address, 1)
	d.must(message.Done, msg(message.CLAIM, func(m *message.Message) { m.Final, m.Value, m.Token, m.Index = 1, 1, run.Token, 1 }))
	d.state(x, message.TagEnded)
}

func TestOlderFormatsIgnoreTheName(t *testing.T) {
	d := &driver{Company: newTest(1)}
	if r := d.do(withName(malloc(64), 1)); r.Code != message.Done || r.Token != 0 || d.Snapshot().version() != beforeRuns {
		t.Errorf("got %+v and snapshot version %d", r, d.Snapshot().version())
	}
}

func TestInvalidNamedRequests(t *testing.T) {
	d := newTagged(t)
	d.must(message.InvalidArgument, withName(malloc(64), 0))
	m := withName(malloc(64), 1)
	m.Data = []byte("no spaces")
	d.must(message.InvalidArgument, m)
	d.must(message.OutOfMemory, withName(malloc(2*testCapacity), 2))
	d.must(message.NotAllocated, tagOf(5, 5))
	for range maxPendingTags {
		m := withName(malloc(16), 3)
		m.Seq, d.next = d.next, d.next+1
		d.Apply(d.next, &message.Batch{Format: 6, Messages: []*message.Message{m}})
	}
	d.must(message.Busy, withName(malloc(64), 4))
}
