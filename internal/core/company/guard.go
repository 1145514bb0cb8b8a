package company

import (
	"unsafe"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// This file has the checksums with which a company notices damage to its memory (package integrity). Each item of an ordered set
// has one, which the set checks. So has each part of the deduplication table (clients.go, replies.go), the receipt tree, and the
// Company struct itself. The pages, the keys, the free space and the leases check themselves. scrub.go visits them all.
//
// TestNoFlippedBitGivesAWrongAnswer notices a field that is missing here.

// memoryOf returns the bytes of *p. A checksum of them covers all fields, but nothing that the fields refer to.
func memoryOf[T any](p *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(p)), unsafe.Sizeof(*p)) }

// sumFields returns the checksum of the fields before Company.fieldsSum, such as the counters, the clock and the configuration.
// Every read computes it, so it is their XOR, which is faster than a CRC.
func (c *Company) sumFields() uint64 {
	h := integrity.Hash(0).Text(c.cfg.Cluster)
	for _, gap := range c.live.lost {
		h = h.Words(gap.Before, gap.Version)
	}
	fields := unsafe.Slice((*uint64)(unsafe.Pointer(c)), unsafe.Offsetof(c.fieldsSum)/8)
	return uint64(h) ^ xorOf(fields)
}

func xorOf(words []uint64) (x uint64) {
	for ; len(words) >= 4; words = words[4:] {
		x ^= words[0] ^ words[1] ^ words[2] ^ words[3]
	}
	for _, w := range words {
		x ^= w
	}
	return x
}

// CheckFields calls integrity.Fail if a field of the company itself is damaged. Scrub and the methods that change the company call it.
// Those that only read leave that to their caller, who needs one call for all that it reads under a lock. Entries use them too, and
// the checksum is not up to date during an entry.
func (c *Company) CheckFields() {
	if c.fieldsSum != c.sumFields() {
		integrity.Fail("the company's counters")
	}
}

// sealFields ends a change of the company, which must have begun with CheckFields.
func (c *Company) sealFields() { c.fieldsSum = c.sumFields() }

func (t *receiptTree) checksum() uint32 {
	return integrity.Hash(0).Text(t.cluster).Word(t.generation).Bytes(memoryOf(&t.edge)).Sum()
}

func (t *receiptTree) seal() { t.sum = t.checksum() }

func (t *receiptTree) check() {
	if t.sum != t.checksum() {
		integrity.Fail("the tree of receipts")
	}
}

// The names of the ordered sets in an integrity.Damage.
const (
	ofRecords      = "the records of allocations"
	ofRuns         = "the records of preallocated blocks"
	ofNames        = "the names of allocations"
	ofMappings     = "the records of mapped memory"
	ofTransactions = "the records of transactions"
	ofReplies      = "the stored replies"
)

func (r record) checksum() uint32 {
	small := uint64(r.at) | uint64(r.state)<<32 | uint64(r.mark)<<40 | uint64(r.acks)<<48
	return integrity.Hash(0).Word(small).Word(r.size).Word(r.serial).Flag(&r.isHome).Sum()
}

func (t *txnLink) checksum() uint32 {
	h := hashTxn(t.txn).Words(uint64(t.at), uint64(t.company), uint64(t.start))
	return addBlocks(h, t.blocks).Sum()
}

func (x *run) checksum() uint32 {
	h := integrity.Hash(0).Words(uint64(x.node), x.number, x.session, x.size)
	h = h.Words(uint64(x.next), uint64(x.end), x.lastReport, x.lastClaim)
	return addNumbers(h, x.blocks).Sum()
}

func (x settledSession) checksum() uint32 {
	return integrity.Hash(0).Words(uint64(x.node), x.session).Sum()
}

func (x nameTag) checksum() uint32 {
	return integrity.Hash(0).Text(x.Name).Words(x.ID, uint64(x.At), uint64(x.Wait)).Sum()
}

func (p pendingTag) checksum() uint32 {
	return hashTxn(p.Request).Word(uint64(p.nameTag.checksum())).Flag(&p.Receipt).Sum()
}

func (x endedTxn) checksum() uint32 { return hashTxn(x.txn).Words(x.clock, x.seq, x.version).Sum() }

// checksum omits the ranges, which have their own.
func (p *preparedTxn) checksum() uint32 {
	return addNumbers(p.identity().Bytes(p.data).Word(p.time), p.places).Sum()
}

// identity covers what a lock reports about its owner.
func (p *preparedTxn) identity() integrity.Hash { return hashTxn(p.txn).Word(uint64(p.home)) }

func (s byteRange) checksum() uint32 {
	return integrity.Hash(0).Words(s.off, s.n).Flag(&s.changes).Sum()
}

func (l pageLock) checksum() uint32 { return l.owner.identity().Word(l.page).Sum() }

func (l keyLock) checksum() uint32 {
	return l.owner.identity().Text(l.from).Text(l.before).Word(l.newest).Flag(&l.changes).Flag(&l.readsNothing).Sum()
}

func (d *decision) checksum() uint32 { return addNumbers(hashTxn(d.txn).Word(d.clock), d.others).Sum() }

func hashTxn(txn message.Txn) integrity.Hash { return integrity.Hash(0).ID(txn.Client).Word(txn.Seq) }

func addNumbers[N ~uint32 | ~uint64](h integrity.Hash, numbers []N) integrity.Hash {
	for _, n := range numbers {
		h = h.Word(uint64(n))
	}
	return h.Word(uint64(len(numbers)))
}

func addBlocks(h integrity.Hash, blocks []message.Block) integrity.Hash {
	for _, b := range blocks {
		h = addNumbers(h.Words(uint64(b.Address), b.Size, uint64(b.Company), uint64(b.Behind)), b.Nodes)
	}
	return h.Word(uint64(len(blocks)))
}
