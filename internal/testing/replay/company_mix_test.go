package replay

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// These are the first releases whose clients set a field. Earlier releases ignore it, and their entries cannot be told from those of
// format 5.
const (
	acksSince        = 5 // the acks of an allocation
	commitIndexSince = 5 // the Index of a COMMIT, which says in which generation the client began
)

// companyMix sends random requests to a company that is small enough to be full much of the time.
type companyMix struct {
	*script
	dice
	sent   []message.Message
	serial int // the last number that was used for a transaction, an edit or a claim

	// The successful replies so far, from which later requests take addresses and tokens.
	blocks, leases, runs, mappings []*message.Message
	// pendingNames are the provisional replies to requests for a name.
	pendingNames []*message.Message
	// open lists the transactions that were prepared or have reserved, and have not been ended yet.
	open []*message.Message
	// expiring has the item that reaps each key that was set with a TTL.
	expiring []message.Item
}

func newCompanyMix(s *script, r *rand.Rand) func(entries int) {
	x := &companyMix{script: s, dice: dice{r}}
	s.beginCompany(pick[uint64](x.dice, 96*kib, 160*kib, 256*kib))
	return x.addEntries
}

func (x *companyMix) addEntries(n int) {
	for i := range n {
		x.wait(pick[uint64](x.dice, 0, 0, 1, 50, 1500, 60_000))
		requests := make([]message.Message, 1+x.IntN(4))
		for j := range requests {
			requests[j] = x.request()
		}
		for j, reply := range x.entry(requests...) {
			x.learn(&requests[j], reply)
		}

		if i%checksumEvery == 0 {
			x.checksum()
		}
		if x.IntN(100) == 0 {
			x.settle()
			x.capture()
		}
		if x.IntN(300) == 0 {
			x.recover()
		}
	}
	x.settle()
}

// settle ends the open transactions and the leases, which would prevent a capture.
func (x *companyMix) settle() {
	requests := []message.Message{endLease(0)} // the token 0 stands for all leases of the node
	for _, a := range x.open {
		requests = append(requests, message.Message{Op: message.ABORT, Txn: a.Txn})
	}
	x.open = nil
	x.sendAll(requests...)
}

// request returns a new request from one of a few clients, or the retry of an earlier one.
func (x *companyMix) request() message.Message {
	if len(x.sent) > 0 && x.percent(6) {
		return pick(x.dice, recent(x.dice, x.sent), pick(x.dice, x.sent...))
	}

	kinds := []func() message.Message{
		x.memory, x.memory, x.memory, x.transaction, x.transaction, x.transaction, x.endTransaction,
		x.edit, x.spanning, x.leasing, x.preallocation, x.mapping, x.naming, x.batch, x.upkeep,
	}
	m := pick(x.dice, kinds...)()
	if m.Op.Spec().Receipt && x.percent(5) {
		m.Flags |= message.Receipt
	}

	number := len(x.sent) + 1
	switch {
	case m.Op.Spec().Target == message.ToOwnLog: // a leader's own entries have no client
	case x.format >= attemptsSince && x.percent(5):
		m = attempt(10+number, pick[uint32](x.dice, 0, 100, 20*60_000), m)
	case x.percent(10):
		m = keyed(10+number, m)
	default:
		m.Client = clientID(1 + x.IntN(3))
		m.Seq = uint64(number)
		m.Low = uint64(max(1, number-10))
	}
	x.sent = append(x.sent, m)
	return m
}

// learn keeps what later requests can refer to.
func (x *companyMix) learn(m, a *message.Message) {
	if a.Status == message.Retry && a.Address != 0 {
		x.pendingNames = append(x.pendingNames, a)
	}
	if a.Status != message.Done {
		return
	}

	switch m.Op {
	case message.MALLOC, message.COMMIT:
		x.blocks = append(x.blocks, a)
	case message.RESERVE, message.PREPARE:
		x.open = append(x.open, a)
	case message.LEASE:
		x.leases = append(x.leases, a)
	case message.RUN:
		x.runs = append(x.runs, a)
		x.blocks = append(x.blocks, &message.Message{Address: a.Address, Size: m.Size})
	case message.MAP:
		x.mappings = append(x.mappings, a)
	case message.CHANGE:
		items, _ := message.ParseItems(m.Data) // the company has accepted them
		if last := items[len(items)-1]; last.TTL != 0 {
			reap := message.Item{Kind: message.DropKey, Key: last.Key, Version: a.ChangeReply().Version, Deadline: x.now + last.TTL}
			x.expiring = append(x.expiring, reap)
		}
	}
}

// oneOf returns one of the recent replies, or one that names the company's first address if there is none.
func (x *companyMix) oneOf(replies []*message.Message) *message.Message {
	if len(replies) == 0 {
		return &message.Message{Address: theCompany.Base() + message.PageSize, Size: 16, Token: 1, Txn: txnID(1)}
	}
	return recent(x.dice, replies)
}

func (x *companyMix) block() *message.Message {
	if len(x.blocks) > 0 && x.percent(30) {
		return pick(x.dice, x.blocks...)
	}
	return x.oneOf(x.blocks)
}

func (x *companyMix) next() int {
	x.serial++
	return x.serial
}

func (x *companyMix) size() uint64 {
	return pick[uint64](x.dice, 8, 24, 100, 1000, 3000, 4*kib, 5000, 20*kib)
}

func (x *companyMix) key() []byte { return key(x.IntN(16)) }

func (x *companyMix) memory() message.Message {
	a := x.block().Address
	switch x.IntN(10) {
	case 0, 1, 2:
		m := malloc(x.size())
		if x.release >= acksSince && x.percent(20) {
			m.Length = uint64(message.AcksAll)
		}
		return m
	case 3, 4, 5:
		return free(a + pick[message.Addr](x.dice, 0, 0, 0, 0, 16))
	case 6:
		return message.Message{Op: message.CAS, Address: a, Value: x.Uint64N(3)}
	case 7:
		return message.Message{Op: message.ADD, Address: a, Value: x.Uint64N(100)}
	}
	return write(a, filler(pick(x.dice, 1, 8, 100, 4200)))
}

func (x *companyMix) item() message.Item {
	b := x.block()
	put := setKey(x.key(), pick(x.dice, 0, 10, 200, 3000, 20*kib))
	switch x.IntN(20) {
	case 0:
		return checkKey(x.key(), pick[uint64](x.dice, 0, 1, message.ExistingVersion))
	case 1:
		return message.Item{Kind: message.CheckBytes, Address: b.Address, Size: 8, Data: make([]byte, 8)}
	case 2:
		return message.Item{Kind: message.SetBytes, Address: b.Address, Data: filler(8)}
	case 3:
		return message.Item{Kind: message.AddWord, Address: b.Address, Value: 1}
	case 4:
		return freeBlock(b.Address, max(b.Size, 1))
	case 5:
		reserved := x.oneOf(x.open)
		return message.Item{Kind: message.TakeBlock, Address: reserved.Address, Size: max(reserved.Size, 1), Of: reserved.Txn}
	case 6, 7, 8:
		return dropKey(x.key())
	case 9:
		return message.Item{Kind: message.ExtendKey, Key: x.key(), TTL: pick[uint64](x.dice, 0, 5000)}
	case 10:
		return pick(x.dice, lockRange(), message.Item{Kind: message.DropKeys, Key: key(1), Last: key(2)})
	case 11:
		put.Counter = message.CounterBytes
		put.Data = binary.LittleEndian.AppendUint64(nil, 3)
	case 12:
		put.KeepDeadline = true
	case 13, 14:
		put.TTL = pick[uint64](x.dice, 100, 100_000)
	}
	return put
}

func (x *companyMix) transaction() message.Message {
	items := make([]message.Item, pick(x.dice, 1, 1, 1, 2, 3))
	for i := range items {
		items[i] = x.item()
	}

	m := change(items...)
	switch x.IntN(10) {
	case 0, 1:
		m = prepare(x.next(), items...)
	case 2: // the commit point of a transaction whose home is here
		m.Txn = txnID(x.next())
		m.Blocks = []message.Block{{Company: otherCompany}}
		m.Index = x.index
	}
	if x.percent(10) {
		m.Flags = message.Deferrable
	}
	return m
}

func (x *companyMix) endTransaction() message.Message {
	if len(x.open) == 0 || x.percent(20) {
		op := pick(x.dice, message.COMMITPREPARED, message.ABORT, message.OUTCOME, message.FINISH)
		return txnStep(op, 1+x.IntN(x.serial+1))
	}

	oldest := x.open[0]
	x.open = x.open[1:]
	m := message.Message{Op: pick(x.dice, message.COMMITPREPARED, message.COMMITPREPARED, message.ABORT), Txn: oldest.Txn}
	if isReservation := oldest.Address != 0; isReservation {
		m.Op = pick(x.dice, message.CONFIRM, message.ABORT, message.DROP)
		m.Address = otherCompany.Base() + message.PageSize
	}
	return m
}

func (x *companyMix) edit() message.Message {
	kind := pick(x.dice, document.Insert, document.Insert, document.Modify, document.Remove)
	c := changeEntry(kind, x.IntN(4), x.next(), pick(x.dice, 5, 500))
	if kind != document.Insert && x.percent(40) {
		c.Was = "sig-1"
	}
	return change(editKey(key(fmt.Sprint("doc-", x.IntN(2))), x.next(), c))
}

// spanning returns the first step of an allocation that spans companies, with this company as a part or as the home.
func (x *companyMix) spanning() message.Message {
	if x.percent(50) {
		return message.Message{Op: message.RESERVE, Txn: txnID(x.next()), Size: x.size(), Value: uint64(otherCompany)}
	}
	part := message.Block{Company: otherCompany, Size: 100, Behind: otherCompany.Base() + message.PageSize}
	m := message.Message{
		Op:     message.COMMIT,
		Txn:    txnID(x.next()),
		Size:   message.PageSize + part.Size,
		Value:  message.PageSize,
		Blocks: []message.Block{part},
	}
	if x.release >= commitIndexSince {
		m.Index = x.index
	}
	return m
}

func (x *companyMix) leasing() message.Message {
	if x.percent(40) {
		return lease(x.block().Address, pick(x.dice, 0, message.Exclusive, message.Exclusive|message.WriteBack))
	}
	token := x.oneOf(x.leases).Token
	return pick(x.dice, endLease(token), message.Message{Op: message.EXPIRE, Token: token, Term: x.term})
}

func (x *companyMix) preallocation() message.Message {
	claim := message.ClaimRequest{Session: 1, Run: x.oneOf(x.runs).RunReply().Run, Allocated: x.Uint64N(6)}
	switch x.IntN(3) {
	case 0:
		return runStep(message.RUN, message.RunRequest{Session: 1, BlockSize: pick[uint64](x.dice, 16, 100), Count: 1 + x.Uint64N(50)})
	case 1:
		return runStep(message.SETTLE, claim)
	}
	claim.End = claim.Allocated + x.Uint64N(6)
	m := runStep(message.CLAIM, claim)
	m.Index = uint64(x.next())
	return m
}

func (x *companyMix) mapping() message.Message {
	last := x.oneOf(x.mappings[max(0, len(x.mappings)-1):])
	epoch := last.MapReply().Epoch
	s := message.MapStep{Member: message.Mapper{Node: message.NodeID(x.IntN(2)), Session: 1}}

	switch step := message.MapOpen + x.Uint64N(message.MapChange-message.MapOpen+1); step {
	case message.MapOpen, message.MapJoin:
		return mapStep(step, pick(x.dice, last.Address, x.block().Address), 0, s)
	case message.MapCreate:
		return createFile(message.FileChange{Request: uint64(x.next()), Reserve: pick[uint64](x.dice, 0, 16*kib)})
	case message.MapSave:
		return message.Message{Op: message.MAP, Value: step, Address: last.Address, Length: epoch, Data: filler(64)}
	default: // each step ignores the fields of the others
		s.Member.Joined = epoch
		s.End = 1
		s.Unit.Loan = pick(x.dice, message.NotLent, message.LentToRead, message.LentToWrite)
		s.By = "program"
		s.File = &message.FileChange{Request: uint64(x.next()), Size: new(x.size())}
		m := mapStep(step, last.Address, epoch, s)
		m.Term = x.term
		return m
	}
}

func (x *companyMix) naming() message.Message {
	name := fmt.Append(nil, "name-", x.IntN(3))
	pending := x.oneOf(x.pendingNames)
	step := message.NameStep{Tag: pending.AllocReply().Tag, Generation: message.GenerationOf(x.index)}
	m := message.Message{Op: message.TAG, Address: pending.Address, Data: name}

	switch x.IntN(8) {
	case 0, 1:
		m = malloc(x.size())
		m.Data = name
		return m
	case 2:
		m = free(pending.Address)
		m.Data = name
		return m
	case 3:
		m.Address = x.block().Address
		step.Step = pick[uint64](x.dice, message.TagIssue, message.TagAdopt)
	case 4:
		step.Step = message.TagEnd
	default:
		m.Status = pick(x.dice, message.Done, message.Done, message.Taken)
		step.Step = message.TagDecide
	}
	message.Set(&m, step)
	return m
}

func (x *companyMix) batch() message.Message {
	kind := pick(x.dice, message.MALLOC, message.FREE, message.WRITE, message.CHANGE)
	m := message.Message{Op: message.BATCH, Value: uint64(kind)}
	for range 1 + x.IntN(3) {
		element := message.Element{Address: x.block().Address, Size: x.size(), Key: x.key(), Data: filler(8), Type: 1}
		m.Data = message.AppendElement(m.Data, kind, &element)
	}
	return m
}

// upkeep returns something that a leader does by itself.
func (x *companyMix) upkeep() message.Message {
	switch x.IntN(6) {
	case 0:
		return setCapacity((16 + x.Uint64N(48)) * message.PageSize)
	case 1:
		x.term++
		return message.Message{Op: message.TERM, Term: x.term, Final: message.NodeID(x.IntN(3))}
	case 2:
		return message.Message{Op: message.COMPACT}
	case 3:
		return message.Message{Op: message.PAGEOUT, Size: x.Uint64N(10), Term: x.term}
	}
	if len(x.expiring) == 0 {
		return message.Message{Op: message.TERM, Term: x.term}
	}
	return message.Message{Op: message.REAP, Data: encodeItems(recent(x.dice, x.expiring))}
}
