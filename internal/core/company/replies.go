package company

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// answers are those that are kept for a client, by number. Requests come nearly in the order of their numbers and are done
// with in that order, so most are put behind the last and taken from the front, and what is free in front is used again.
//
//	all: [ free … | the lowest … the highest ]
//	               from
type replyList struct {
	buf  []storedReply
	head int
}

// answer is a Result as it is kept: there may be a million, and nearly all are of writes, puts and small allocations, which have
// no more than this.
type storedReply struct {
	seq         uint64
	code        message.Code
	singleBlock bool // its one block, here, is all that it is about
	acks        message.Acks
	address     message.Addr
	size        uint64
	value       uint64
	index       uint64
	length      uint64      // the version that a put has given its key
	extra       *replyExtra // nil: all of it is zero
}

type replyExtra struct {
	text   string
	txn    message.Txn
	blocks []message.Block
	token  uint64
	leaf   uint64
}

func newStoredReply(here message.CompanyID, seq uint64, r *Result) storedReply {
	a := storedReply{seq: seq, code: r.Code, acks: r.Acks, address: r.Address, size: r.Size, value: r.Value, index: r.Index, length: r.Length}
	if r.Text == "" && r.Txn.IsZero() && len(r.Blocks) == 1 && r.Token == 0 && r.Leaf == 0 && isSingleBlock(&r.Blocks[0], here, r.Address, r.Size) {
		a.singleBlock = true
	} else if r.Text != "" || !r.Txn.IsZero() || len(r.Blocks) > 0 || r.Token != 0 || r.Leaf != 0 {
		a.extra = &replyExtra{r.Text, r.Txn, r.Blocks, r.Token, r.Leaf}
	}
	return a
}

// wholly is the block of an allocation that lies in one company.
func singleBlock(here message.CompanyID, a message.Addr, size uint64) message.Block {
	return message.Block{Address: a, Size: size, Company: here, Behind: a}
}

func isSingleBlock(b *message.Block, here message.CompanyID, a message.Addr, size uint64) bool {
	return b.Address == a && b.Size == size && b.Company == here && b.Behind == a && b.Nodes == nil
}

func (a *storedReply) result(here message.CompanyID) Result {
	r := Result{Code: a.code, Acks: a.acks, Address: a.address, Size: a.size, Value: a.value, Index: a.index, Length: a.length}
	if a.singleBlock {
		r.Blocks = []message.Block{singleBlock(here, a.address, a.size)}
	}
	if b := a.extra; b != nil {
		r.Text, r.Txn, r.Blocks, r.Token, r.Leaf = b.text, b.txn, b.blocks, b.token, b.leaf
	}
	return r
}

// kept lists them by number.
func (s *replyList) stored() []storedReply { return s.buf[s.head:] }

func (s *replyList) len() int { return len(s.buf) - s.head }

// find says where in kept the answer to a request is, or would be.
func (s *replyList) find(seq uint64) (int, bool) {
	kept := s.stored()
	if n := len(kept); n == 0 || kept[n-1].seq < seq {
		return n, false
	}
	return slices.BinarySearchFunc(kept, seq, func(a storedReply, seq uint64) int { return cmp.Compare(a.seq, seq) })
}

// put keeps an answer, in the place of the one before to the same request.
func (s *replyList) put(a storedReply) {
	i, ok := s.find(a.seq)
	if ok {
		s.stored()[i] = a
		return
	}
	if len(s.buf) == cap(s.buf) && s.head >= s.len() { // moved at most as often as put
		n := copy(s.buf, s.stored())
		clear(s.buf[n:])
		s.buf, s.head = s.buf[:n], 0
	}
	s.buf = slices.Insert(s.buf, s.head+i, a)
}

// mostFree is how much room a client without answers keeps.
const maxIdleReplySlots = 1024

// drop forgets the answers below low and says how many they were.
func (s *replyList) drop(low uint64) int {
	kept := s.stored()
	n := 0
	for n < len(kept) && kept[n].seq < low {
		kept[n].extra = nil
		n++
	}
	if s.head += n; s.head == len(s.buf) {
		s.buf, s.head = s.buf[:0], 0
		if cap(s.buf) > maxIdleReplySlots {
			s.buf = nil
		}
	}
	return n
}

func (s *replyList) clone() replyList { return replyList{buf: slices.Clone(s.stored())} }
