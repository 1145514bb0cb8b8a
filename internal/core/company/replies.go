package company

import (
	"cmp"
	"slices"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// replyList holds one client's stored replies, sorted by sequence number. Requests arrive and are acknowledged nearly in order, so
// most replies are appended at the end and dropped from the front. The free space at the front is reused.
//
//	buf: [ free … | the lowest … the highest ]
//	               head
type replyList struct {
	buf     []storedReply
	head    int
	highest uint64 // no reply has a higher sequence number, so a new request needs no search
}

// storedReply is the compact form of a Result, and its fields are those of the Result with the same names. There may be a
// million, and nearly all are for writes, puts and small allocations, which need no replyExtra.
type storedReply struct {
	seq         uint64 // the sequence number of the request
	code        message.Code
	singleBlock bool // Blocks is one block in this company, given by address and size
	acks        message.Acks
	sum         uint32 // of the other fields, and of *extra; set by replyList.put
	address     message.Addr
	size        uint64
	value       uint64
	index       uint64
	length      uint64      // for a put, the key's new version
	extra       *replyExtra // nil if all of its fields are zero
}

// replyExtra holds the fields of a stored reply that are rarely set.
type replyExtra struct {
	text   string
	txn    message.Txn
	blocks []message.Block
	token  uint64
	leaf   uint64 // the number of the receipt's leaf plus 1, or 0
}

// newStoredReply converts the result of request seq into its compact form. here is the ID of this company.
func newStoredReply(here message.CompanyID, seq uint64, r *Result) storedReply {
	a := storedReply{
		seq:     seq,
		code:    r.Code,
		acks:    r.Acks,
		address: r.Address,
		size:    r.Size,
		value:   r.Value,
		index:   r.Index,
		length:  r.Length,
	}

	needsExtra := r.Text != "" || !r.Txn.IsZero() || r.Token != 0 || r.Leaf != 0
	if !needsExtra && len(r.Blocks) == 1 && isSingleBlock(&r.Blocks[0], here, r.Address, r.Size) {
		a.singleBlock = true
	} else if needsExtra || len(r.Blocks) > 0 {
		a.extra = &replyExtra{text: r.Text, txn: r.Txn, blocks: r.Blocks, token: r.Token, leaf: r.Leaf}
	}
	return a
}

func (a *storedReply) checksum() uint32 {
	h := integrity.Hash(0).Word(a.seq).Word(uint64(a.code)<<8 | uint64(a.acks)).Flag(&a.singleBlock)
	h = h.Word(uint64(a.address)).Word(a.size).Word(a.value).Word(a.index).Word(a.length)
	if b := a.extra; b != nil {
		h = addBlocks(h.Text(b.text).ID(b.txn.Client).Words(b.txn.Seq, b.token, b.leaf), b.blocks)
	}
	return h.Sum()
}

func (a *storedReply) check() {
	if a.sum != a.checksum() {
		integrity.Fail(ofReplies)
	}
}

// singleBlock returns the only block of an allocation that does not span companies. Behind, the address at which a block is
// stored, is then the block's own.
func singleBlock(here message.CompanyID, a message.Addr, size uint64) message.Block {
	return message.Block{Address: a, Size: size, Company: here, Behind: a}
}

// isSingleBlock reports whether b is the block that singleBlock would return.
func isSingleBlock(b *message.Block, here message.CompanyID, a message.Addr, size uint64) bool {
	sameRange := b.Address == a && b.Size == size
	return sameRange && b.Company == here && b.Behind == a && b.Nodes == nil
}

// result is the inverse of newStoredReply.
func (a *storedReply) result(here message.CompanyID) Result {
	a.check()
	r := Result{
		Code:    a.code,
		Acks:    a.acks,
		Address: a.address,
		Size:    a.size,
		Value:   a.value,
		Index:   a.index,
		Length:  a.length,
	}
	if a.singleBlock {
		r.Blocks = []message.Block{singleBlock(here, a.address, a.size)}
	}
	if b := a.extra; b != nil {
		r.Text = b.text
		r.Txn = b.txn
		r.Blocks = b.blocks
		r.Token = b.token
		r.Leaf = b.leaf
	}
	return r
}

// stored returns the replies in order of sequence number.
func (s *replyList) stored() []storedReply { return s.buf[s.head:] }

func (s *replyList) len() int { return len(s.buf) - s.head }

// find returns the index in stored where the reply to seq is or belongs, and whether it is there.
func (s *replyList) find(seq uint64) (i int, found bool) {
	replies := s.stored()
	if seq > s.highest {
		return len(replies), false
	}
	i, found = slices.BinarySearchFunc(replies, seq, func(a storedReply, seq uint64) int { return cmp.Compare(a.seq, seq) })

	// A damaged number that has turned the search the wrong way is in one of the two replies between which the search ends.
	if i > 0 {
		replies[i-1].check()
	}
	if i < len(replies) {
		replies[i].check()
	}
	return i, found
}

// put stores a reply, replacing any earlier reply to the same request.
func (s *replyList) put(a storedReply) {
	a.sum = a.checksum()
	i, ok := s.find(a.seq)
	s.highest = max(s.highest, a.seq)
	if ok {
		s.stored()[i] = a
		return
	}

	if len(s.buf) == cap(s.buf) && s.head >= s.len() { // compacting only when half is free amortizes the copy
		n := copy(s.buf, s.stored())
		clear(s.buf[n:])
		s.buf, s.head = s.buf[:n], 0
	}
	s.buf = slices.Insert(s.buf, s.head+i, a)
}

// maxIdleReplySlots is the largest buffer that a client without stored replies keeps.
const maxIdleReplySlots = 1024

// drop removes the replies below low, and returns their number.
func (s *replyList) drop(low uint64) int {
	replies := s.stored()
	n := 0
	for n < len(replies) && replies[n].seq < low {
		replies[n].check()
		replies[n].extra = nil // the slot stays in buf, and must not keep the extra fields from the garbage collector
		n++
	}

	s.head += n
	if s.head == len(s.buf) {
		s.buf, s.head = s.buf[:0], 0
		if cap(s.buf) > maxIdleReplySlots {
			s.buf = nil
		}
	}
	return n
}

func (s *replyList) clone() replyList {
	return replyList{buf: slices.Clone(s.stored()), highest: s.highest}
}
