package company

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func items(all ...message.Item) (b []byte) {
	for i := range all {
		b = message.AppendItem(b, &all[i])
	}
	return b
}

func changeOf(all ...message.Item) *message.Message {
	return msg(message.CHANGE, func(m *message.Message) { m.Data = items(all...) })
}

// CHANGE1: all checks pass and all changes are applied, or nothing changes.
func TestChangeIsAtomic(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a, b := d.do(malloc(100)).Address, d.do(malloc(9000)).Address
	d.do(write(a, []byte("hello")))
	is := func(what string, at message.Addr, want string) {
		t.Helper()
		if got := string(d.Read(read(at, uint64(len(want)))).Data); got != want {
			t.Errorf("%s: it is %q", what, got)
		}
	}
	r := d.do(changeOf(message.Item{Kind: message.CheckBytes, Address: a, Size: 5, Data: []byte("hello")},
		message.Item{Kind: message.SetBytes, Address: a, Data: []byte("world")}, message.Item{Kind: message.AddWord, Address: b, Value: 'x'}))
	if r.Code != message.Done {
		t.Fatal(r)
	}
	is("done", a, "world")
	is("done", b, "x")
	for what, bad := range map[string]struct {
		code message.Code
		item message.Item
	}{
		"other bytes":   {message.Conflict, message.Item{Kind: message.CheckBytes, Address: a, Size: 5, Data: []byte("hello")}},
		"other digest":  {message.Conflict, message.Item{Kind: message.CheckBytes, Address: b, Size: 9000, Data: make([]byte, 32)}},
		"no allocation": {message.NotAllocated, message.Item{Kind: message.SetBytes, Address: b + 20000, Data: []byte("x")}},
		"too long":      {message.OutOfBounds, message.Item{Kind: message.SetBytes, Address: a, Data: make([]byte, 101)}},
		"a key":         {message.Conflict, message.Item{Kind: message.CheckKey, Key: []byte("x"), Value: 5}},
	} {
		if r := d.do(changeOf(message.Item{Kind: message.SetBytes, Address: a, Data: []byte("WORLD")}, bad.item)); r.Code != bad.code {
			t.Errorf("%s: %+v", what, r)
		}
		is(what, a, "world")
	}
	look := msg(message.LOOK, func(m *message.Message) {
		m.Data = items(message.Item{Kind: message.CheckBytes, Address: a, Size: 5, Data: []byte("world")})
	})
	if r := d.Read(look); r.Status != message.Done {
		t.Error(r)
	}
}

// A transaction atomically allocates a block that it has reserved, writes to it, and frees another.
func TestChangeAllocates(t *testing.T) {
	d := &driver{Company: newTest(1)}
	old := d.do(malloc(100)).Address
	reserve := func(seq uint64) message.Item {
		m := txnOp(message.RESERVE, message.Txn{Client: message.ClientID{1}, Seq: seq})
		m.Size, m.Value = 5000, 1
		r := d.do(m)
		if r.Code != message.Done {
			t.Fatal(r)
		}
		return message.Item{Kind: message.TakeBlock, Of: m.Txn, Address: r.Address, Size: 5000}
	}
	a := reserve(1)
	all := []message.Item{a, {Kind: message.SetBytes, Address: a.Address + 10, Data: []byte("x")}, {Kind: message.FreeBlock, Address: old, Size: 100}}
	if r := d.do(changeOf(append(slices.Clone(all), message.Item{Kind: message.CheckKey, Key: []byte("x"), Value: 1})...)); r.Code != message.Conflict {
		t.Fatal(r)
	}
	if n := d.Status().Count; n != 1 {
		t.Errorf("%d allocations", n)
	}
	if r := d.do(changeOf(all...)); r.Code != message.Done {
		t.Fatal(r)
	}
	if r := d.Read(read(a.Address+10, 1)); string(r.Data) != "x" {
		t.Error(r)
	}
	if r := d.Read(read(old, 1)); r.Status != message.NotAllocated {
		t.Error(r)
	}
	b := reserve(2)
	if r := d.do(txnOp(message.OUTCOME, b.Of)); r.Code != message.Done || r.Value != 0 { // as if its client had timed out
		t.Error(r)
	}
	if r := d.do(changeOf(b)); r.Code == message.Done {
		t.Error("a released reservation was allocated")
	}
	if err := d.Verify(); err != nil || d.Status().Count != 1 {
		t.Error(err)
	}
}

// CHANGE2: locked bytes cannot be changed, freed or leased, and a reader is referred to the transaction's home.
func TestPreparedTransactionLocksBytes(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a := d.do(malloc(100)).Address
	b := d.do(malloc(5000)).Address
	txn := message.Txn{Client: message.ClientID{5}, Seq: 1}
	prepareMsg := msg(message.PREPARE, func(m *message.Message) {
		m.Txn, m.Value = txn, 2
		m.Data = items(message.Item{Kind: message.CheckBytes, Address: b, Size: 1, Data: []byte{0}}, message.Item{Kind: message.SetBytes, Address: a, Data: []byte("new")})
	})
	for range 2 {
		if r := d.do(prepareMsg); r.Code != message.Done {
			t.Fatal(r)
		}
	}
	for what, m := range map[string]*message.Message{
		"write what will change": write(a+2, []byte("x")), "write what was read": write(b, []byte("x")), "free": free(a),
		"lease": msg(message.LEASE, func(m *message.Message) { m.Final, m.Value, m.Address, m.Size = 1, 1, a, 10 }),
	} {
		if r := d.do(m); r.Code != message.Retry || r.Txn != txn || r.Value != 2 {
			t.Errorf("%s: %+v", what, r)
		}
	}
	if r := d.do(write(a+3, []byte("x"))); r.Code != message.Done {
		t.Errorf("a write next to the locked bytes: %+v", r)
	}
	if r := d.Read(read(b, 1)); r.Status != message.Done {
		t.Errorf("a read of bytes that were only checked: %+v", r)
	}
	r := d.Read(read(a, 3))
	doubts, err := message.ParseDoubts(r.Data[3:])
	if r.Status != message.Retry || !bytes.Equal(r.Data[:3], []byte{0, 0, 0}) || err != nil || !slices.Equal(doubts, []message.Doubt{{Txn: txn, Home: 2}}) {
		t.Fatalf("%+v %v %v", r, doubts, err)
	}
	again, err := Load(bytes.NewReader(save(t, d.Company)), Config{ID: 1, Capacity: testCapacity})
	if err != nil {
		t.Fatal(err)
	}
	d.Company = again
	commitMsg := msg(message.COMMITPREPARED, func(m *message.Message) { m.Txn = txn })
	for range 2 {
		if r := d.do(commitMsg); r.Code != message.Done {
			t.Fatal(r)
		}
	}
	if r := d.Read(read(a, 4)); string(r.Data) != "newx" {
		t.Errorf("%+v", r)
	}
	if r := d.do(prepareMsg); r.Code != message.Aborted {
		t.Errorf("CHANGE3: an ended transaction was prepared again: %+v", r)
	}
}

// bank has accounts in several companies, between which clients move money. Clients can die at any point.
type bank struct {
	t        *rapid.T
	shards   []*driver
	accounts []message.Addr // one per company
	running  []*transfer
	seq      uint64
}

// transfer is one client's transaction, which advances one step at a time.
type transfer struct {
	txn      message.Txn
	from, to int
	had      [2]uint64
	step     int
}

func (b *bank) do(i int, m *message.Message) Result {
	r := b.shards[i].do(m)
	if err := b.shards[i].Verify(); err != nil {
		b.t.Fatalf("%s: %v", m, err)
	}
	return r
}

// read reads an account, and asks the home of each in-doubt transaction whether it has committed. If one has, read completes it and
// returns false, and the caller must read again.
func (b *bank) read(i int) (n uint64, ok bool) {
	r := b.shards[i].Read(read(b.accounts[i], 8))
	doubts, err := message.ParseDoubts(r.Data[8:])
	if err != nil || (r.Status == message.Done) != (len(doubts) == 0) {
		b.t.Fatalf("%+v %v", r, err)
	}
	for _, d := range doubts {
		look := txnOp(message.LOOK, d.Txn)
		if b.shards[d.Home-1].Read(look).Value == 1 {
			b.settle(int(d.Home-1), d.Txn)
			return 0, false
		}
	}
	return binary.LittleEndian.Uint64(r.Data), true
}

func txnOp(op message.Op, txn message.Txn) *message.Message {
	return msg(op, func(m *message.Message) { m.Txn = txn })
}

// settle commits or aborts a transaction everywhere, as its home decides.
func (b *bank) settle(home int, txn message.Txn) {
	committed := b.do(home, txnOp(message.OUTCOME, txn)).Value == 1
	op := message.ABORT
	if committed {
		op = message.COMMITPREPARED
	}
	for i := range b.shards {
		if i != home && b.shards[i].prepared.Has(&preparedTxn{txn: txn}) {
			if r := b.do(i, txnOp(op, txn)); r.Code != message.Done {
				b.t.Fatalf("%+v", r)
			}
		}
	}
	b.do(home, txnOp(message.FINISH, txn))
}

func (b *bank) total() (sum uint64) {
	for i := range b.shards {
		for {
			if n, ok := b.read(i); ok {
				sum += n
				break
			}
		}
	}
	return sum
}

// next takes a transfer's next step, and reports whether there are more. The home is the company of the paying account.
func (b *bank) next(x *transfer) bool {
	word := func(n uint64) []byte { return binary.LittleEndian.AppendUint64(nil, n) }
	x.step++
	switch x.step {
	case 1, 2:
		i := []int{x.from, x.to}[x.step-1]
		n, ok := b.read(i)
		x.had[x.step-1] = n
		return ok && (x.step == 2 || n > 0)
	case 3:
		m := txnOp(message.PREPARE, x.txn)
		m.Value = uint64(x.from + 1)
		m.Data = items(message.Item{Kind: message.CheckBytes, Address: b.accounts[x.to], Size: 8, Data: word(x.had[1])}, message.Item{Kind: message.SetBytes, Address: b.accounts[x.to], Data: word(x.had[1] + 1)})
		return b.do(x.to, m).Code == message.Done
	case 4:
		m := txnOp(message.CHANGE, x.txn)
		m.Blocks = []message.Block{{Company: message.CompanyID(x.to + 1)}}
		m.Data = items(message.Item{Kind: message.CheckBytes, Address: b.accounts[x.from], Size: 8, Data: word(x.had[0])}, message.Item{Kind: message.AddWord, Address: b.accounts[x.from], Value: ^uint64(0)})
		if b.do(x.from, m).Code != message.Done {
			b.settle(x.from, x.txn)
			return false
		}
		return true
	}
	b.settle(x.from, x.txn)
	return false
}

// Transfers between companies preserve the total, however clients interleave and whenever they die.
func TestTransfersPreserveTheTotal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &bank{t: t}
		const each = 5
		for i := range rapid.IntRange(2, 4).Draw(t, "companies") {
			d := &driver{Company: newTest(message.CompanyID(i + 1))}
			a := d.do(malloc(8)).Address
			d.do(write(a, binary.LittleEndian.AppendUint64(nil, each)))
			b.shards, b.accounts = append(b.shards, d), append(b.accounts, a)
		}
		n := len(b.shards)
		t.Repeat(map[string]func(*rapid.T){
			"begin": func(t *rapid.T) {
				b.seq++
				from := rapid.IntRange(0, n-1).Draw(t, "from")
				b.running = append(b.running, &transfer{txn: message.Txn{Client: message.ClientID{1}, Seq: b.seq}, from: from, to: (from + rapid.IntRange(1, n-1).Draw(t, "to")) % n})
			},
			"step": func(t *rapid.T) {
				if len(b.running) == 0 {
					t.Skip("no transfer is running")
				}
				i := rapid.IntRange(0, len(b.running)-1).Draw(t, "who")
				if !b.next(b.running[i]) {
					b.running = slices.Delete(b.running, i, i+1)
				}
			},
			"die": func(t *rapid.T) {
				if len(b.running) == 0 {
					t.Skip("no transfer is running")
				}
				i := rapid.IntRange(0, len(b.running)-1).Draw(t, "who")
				if x := b.running[i]; rapid.Bool().Draw(t, "settled by the companies") {
					b.settle(x.from, x.txn)
				}
				b.running = slices.Delete(b.running, i, i+1)
			},
			"count": func(t *rapid.T) {
				if sum := b.total(); sum != uint64(n*each) {
					t.Fatalf("the total is %d, want %d", sum, n*each)
				}
			},
		})
	})
}

// CHANGE2: a page with locked bytes cannot be leased, even if the lease asks for other bytes of it.
func TestLockedPageIsNotLeased(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a := d.do(malloc(100)).Address
	txn := message.Txn{Client: message.ClientID{5}, Seq: 1}
	prepareMsg := txnOp(message.PREPARE, txn)
	prepareMsg.Value, prepareMsg.Data = 2, items(message.Item{Kind: message.SetBytes, Address: a + 50, Data: []byte("new")})
	if r := d.do(prepareMsg); r.Code != message.Done {
		t.Fatal(r)
	}
	lease := msg(message.LEASE, func(m *message.Message) { m.Final, m.Value, m.Address, m.Size = 1, 1, a, 10 })
	if r := d.do(lease); r.Code != message.Retry {
		t.Errorf("node 1 may copy the page, which the transaction changes: %+v", r)
	}
}

// A client may have read the old bytes while a committed transaction was still prepared. So after FINISH, the home must not report
// the transaction as uncommitted.
func TestFinishedIsNotUncommitted(t *testing.T) {
	home := &driver{Company: newTest(1)}
	a := home.do(malloc(8)).Address
	txn := message.Txn{Client: message.ClientID{5}, Seq: 1}
	change := txnOp(message.CHANGE, txn)
	change.Blocks, change.Data = []message.Block{{Company: 2}}, items(message.Item{Kind: message.AddWord, Address: a, Value: 1})
	if r := home.do(change); r.Code != message.Done {
		t.Fatal(r)
	}
	if r := home.do(txnOp(message.FINISH, txn)); r.Code != message.Done {
		t.Fatal(r)
	}
	if r := home.Read(txnOp(message.LOOK, txn)); r.Status == message.Done && r.Value == 0 {
		t.Error("a transaction that committed everywhere is reported as undecided")
	}
}

// If two replies to LOOK have the same index, the checked data did not change in between, even briefly.
func TestLookIndexDetectsInterveningChanges(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a, other := d.do(malloc(message.PageSize)).Address, d.do(malloc(message.PageSize)).Address
	key := func(kind message.ItemKind, version uint64) message.Item {
		return message.Item{Kind: kind, Key: []byte("k"), Value: version}
	}
	for name, x := range map[string]message.Item{
		"bytes": {Kind: message.CheckBytes, Address: a, Size: 2, Data: []byte{0, 0}},
		"key":   key(message.CheckKey, 0),
	} {
		look := func() uint64 {
			r := d.Read(msg(message.LOOK, func(m *message.Message) { m.Data = items(x) }))
			if r.Status != message.Done {
				t.Fatalf("%s: %+v", name, r)
			}
			return r.Index
		}
		before := look()
		if d.do(write(other, []byte("x"))); look() != before {
			t.Errorf("%s: a write elsewhere counts", name)
		}
		d.do(write(a, []byte("x")))
		d.do(write(a, []byte{0}))
		d.do(changeOf(message.Item{Kind: message.SetKey, Key: []byte("k"), Data: []byte("v")}))
		d.do(changeOf(key(message.DropKey, 0)))
		if look() == before {
			t.Errorf("%s: a change that was undone went unnoticed", name)
		}
	}
}

// A block that a prepared transaction allocates may already exist, since the home may have committed, so requests for it must wait.
// Allocating a released reservation is a conflict, which restarts the transaction.
func TestPreparedAllocation(t *testing.T) {
	d := &driver{Company: newTest(1)}
	of, txn := message.Txn{Client: message.ClientID{5}, Seq: 1}, message.Txn{Client: message.ClientID{5}, Seq: 2}
	reserve := txnOp(message.RESERVE, of)
	reserve.Size, reserve.Value = 100, 1
	a := d.do(reserve).Address
	take := message.Item{Kind: message.TakeBlock, Of: of, Address: a, Size: 100}
	if r := d.Read(read(a, 1)); r.Status != message.NotAllocated {
		t.Errorf("a read of a reservation: %+v", r)
	}
	prepareMsg := txnOp(message.PREPARE, txn)
	prepareMsg.Value, prepareMsg.Data = 2, items(take)
	if r := d.do(prepareMsg); r.Code != message.Done {
		t.Fatal(r)
	}
	if r := d.Read(read(a, 1)); r.Status != message.Retry {
		t.Errorf("read: %+v", r)
	}
	for what, m := range map[string]*message.Message{"write": write(a, []byte("x")), "free": free(a)} {
		if r := d.do(m); r.Code != message.Retry {
			t.Errorf("%s: %+v", what, r)
		}
	}
	if r := d.do(changeOf(message.Item{Kind: message.FreeBlock, Address: a, Size: 100})); r.Code != message.Conflict {
		t.Errorf("another transaction frees it: %+v", r)
	}
	if r := d.do(txnOp(message.COMMITPREPARED, txn)); r.Code != message.Done {
		t.Fatal(r)
	}
	if r := d.Read(read(a, 1)); r.Status != message.Done {
		t.Errorf("%+v", r)
	}
	take.Address += 4096
	if r := d.do(changeOf(take)); r.Code != message.Conflict {
		t.Errorf("a released reservation: %+v", r)
	}
}

// A transaction cannot access a block after freeing it, or free it twice. Validation must catch that, because by the time the items
// are applied it is too late.
func TestTransactionCannotUseWhatItFreed(t *testing.T) {
	d := &driver{Company: newTest(1)}
	a := d.do(malloc(100)).Address
	free := message.Item{Kind: message.FreeBlock, Address: a, Size: 100}
	for _, x := range []message.Item{
		{Kind: message.SetBytes, Address: a, Data: []byte("x")},
		{Kind: message.AddWord, Address: a + 8, Value: 1},
		{Kind: message.CheckBytes, Address: a + 99, Size: 1, Data: []byte{0}},
		free,
	} {
		if r := d.do(changeOf(free, x)); r.Code != message.InvalidArgument {
			t.Errorf("kind %d: %+v", x.Kind, r)
		}
	}
	if r := d.do(changeOf(message.Item{Kind: message.SetBytes, Address: a, Data: []byte("x")}, free)); r.Code != message.Done {
		t.Errorf("written, then freed: %+v", r)
	}
	if err := d.Verify(); err != nil {
		t.Error(err)
	}
}

// The reply to COMMITPREPARED has the version of the last key, except in old formats, whose stored replies must not change.
func TestCommitReportsTheLastVersion(t *testing.T) {
	for _, format := range []int{0, 6} {
		d := driver{Company: newTest(1)}
		txn := message.Txn{Client: message.ClientID{1}, Seq: 1}
		prepare := txnOp(message.PREPARE, txn)
		prepare.Value, prepare.Data = 2, items(message.Item{Kind: message.SetKey, Key: batchKey(1)}, message.Item{Kind: message.SetKey, Key: batchKey(2)})
		r := d.applyFormat(format, prepare, txnOp(message.COMMITPREPARED, txn))[1]
		want := d.Read(singleOf(message.GET, &message.Element{Key: batchKey(2)})).Length
		if want == 0 || format == 6 && r.Length != want || format == 0 && r.Length != 0 {
			t.Errorf("format %d: COMMITPREPARED reports %d, and the key has version %d", format, r.Length, want)
		}
	}
}
