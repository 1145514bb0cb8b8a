package company

import (
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// MaxEnded is how many ended transactions are remembered. Beyond it, the oldest is forgotten.
const MaxEnded = 1 << 18

// endedTxn is the tombstone of an aborted, dropped or finished transaction. Until it expires, late requests are refused (COMPANY5).
type endedTxn struct {
	txn   message.Txn
	clock uint64 // the company's clock when it ended
	seq   uint64 // insertion order, because several can end at the same clock
	// version is the version of the last key that its COMMITPREPARED set here, from format 7 on. It is kept because the first
	// COMMITPREPARED may not have come from the transaction's client.
	version uint64
}

// endedTxns is the set of tombstones.
type endedTxns struct {
	byTxn ordered.Tree[endedTxn]
	byAge ordered.Tree[endedTxn]
	next  uint64 // the next endedTxn.seq
}

func newEnded() endedTxns {
	txnLess := func(a, b endedTxn) bool { return a.txn.Less(b.txn) }
	older := func(a, b endedTxn) bool { return a.seq < b.seq }
	return endedTxns{
		byTxn: ordered.NewChecked(ofTransactions, txnLess, endedTxn.checksum),
		byAge: ordered.NewChecked(ofTransactions, older, endedTxn.checksum),
	}
}

func (s *endedTxns) has(txn message.Txn) bool { return s.byTxn.Has(endedTxn{txn: txn}) }

// add records the end of txn, and reports whether it was not already recorded.
func (s *endedTxns) add(txn message.Txn, clock uint64) bool {
	if s.has(txn) {
		return false
	}
	if s.byTxn.Len() >= MaxEnded {
		s.forgetOldest()
	}

	x := endedTxn{txn: txn, clock: clock, seq: s.next}
	s.next++
	s.byTxn.ReplaceOrInsert(x)
	s.byAge.ReplaceOrInsert(x)
	return true
}

// setVersion records in a transaction's tombstone the version that its commit issued. A version of 0 means none, and is ignored.
func (s *endedTxns) setVersion(txn message.Txn, version uint64) {
	if x, ok := s.byTxn.Get(endedTxn{txn: txn}); ok && version != 0 {
		x.version = version
		s.byTxn.ReplaceOrInsert(x)
		s.byAge.ReplaceOrInsert(x)
	}
}

func (s *endedTxns) forgetOldest() {
	if x, ok := s.byAge.DeleteMin(); ok {
		s.byTxn.Delete(x)
	}
}

// expire forgets the transactions that ended more than retention ago.
func (s *endedTxns) expire(clock uint64) {
	for {
		x, ok := s.byAge.Min()
		if !ok || clock-x.clock <= retention {
			return
		}
		s.forgetOldest()
	}
}
