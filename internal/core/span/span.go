package span

import (
	"slices"
	"sort"

	"dmalloc/message"
)

// Place is where the bytes at one address of a user lie.
type Place struct {
	Company message.CompanyID
	Behind  message.Addr
	Left    uint64             // bytes to the end of the block; 0 where no list says it
	Whole   message.Allocation // that the block belongs to, where a list says it
	Txn     message.Txn        // of a part in another company than the first
}

// Last says whether the block is the last one of its allocation.
func (p Place) Last() bool {
	n := len(p.Whole.Blocks)
	return n > 0 && p.Whole.Blocks[n-1].Company == p.Company
}

// Address puts the place into a message.
func (p Place) Address(m *message.Message) {
	m.Address, m.Txn = p.Behind, p.Txn
	if m.Flags &^= message.PartOf; !p.Txn.IsZero() {
		m.Flags |= message.PartOf
	}
}

type list struct {
	whole message.Allocation
	txn   message.Txn
}

func (l *list) end() message.Addr { return l.whole.Address + message.Addr(l.whole.Size) }

// most is how many lists are kept; beyond it all are forgotten.
const maxLists = 4096

// Lists are the block lists that a client knows. The zero value knows none.
type Lists struct {
	all []list // by address (SPAN1)
}

// Len is how many lists there are.
func (l *Lists) Len() int { return len(l.all) }

// meet finds the lists that have addresses from from up to, and without, to: those from i up to, and without, j.
func (l *Lists) overlapping(from, to message.Addr) (i, j int) {
	i = sort.Search(len(l.all), func(i int) bool { return l.all[i].end() > from })
	j = sort.Search(len(l.all), func(i int) bool { return l.all[i].whole.Address >= to })
	return i, j
}

// Find says where an address lies, if a list has it.
func (l *Lists) Find(a message.Addr) (Place, bool) {
	i, j := l.overlapping(a, a+1)
	if i >= j {
		return Place{}, false
	}
	x := &l.all[i]
	for i, b := range x.whole.Blocks {
		if into := a - b.Address; a >= b.Address && uint64(into) < b.Size {
			p := Place{Company: b.Company, Behind: b.Behind + into, Left: b.Size - uint64(into), Whole: x.whole}
			if i > 0 {
				p.Txn = x.txn
			}
			return p, true
		}
	}
	return Place{}, false
}

// Learn remembers the blocks of an allocation. Blocks that do not follow one another are no list.
func (l *Lists) Learn(blocks []message.Block, txn message.Txn) {
	if len(blocks) == 0 || txn.IsZero() {
		return
	}
	first := blocks[0].Address
	end := first
	for _, b := range blocks {
		if b.Address != end || b.Size == 0 || b.Size > uint64(^end) {
			return
		}
		end += message.Addr(b.Size)
	}
	i, j := l.overlapping(first, end)
	if len(l.all)-(j-i) >= maxLists {
		l.all, i, j = nil, 0, 0
	}
	l.all = slices.Replace(l.all, i, j, list{message.Allocation{Address: first, Size: uint64(end - first), Blocks: blocks}, txn})
}

// Forget forgets the list that has an address.
func (l *Lists) Forget(a message.Addr) {
	i, j := l.overlapping(a, a+1)
	if i < j {
		l.all = slices.Delete(l.all, i, j)
	}
}

// Heard takes in what was answered to a request for the bytes at a, which was sent to p. It says whether to find the
// address again, and ask there: then nothing was done.
func (l *Lists) Heard(a message.Addr, p Place, answer *message.Message) (again bool) {
	switch {
	case answer.Status == message.Elsewhere:
		l.Forget(a) // what led there was wrong, whatever the answer says instead
		l.Learn(answer.Blocks, answer.Txn)
		return true
	case answer.Status == message.NotAllocated && p.Left > 0:
		l.Forget(a) // it was freed since; who has the address now is for its home to tell
		return true
	}
	return false
}
