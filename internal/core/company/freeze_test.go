package company

import (
	"bytes"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

func snap(step, token, length uint64) *message.Message {
	return msg(message.SNAP, func(m *message.Message) { m.Company, m.Value, m.Token, m.Length = 1, step, token, length })
}

// HOLD1 and HOLD3: nothing changes between the freeze and its cut, and a refused request can be retried.
func TestFreezeBlocksChanges(t *testing.T) {
	d, s := &driver{Company: newTest(1)}, image.NewMemStore()
	a := d.do(malloc(100)).Address
	before, _, err := d.Snapshot().WriteChunks(s, new(ChunkCache))
	if err != nil {
		t.Fatal(err)
	}
	if r := d.do(snap(message.SnapHold, 7, 1000)); r.Code != message.Done {
		t.Fatal(r)
	}
	again := write(a, []byte("hello"))
	again.Client[0], again.Seq = 1, 1
	for _, m := range []*message.Message{malloc(1), free(a), again, msg(message.ADD, func(m *message.Message) { m.Address, m.Value = a, 1 }), runOf(1, 1, 16, 2), snap(message.SnapCapture, 8, 0),
		msg(message.LEASE, func(m *message.Message) { m.Final, m.Value, m.Address, m.Flags = 1, 1, a, message.Exclusive })} {
		if r := d.do(m); r.Code != message.Busy || r.Token != 7 {
			t.Errorf("%s in a frozen company: %+v", m.Op, r)
		}
	}
	if c, err := Load(bytes.NewReader(save(t, d.Company)), Config{ID: 1, Capacity: testCapacity}); err != nil || c.String() != d.String() {
		t.Fatalf("a frozen company loads as\n%s\n%v", c, err)
	}
	got := d.apply(1, read(a, 5), snap(message.SnapCapture, 7, 0), again)
	if len(got.Cuts) != 1 || got.Cuts[0].Token != 7 || !got.FreezeChanged || got.Results[2].Code != message.Done {
		t.Fatalf("%+v", got)
	}
	if name, _, err := got.Cuts[0].WriteChunks(s, new(ChunkCache)); err != nil {
		t.Fatal(err)
	} else if c := restoreCompany(t, s, name, true); c.Read(read(a, 5)).Data[0] != 0 || len(listed(t, c)) != 1 {
		t.Errorf("the cut includes a later change; the earlier root was %s", before)
	}
	if r := d.do(snap(message.SnapCapture, 7, 0)); r.Code != message.Stale {
		t.Errorf("HOLD3: a cut without a freeze: %+v", r)
	}
}

// HOLD4: a freeze ends at its deadline, or on request.
func TestFreezeEnds(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.do(snap(message.SnapHold, 7, 1000))
	if token, left := d.Frozen(); token != 7 || left != 1000 {
		t.Error(token, left)
	}
	if r := d.apply(999, malloc(1)).Results[0]; r.Code != message.Busy {
		t.Error(r)
	}
	if got := d.apply(1, snap(message.SnapCapture, 7, 0), malloc(1)); got.Results[0].Code != message.Stale || got.Results[1].Code != message.Done || !got.FreezeChanged || len(got.Cuts) > 0 {
		t.Errorf("%+v", got)
	}
	d.do(snap(message.SnapHold, 8, 0))
	for range 10 {
		d.apply(maxElapsed)
	}
	if got := d.apply(1, snap(message.SnapCaptureHeld, 8, 0), malloc(1), snap(message.SnapRelease, 8, 0), malloc(1)); len(got.Cuts) != 1 || got.Results[1].Code != message.Busy || got.Results[3].Code != message.Done {
		t.Errorf("%+v", got)
	}
	if token, _ := d.Frozen(); token != 0 {
		t.Error("it is still frozen")
	}
}

// HOLD2: a company cannot be frozen while a write-back lease holder may have newer bytes.
func TestFreezeWaitsForWriteBack(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a := d.do(malloc(100)).Address
	l := d.do(msg(message.LEASE, func(m *message.Message) {
		m.Final, m.Value, m.Address, m.Flags = 1, 1, a, message.Exclusive|message.WriteBack
	}))
	r := d.do(snap(message.SnapHold, 7, 0))
	if r.Code != message.Leased || len(r.Leases) != 1 || r.Leases[0].Token != l.Token {
		t.Fatalf("%+v", r)
	}
	back := write(a, []byte("hello"))
	back.Token = l.Token
	d.do(back)
	d.do(msg(message.RELEASE, func(m *message.Message) { m.Token, m.Final = l.Token, 1 }))
	if r := d.do(snap(message.SnapHold, 7, 0)); r.Code != message.Done {
		t.Error(r)
	}
}

// HOLD5: prepared transactions must end before a cut, and can end during the freeze. No new ones are prepared meanwhile.
func TestFreezeWithPreparedTransactions(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a := d.do(malloc(100)).Address
	write := message.Item{Kind: message.SetBytes, Address: a, Data: []byte("hello")}
	prepareMsg := func(seq uint64) *message.Message {
		m := txnOp(message.PREPARE, message.Txn{Client: message.ClientID{1}, Seq: seq})
		m.Value, m.Data = 2, items(write)
		return m
	}
	d.do(prepareMsg(1))
	if r := d.do(snap(message.SnapHold, 7, 0)); r.Code != message.Done || r.Length != 1 {
		t.Fatalf("%+v", r)
	}
	list := d.Read(msg(message.LOOK, func(*message.Message) {}))
	if all, err := message.ParseDoubts(list.Data); err != nil || len(all) != 1 || all[0].Txn.Seq != 1 || all[0].Home != 2 {
		t.Errorf("%+v %v", all, err)
	}
	if r := d.do(prepareMsg(2)); r.Code != message.Busy {
		t.Errorf("a frozen company prepared a transaction: %+v", r)
	}
	if r := d.do(snap(message.SnapCapture, 7, 0)); r.Code != message.Stale {
		t.Errorf("a cut with a prepared transaction: %+v", r)
	}
	if r := d.do(txnOp(message.COMMITPREPARED, message.Txn{Client: message.ClientID{1}, Seq: 1})); r.Code != message.Done {
		t.Errorf("%+v", r)
	}
	if got := d.apply(1, snap(message.SnapCapture, 7, 0)); len(got.Cuts) != 1 {
		t.Errorf("%+v", got)
	}
}
