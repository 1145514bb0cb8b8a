package span

import (
	"slices"
	"sort"

	"dmalloc/message"
)

// Place is the location of the data at a user-visible address.
type Place struct {
	Company message.CompanyID  // the company that stores the data
	Backing message.Addr       // the data's address in that company
	Left    uint64             // bytes to the end of the block; 0 if no list covers the address
	Whole   message.Allocation // the block's allocation, if a list covers the address
	Txn     message.Txn        // the transaction that made the allocation; zero for the first block, which is in the home company
}

// Last reports whether the block is the last one of its allocation. Each block is in a different company, so the company identifies it.
func (p Place) Last() bool {
	n := len(p.Whole.Blocks)
	return n > 0 && p.Whole.Blocks[n-1].Company == p.Company
}

// Address directs m to this place. A request for a part must name the allocation's transaction, and have the flag PartOf.
func (p Place) Address(m *message.Message) {
	m.Address = p.Backing
	m.Txn = p.Txn
	m.Flags &^= message.PartOf
	if !p.Txn.IsZero() {
		m.Flags |= message.PartOf
	}
}

// list is the cached block list of one allocation, with the transaction that created it.
type list struct {
	whole message.Allocation
	txn   message.Txn
}

func (l *list) end() message.Addr { return l.whole.Address + message.Addr(l.whole.Size) }

// maxLists bounds the cache, which is cleared when it is full.
const maxLists = 4096

// Lists is a cache of block lists. The zero value is empty.
type Lists struct {
	all []list // by address (SPAN1)
}

// Len returns the number of cached lists.
func (l *Lists) Len() int { return len(l.all) }

// overlapping returns the index range [i, j) of the lists that overlap the addresses [from, to).
func (l *Lists) overlapping(from, to message.Addr) (i, j int) {
	i = sort.Search(len(l.all), func(i int) bool { return l.all[i].end() > from })
	j = sort.Search(len(l.all), func(i int) bool { return l.all[i].whole.Address >= to })
	return i, j
}

// Find returns the place of an address, if a cached list covers it.
func (l *Lists) Find(a message.Addr) (Place, bool) {
	i, j := l.overlapping(a, a+1)
	if i >= j {
		return Place{}, false
	}

	x := &l.all[i]
	for k, b := range x.whole.Blocks {
		if into := a - b.Address; a >= b.Address && uint64(into) < b.Size {
			p := Place{Company: b.Company, Backing: b.Behind + into, Left: b.Size - uint64(into), Whole: x.whole}
			if k > 0 { // a part, that is, a block outside the home company
				p.Txn = x.txn
			}
			return p, true
		}
	}
	return Place{}, false
}

// Learn caches the blocks of an allocation that txn has created. It ignores an allocation without a transaction, which does not
// span companies, and a list whose blocks are not contiguous.
func (l *Lists) Learn(blocks []message.Block, txn message.Txn) {
	if len(blocks) == 0 || txn.IsZero() {
		return
	}

	first := blocks[0].Address
	end := first
	for _, b := range blocks {
		overflows := b.Size > uint64(^end) // ^end is the distance from end to the highest address
		if b.Address != end || b.Size == 0 || overflows {
			return
		}
		end += message.Addr(b.Size)
	}

	i, j := l.overlapping(first, end)
	if len(l.all)-(j-i) >= maxLists {
		l.all = nil
		i, j = 0, 0
	}
	whole := message.Allocation{Address: first, Size: uint64(end - first), Blocks: blocks}
	l.all = slices.Replace(l.all, i, j, list{whole: whole, txn: txn})
}

// Forget drops the list that covers an address.
func (l *Lists) Forget(a message.Addr) {
	i, j := l.overlapping(a, a+1)
	if i < j {
		l.all = slices.Delete(l.all, i, j)
	}
}

// Heard processes the reply to a request for address a that was sent to p. If it returns true, the request had no effect, and the
// caller must look up the address again and retry.
func (l *Lists) Heard(a message.Addr, p Place, answer *message.Message) (again bool) {
	switch {
	case answer.Status == message.Elsewhere: // the home says that the bytes are in other companies, and sends the list
		l.Forget(a) // the cached list was wrong, even if the reply has no valid one
		l.Learn(answer.Blocks, answer.Txn)
		return true
	case answer.Status == message.NotAllocated && p.Left > 0: // the request followed a cached list
		l.Forget(a) // it was freed; only its home company knows the address's current use
		return true
	}
	return false
}
